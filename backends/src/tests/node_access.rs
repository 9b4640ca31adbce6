//! Tests that only mounts in the root namespace can use the node's identity, sockets and files.

use tenure_core::{
    state::{Credentials, Txn},
    token::Plan,
    types::Namespace,
};

use crate::{
    Backend, CredentialRevocation, auth, credential_revocation,
    database::{MYSQL_PLUGIN, POSTGRESQL_PLUGIN},
    secrets,
    testing::{TestCluster, json},
};

const ROOT_ONLY: &str = "only the root namespace";

/// Mounts a backend in the root and in a new namespace, and enters that namespace.
fn tenant_with(path: &str, backend: &Backend) -> TestCluster {
    let mut cluster = TestCluster::new(1);
    cluster.mount(path, backend);

    cluster.namespace = cluster.create_namespace("a");
    cluster.mount(path, backend);
    cluster
}

#[test]
fn a_tenants_connection_cannot_refer_to_the_node() {
    for (plugin, url, is_allowed) in [
        (POSTGRESQL_PLUGIN, "host=db sslrootcert=system", true),
        (POSTGRESQL_PLUGIN, "host=/sockets", false),
        (POSTGRESQL_PLUGIN, "host=db,/sockets", false),
        (POSTGRESQL_PLUGIN, "postgres://%2Fsockets/app", false),
        (POSTGRESQL_PLUGIN, "postgres://db/app?host=/sockets", false),
        (POSTGRESQL_PLUGIN, "postgres://db/app?sslrootcert=ca", false),
        (MYSQL_PLUGIN, "unix:unix@tcp(unix:3306)/", true),
        (MYSQL_PLUGIN, "tcp([fd00::1])/", true),
        (MYSQL_PLUGIN, "u:p@unix(/sockets/db)/app", false),
        (MYSQL_PLUGIN, "unix/", false),
        (MYSQL_PLUGIN, "u:p@/app", false),
        (MYSQL_PLUGIN, "tcp(:3307)/", false),
    ] {
        let mut cluster = tenant_with("db", &secrets::database::BACKEND);
        let config =
            json!({"plugin_name": plugin, "connection_url": url, "verify_connection": false});

        let error = cluster.write("db/config/db", config.clone()).err();
        assert_eq!(error.is_none(), is_allowed, "{url}: {error:?}");
        assert!(error.is_none_or(|error| error.message.contains(ROOT_ONLY)));

        cluster.namespace = Namespace::ROOT;
        cluster.write("db/config/db", config).unwrap();
    }
}

#[test]
fn a_job_revokes_a_tenants_user_without_node_access() {
    let mut cluster = tenant_with("db", &secrets::database::BACKEND);
    let config = json!({
        "plugin_name": POSTGRESQL_PLUGIN, "connection_url": "host=db", "allowed_roles": "*",
    });
    cluster.write("db/config/db", config).unwrap();
    let role = json!({"db_name": "db", "creation_statements": "CREATE ROLE \"{{name}}\""});
    cluster.write("db/roles/app", role).unwrap();
    cluster.read("db/creds/app").unwrap();

    cluster.namespace = Namespace::ROOT;
    let record = cluster.rows::<Credentials>().remove(0).value;
    let planned = cluster.commit(|context, _| {
        credential_revocation(context, &record).map(|response| Plan {
            txn: Txn::default(),
            response,
        })
    });

    let CredentialRevocation::Database(server, user) = planned.unwrap() else {
        panic!("expected a database user");
    };
    assert_eq!(server.node, None);
    assert_eq!(
        user.issuing_path,
        format!("a/db/creds/app.{}", record.namespace.id())
    );
}

#[test]
fn a_tenants_aws_mounts_need_their_own_keys() {
    let arn = "arn:aws:iam::123456789012:role/app";
    let mut cluster = tenant_with("aws", &secrets::aws::BACKEND);
    cluster.mount("auth/aws", &auth::aws::BACKEND);
    let role = json!({"credential_type": "assumed_role", "role_arns": arn});
    cluster.write("aws/roles/app", role).unwrap();

    for (path, data) in [
        ("aws/config/root", json!({"region": "us-east-1"})),
        ("aws/sts/app", json!({})),
        ("auth/aws/role/app", json!({"bound_iam_principal_arn": arn})),
    ] {
        let error = cluster.write(path, data).unwrap_err();
        assert!(error.message.contains(ROOT_ONLY), "{path}: {error}");
    }

    let keys = json!({"access_key": "AKIATENANT", "secret_key": "secret"});
    cluster.write("aws/config/root", keys).unwrap();
}
