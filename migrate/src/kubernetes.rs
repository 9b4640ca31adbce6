//! Adapts the configuration and the roles of a Kubernetes secrets engine.

use crate::{
    compare::{Fields, is_set, strings, text},
    error::Result,
    migration::Migration,
    record::Record,
};

const HOST: &str = "kubernetes_host";
const DISABLE_POD_TOKEN: &str = "disable_local_ca_jwt";

/// The source may have had another token, so the copy does not use that of Tenure's pod. Reruns
/// keep the token that the operator chose, unless they change the host to which it would be sent.
pub(crate) fn config(migration: &Migration, record: &mut Record) -> Result<bool> {
    let is_root = migration.target.namespace.is_empty();
    if !is_root && !is_set(&record.fields, HOST) {
        migration.not_copied(
            &record.name,
            "It has no kubernetes_host, and only Tenure's root namespace can use the node's own.",
            "Write the configuration with kubernetes_host, kubernetes_ca_cert and service_account_jwt.",
        );
        return Ok(false);
    }

    record.fields.remove("service_account_jwt_set");
    record.fields.remove(DISABLE_POD_TOKEN);
    record
        .on_create
        .insert(DISABLE_POD_TOKEN.into(), true.into());
    record.update_body = Some(update_body);

    migration.not_copied(
        &record.name,
        "service_account_jwt cannot be read, so the engine issues nothing yet.",
        if is_root {
            "Write service_account_jwt. Or write disable_local_ca_jwt=false to use the token and \
             CA certificate of Tenure's pod."
        } else {
            "Write service_account_jwt."
        },
    );

    if !is_set(&record.fields, HOST) {
        migration.differs(
            &record.name,
            "It has no kubernetes_host, so it now means the cluster in which Tenure runs.",
            "If the source runs in another cluster, set kubernetes_host on the source.",
        );
    }

    Ok(true)
}

fn update_body(mut changed: Fields) -> Fields {
    if changed.contains_key(HOST) {
        changed.insert(DISABLE_POD_TOKEN.into(), true.into());
        changed.insert("service_account_jwt".into(), "".into());
    }

    changed
}

pub(crate) fn role(migration: &Migration, record: &mut Record) -> Result<bool> {
    record.fields.remove("name");
    let fields = &record.fields;
    if migration.source.is_tenure {
        return Ok(true);
    }

    if is_set(fields, "service_account_name") {
        migration.differs(
            &record.name,
            "Tenure binds each token to a Secret, so that revoking the lease ends the token.",
            "Allow Tenure's account to create and delete Secrets in the role's namespaces, or \
             write the role with unrevocable=true.",
        );
    } else if text(fields, "kubernetes_role_type") == "ClusterRole"
        && !strings(fields, "allowed_kubernetes_namespaces").any(|name| name == "*")
    {
        migration.differs(
            &record.name,
            "The role is limited to some namespaces, so Tenure rejects cluster_role_binding.",
            "If its clients need access to the whole cluster, add * to \
             allowed_kubernetes_namespaces.",
        );
    }

    Ok(true)
}
