//! Tests that each field of Vault's and OpenBao's database endpoints is implemented, stored or
//! rejected.

use serde_json::Value;
use tenure_core::state::Credentials;

use super::{tests::database_cluster, *};
use crate::{database::DatabaseOutcome, testing::*};

fn warnings(cluster: &mut TestCluster, path: &str, data: &Value) -> Vec<String> {
    let data = data.to_string();
    let request = TestRequest::from_verb(Verb::Write, data.as_bytes());
    cluster.request(path, request).unwrap().warnings
}

#[test]
fn unsupported_fields_are_rejected_unless_they_have_the_default_value() {
    let static_role = json!({"db_name": "pg", "username": "report", "rotation_period": "1h"});
    let connection = ("db/config/pg", json!({}));
    let role = ("db/roles/app", json!({}));
    let static_role = ("db/static-roles/other", static_role);
    for ((path, base), field, value, default) in [
        (&connection, "rotation_period", json!("24h"), json!(0)),
        (
            &connection,
            "rotation_schedule",
            json!("0 * * * *"),
            json!(""),
        ),
        (&connection, "rotation_window", json!(3600), json!("0s")),
        (&connection, "rotation_policy", json!("daily"), json!("")),
        (
            &connection,
            "skip_static_role_import_rotation",
            json!(true),
            json!(false),
        ),
        (&connection, "self_managed", json!("true"), json!(false)),
        (&connection, "auth_type", json!("gcp_iam"), json!("")),
        (&connection, "service_account_json", json!("{}"), json!("")),
        (&connection, "private_key", json!("key"), json!("")),
        (
            &role,
            "credential_type",
            json!("rsa_private_key"),
            json!("password"),
        ),
        (
            &static_role,
            "credential_type",
            json!("client_certificate"),
            json!(""),
        ),
        (
            &static_role,
            "self_managed_password",
            json!("current"),
            json!(null),
        ),
    ] {
        let (mut cluster, mut data) = (database_cluster(), base.clone());
        let before = cluster.store.records().clone();
        data[field] = value;
        let error = cluster.write(path, data.clone()).unwrap_err().to_string();
        assert!(error.starts_with(&format!("{field}: ")), "{error}");
        assert!(
            *cluster.store.records() == before,
            "{field} changed the state"
        );
        data[field] = default;
        assert_eq!(warnings(&mut cluster, path, &data), [""; 0], "{field}");
    }
}

#[test]
fn live_data_is_not_returned_for_a_snapshot() {
    let mut cluster = database_cluster();
    for path in ["db/static-creds/other", "db/static-roles/other"] {
        let read = cluster.read_with(path, json!({"read_snapshot_id": "1"}));
        let error = read.err().unwrap().to_string();
        assert!(
            error.starts_with("read_snapshot_id: not supported"),
            "{error}"
        );
    }
}

#[test]
fn fields_without_effect_are_stored() {
    let mut cluster = database_cluster();
    let data = json!({
        "plugin_version": "v1.2.3",
        "disable_automated_rotation": true,
        "disable_escaping": "true",
        "max_idle_connections": -1,
        "max_connection_lifetime": "90s",
    });
    let initial = cluster.read("db/config/pg").unwrap();

    assert_eq!(warnings(&mut cluster, "db/config/pg", &data), [""; 0]);
    cluster.write("db/config/pg", json!({})).unwrap();
    let mut expected = initial.clone();
    expected["plugin_version"] = json!("v1.2.3");
    expected["disable_automated_rotation"] = json!(true);
    expected["connection_details"]["disable_escaping"] = json!(true);
    expected["connection_details"]["max_idle_connections"] = json!(-1);
    expected["connection_details"]["max_connection_lifetime"] = json!("90s");
    assert_eq!(cluster.read("db/config/pg").unwrap(), expected);

    let defaults = json!({
        "plugin_version": "",
        "disable_automated_rotation": false,
        "disable_escaping": false,
        "max_idle_connections": 0,
        "max_connection_lifetime": "0s",
    });
    cluster.write("db/config/pg", defaults).unwrap();
    assert_eq!(cluster.read("db/config/pg").unwrap(), initial);
}

#[test]
fn an_unlimited_or_large_pool_is_capped_and_reads_back_as_written() {
    let mut cluster = database_cluster();
    for (written, pool_size) in [(-1, 64), (100, 64), (8, 8), (0, 4)] {
        let data = json!({"max_open_connections": written});
        let warned = warnings(&mut cluster, "db/config/pg", &data);
        assert_eq!(warned.len(), usize::from(pool_size == 64), "{warned:?}");
        let details = &cluster.read("db/config/pg").unwrap()["connection_details"];
        assert_eq!(details["max_open_connections"], written);
        let checked = cluster.commit(|context, _| {
            let mount = tenure_core::mount::all_mounts(context, "database", None)?.mounts[0];
            let (servers, _) = crate::connections(context, mount, None)?;
            assert_eq!(servers[0].connections_max, pool_size);
            let txn = Default::default();
            Ok::<_, RequestError>(tenure_core::token::Plan { txn, response: () })
        });
        checked.unwrap();
    }
}

#[test]
fn a_separate_private_key_is_used_and_never_returned() {
    let mut cluster = database_cluster();
    let certificate = tenure_pem::encode(tenure_pem::CERTIFICATE, &[0x30, 0]);
    let data = json!({"tls_certificate": certificate, "private_key": "canary-key"});
    cluster.write("db/config/pg", data).unwrap();
    assert!(
        !cluster
            .read("db/config/pg")
            .unwrap()
            .to_string()
            .contains("canary")
    );
    cluster.read("db/creds/app").unwrap();
    let record = cluster.rows::<Credentials>()[0].value.clone();
    let checked = cluster.commit(|context, _| {
        let crate::CredentialRevocation::Database(server, user) =
            crate::credential_revocation(context, &record)?
        else {
            panic!("not a PostgreSQL user");
        };
        assert_eq!(
            *server.certificate.expose(),
            format!("{certificate}\ncanary-key")
        );
        assert_eq!(user.issuing_path, "db/creds/app");
        let txn = Default::default();
        Ok::<_, RequestError>(tenure_core::token::Plan { txn, response: () })
    });
    checked.unwrap();
}

#[test]
fn ignored_keys_of_credential_config_are_named() {
    let data = json!({"credential_config": {"key_bits": 4096, "password_policy": ""}});
    assert_eq!(
        warnings(&mut database_cluster(), "db/roles/app", &data),
        [r#"credential_config: ignored keys ["key_bits"]"#]
    );
}

#[test]
fn only_a_new_connection_needs_plugin_name() {
    let mut cluster = database_cluster();
    let data = json!({"connection_url": "postgresql://db/app"});
    let error = cluster.write("db/config/new", data.clone()).unwrap_err();
    assert_eq!(error.to_string(), "plugin_name: this field is required");
    cluster.write("db/config/pg", data).unwrap();
}

#[test]
fn a_new_admin_is_checked_only_while_users_exist() {
    let mut cluster = database_cluster();
    let admin = |name: &str| json!({"username": name, "verify_connection": false});
    let denied = DatabaseOutcome::Refused("it cannot revoke them".to_owned());
    cluster.database = denied.clone();
    cluster.write("db/config/pg", admin("second")).unwrap();
    cluster.database = DatabaseOutcome::Done;
    cluster.read("db/creds/app").unwrap();
    cluster.database = denied;
    cluster.write("db/config/pg", admin("second")).unwrap();
    let rejected = cluster.write("db/config/pg", admin("third"));
    assert_eq!(reason(rejected), "CONNECTION_IN_USE");
    cluster.database = DatabaseOutcome::Unreachable("no route".to_owned());
    let warned = warnings(&mut cluster, "db/config/pg", &admin("third"));
    assert!(warned[0].starts_with("failed to check"), "{warned:?}");
}
