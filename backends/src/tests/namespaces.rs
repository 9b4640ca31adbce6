//! Backends outside the root namespace.

use tenure_core::{state::Tokens, types::Namespace};

use super::*;
use crate::{
    auth::{approle, userpass},
    backend::Availability,
    limits::LOGIN_FAILURES_MAX,
    renew_login, runs_in_closing_namespace,
    secrets::{database, kv, pki, ssh},
};

const SSH_KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIPthDecJhcJNX2ynB/bGDDt8Go9U5G2z1HOb6/+RztxT";

/// Logs in as an entity named `ann`, who may read and update every path.
fn log_in_ann(cluster: &mut TestCluster) -> TokenId {
    cluster.remote = "10.0.0.1".parse().ok();
    cluster.mount("auth/staff", &approle::BACKEND);
    cluster.write_policy("all", r#"path "*" { capabilities = ["read", "update"] }"#);
    let role = json!({
        "role_id": "ann", "bind_secret_id": false, "token_bound_cidrs": "10.0.0.0/8",
        "token_policies": "all",
    });
    cluster.write("auth/staff/role/ann", role).unwrap();

    let token = cluster
        .log_in("auth/staff/login", json!({"role_id": "ann"}))
        .unwrap();
    let entity = format!("identity/entity/id/{}", token.info.entity.unwrap());
    cluster.write(&entity, json!({"name": "ann"})).unwrap();
    token.id
}

/// Returns a cluster in `shop`, and the tokens of the root's ann and of the local ann.
fn namesakes() -> (TestCluster, TokenId, TokenId) {
    let mut cluster = TestCluster::in_tenant(1);
    let parent = cluster.in_namespace(&Namespace::ROOT, log_in_ann);
    let local = log_in_ann(&mut cluster);
    (cluster, parent, local)
}

#[test]
fn a_backend_declares_whether_it_works_in_namespaces() {
    let shop = TestCluster::in_tenant(1).namespace;
    let example = &example_engine::BACKEND;
    let root_only = Backend::new(
        "own",
        example.kind,
        Availability::RootOnly,
        example.migration,
        "",
        &[],
    );

    example.check_namespace(&shop).unwrap();
    root_only.check_namespace(&Namespace::ROOT).unwrap();
    root_only.check_namespace(&shop).unwrap_err();
}

#[test]
fn every_endpoint_responds_in_a_namespace_as_in_the_root() {
    for backend in ALL {
        for endpoint in backend.endpoints {
            // It reports on the node's environment, which belongs to the root.
            if (backend.name, endpoint.path) == ("kubernetes", "check") {
                continue;
            }

            let [in_root, in_tenant] = [TestCluster::new(1), TestCluster::in_tenant(1)].map(|cluster| {
                let (mut cluster, mount_path) = mount_in(cluster, backend);
                cluster.write_policy("maker", r#"path "*" {
                    capabilities = ["create", "read", "update", "patch", "delete", "list", "scan", "sudo"]
                }"#);
                let token = cluster.child();

                let path = path(&mount_path, endpoint);
                let data = data_without(endpoint, "");
                send(&mut cluster, &token, &path, endpoint.verb, &data).map(|(reason, _)| reason)
            });

            assert_eq!(in_tenant, in_root, "{} {}", backend.name, endpoint.path);
        }
    }
}

#[test]
fn identity_ids_of_another_namespace_are_unknown() {
    let (mut cluster, ..) = namesakes();
    let shop = cluster.namespace.clone();

    for (own, other) in [(&shop, &Namespace::ROOT), (&Namespace::ROOT, &shop)] {
        cluster.namespace = other.clone();
        let entity = cluster.only_entity();
        let alias = &entity["aliases"][0];
        let group = cluster.write("identity/group", json!({})).unwrap();
        assert_eq!(entity["namespace_id"], other.id().to_string());

        cluster.namespace = own.clone();
        let local = cluster.only_entity();
        let accessor = &local["aliases"][0]["mount_accessor"];
        for (path, data) in [
            ("entity", json!({"id": entity["id"], "disabled": true})),
            ("group", json!({"id": group["id"], "policies": "all"})),
            ("group", json!({"member_entity_ids": [entity["id"]]})),
            ("group", json!({"member_group_ids": [group["id"]]})),
            (
                "entity/merge",
                json!({"to_entity_id": local["id"], "from_entity_ids": [entity["id"]]}),
            ),
            (
                "entity/merge",
                json!({"to_entity_id": entity["id"], "from_entity_ids": [local["id"]]}),
            ),
            (
                "entity-alias",
                json!({"id": alias["id"], "canonical_id": local["id"]}),
            ),
            (
                "entity-alias",
                json!({"name": "x", "mount_accessor": alias["mount_accessor"]}),
            ),
            (
                "entity-alias",
                json!({"name": "x", "mount_accessor": accessor, "canonical_id": entity["id"]}),
            ),
            (
                "group-alias",
                json!({"name": "x", "mount_accessor": accessor, "canonical_id": group["id"]}),
            ),
        ] {
            let result = cluster.write(&format!("identity/{path}"), data.clone());
            assert!(result.is_err(), "{path} {data}");
        }

        let path = format!("identity/entity/id/{}", entity["id"].as_str().unwrap());
        assert!(cluster.read(&path).is_err());

        cluster.delete(&path).unwrap();
        assert_eq!(
            cluster.in_namespace(other, TestCluster::only_entity),
            entity
        );
    }
}

#[test]
fn an_entity_of_an_ancestor_does_not_pass_for_its_local_namesake() {
    let (mut cluster, parent, local) = namesakes();
    cluster.mount("ssh", &ssh::BACKEND);
    cluster.mount("pki", &pki::BACKEND);
    let ssh_role = json!({
        "key_type": "ca", "allow_user_certificates": true, "allowed_users_template": true,
        "allowed_users": "{{identity.entity.name}}",
    });
    let pki_role = json!({
        "key_type": "ec", "ttl": "1h", "allow_bare_domains": true, "allowed_domains_template": true,
        "allowed_domains": "{{identity.entity.name}}.test",
    });
    for (path, data) in [
        ("ssh/config/ca", json!({"key_type": "ed25519"})),
        ("ssh/roles/r", ssh_role),
        (
            "pki/root/generate/internal",
            json!({"common_name": "ca", "key_type": "ec"}),
        ),
        ("pki/roles/r", pki_role),
        ("identity/oidc/key/default", json!({"algorithm": "ES256"})),
        ("identity/oidc/role/r", json!({"key": "default"})),
        (
            "identity/mfa/method/totp",
            json!({"method_name": "app", "issuer": "Shop"}),
        ),
    ] {
        cluster.write(path, data).unwrap();
    }

    for (verb, path, data) in [
        (
            Verb::Write,
            "ssh/sign/r",
            json!({"public_key": SSH_KEY, "valid_principals": "ann"}),
        ),
        (
            Verb::Write,
            "pki/issue/r",
            json!({"common_name": "ann.test"}),
        ),
        (Verb::Read, "identity/oidc/token/r", json!({})),
        (
            Verb::Write,
            "identity/mfa/method/totp/generate",
            json!({"method_id": "app"}),
        ),
    ] {
        let error = send(&mut cluster, &parent, path, verb, &data);

        assert_eq!(
            error.map(|(reason, _)| reason),
            Some("INVALID_ARGUMENT"),
            "{path}"
        );
        assert_eq!(
            send(&mut cluster, &local, path, verb, &data),
            None,
            "{path}"
        );
    }
}

#[test]
fn an_ssh_key_id_shows_the_namespace_of_an_ancestors_token() {
    let (mut cluster, parent, local) = namesakes();
    cluster.mount("ssh", &ssh::BACKEND);
    cluster
        .write("ssh/config/ca", json!({"key_type": "ed25519"}))
        .unwrap();
    let role = json!({
        "key_type": "ca", "allow_user_certificates": true, "allowed_users": "*",
        "key_id_format": "{{token_display_name}}",
    });
    cluster.write("ssh/roles/r", role).unwrap();

    let body = json!({"public_key": SSH_KEY, "valid_principals": "git"}).to_string();
    let [parent_id, local_id] = [parent, local].map(|token| {
        let reply = cluster.request_as(&token, "ssh/sign/r", TestRequest::Write(body.as_bytes()));
        let data = reply_json(reply.unwrap());
        let certificate = ssh_key::Certificate::from_openssh(data["signed_key"].as_str().unwrap());
        certificate.unwrap().key_id().to_owned()
    });

    assert_eq!(parent_id, format!("/{local_id}"));
}

#[test]
fn a_renewal_from_an_ancestor_consults_the_auth_method() {
    let mut cluster = TestCluster::in_tenant(1);
    log_in_ann(&mut cluster);
    let mut tokens = cluster.rows::<Tokens>().into_iter();
    let login = tokens.find_map(|row| row.value.login).unwrap();
    cluster.delete("auth/staff/role/ann").unwrap();

    cluster.namespace = Namespace::ROOT;
    let renewed = cluster.execute(|context, random, calls| {
        let txn = renew_login(context, &login, random, calls)?.txn;
        Ok(Plan { txn, response: () })
    });

    assert!(renewed.is_err());
}

#[test]
fn a_lockout_is_stored_and_spares_namesakes() {
    const LOGIN: &str = "auth/staff/login/ann";

    let mut cluster = TestCluster::in_tenant(1);
    let password = json!({"password": "pw"});
    for namespace in [Namespace::ROOT, cluster.namespace.clone()] {
        cluster.namespace = namespace;
        cluster.mount("auth/staff", &userpass::BACKEND);
        cluster
            .write("auth/staff/users/ann", password.clone())
            .unwrap();
    }

    for _ in 0..LOGIN_FAILURES_MAX {
        cluster
            .log_in(LOGIN, json!({"password": "no"}))
            .unwrap_err();
    }
    assert_eq!(
        reason(cluster.log_in(LOGIN, password.clone())),
        "PERMISSION_DENIED"
    );

    cluster.namespace = Namespace::ROOT;
    cluster.log_in(LOGIN, password).unwrap();
}

#[test]
fn nothing_grants_the_root_policy_to_a_login() {
    let (mut cluster, ..) = namesakes();

    for path in [
        "auth/staff/role/ann",
        "identity/entity/name/ann",
        "identity/group",
    ] {
        cluster.write(path, json!({"policies": "other"})).unwrap();
        assert!(
            cluster.write(path, json!({"policies": " Root"})).is_err(),
            "{path}"
        );
    }
}

#[test]
fn password_policies_and_mounts_are_not_inherited() {
    const POLICY: &str = "sys/policies/password/p";

    let mut cluster = TestCluster::with_kv(1, 1);
    let text = "length = 20\nrule \"charset\" { charset = \"abc\" }";
    cluster.write(POLICY, json!({"policy": text})).unwrap();

    cluster.enter_new_namespace("shop");

    assert!(cluster.read(POLICY).is_err());
    assert!(cluster.read(&format!("{POLICY}/generate")).is_err());
    assert!(
        cluster
            .write("sys/plugins/reload/backend", json!({"mounts": "kv"}))
            .is_err()
    );
}

#[test]
fn a_closing_namespace_allows_only_repairs() {
    let mut cluster = TestCluster::in_tenant(1);
    cluster.mount("db", &database::BACKEND);
    cluster.mount("kv", &kv::V1);

    for (verb, path, expected) in [
        (Verb::List, "db/config/", true),
        (Verb::Write, "db/config/main", true),
        (Verb::Delete, "db/config/main", true),
        (Verb::Read, "db/creds/app", false),
        (Verb::Write, "db/rotate-root/main", false),
        (Verb::Write, "kv/config/main", false),
    ] {
        let runs = cluster.execute(|context, _, _| {
            let response = runs_in_closing_namespace(context, path, verb);
            Ok(Plan {
                txn: Txn::default(),
                response,
            })
        });

        assert_eq!(runs.unwrap(), expected, "{path}");
    }
}
