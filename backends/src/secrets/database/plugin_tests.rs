//! Tests of connections that use a plugin other than the default, PostgreSQL.

use tenure_core::state::Credentials;

use super::{tests::database_cluster, *};
use crate::testing::*;

fn mysql_connection() -> serde_json::Value {
    json!({
        "plugin_name": "mysql-aurora-database-plugin",
        "connection_url": "{{username}}:{{password}}@tcp(db:3306)/",
        "allowed_roles": "app",
    })
}

#[test]
fn postgresql_stores_nothing_that_only_other_plugins_use() {
    let mut cluster = database_cluster();
    let before = cluster.read("db/config/pg").unwrap();
    let fields = json!({"plugin_name": "postgresql-database-plugin", "tls_server_name": "db"});
    let fields = fields.to_string();
    let request = TestRequest::from_verb(Verb::Write, fields.as_bytes());
    let warnings = cluster.request("db/config/pg", request).unwrap().warnings;
    assert!(warnings[0].starts_with("tls_server_name was ignored"));
    assert_eq!(cluster.read("db/config/pg").unwrap(), before);
    cluster.read("db/creds/app").unwrap();
    let user = IssuedUser::from_record(&cluster.rows::<Credentials>()[0].value);
    assert!(user.unwrap().creation.is_empty());
}

#[test]
fn mysql_settings_read_back_as_written() {
    let mut cluster = database_cluster();
    let certificate = tenure_pem::encode(tenure_pem::CERTIFICATE, &[0x30, 0]);
    let details = json!({
        "connection_url": "{{username}}:{{password}}@tcp(db:3306)/shop?tls=true",
        "username": "admin",
        "username_template": "{{random 80}}",
        "tls_ca": certificate,
        "tls_server_name": "db.example.com",
        "max_open_connections": 2,
        "max_idle_connections": 1,
        "max_connection_lifetime": "30s",
    });
    let mut fields = details.clone();
    fields["plugin_name"] = json!("mysql-legacy-database-plugin");
    fields["password"] = json!("canary");
    fields["tls_certificate_key"] = json!(format!("{certificate}canary"));
    cluster.write("db/config/new", fields).unwrap();
    cluster.write("db/config/new", json!({})).unwrap();
    let data = cluster.read("db/config/new").unwrap();
    assert_eq!(data["plugin_name"], "mysql-legacy-database-plugin");
    assert_eq!(data["connection_details"], details);

    for field in ["tls_ca", "tls_certificate_key"] {
        let damaged = certificate.replacen("-----", "", 1) + &certificate;
        let error = cluster.write("db/config/new", json!({ field: damaged }));
        assert!(error.unwrap_err().to_string().contains("no valid BEGIN"));
    }
}

#[test]
fn the_type_of_database_cannot_change_while_users_exist() {
    let mut cluster = database_cluster();
    // The old URL is not kept.
    let rejected = cluster.write(
        "db/config/pg",
        json!({"plugin_name": "mysql-database-plugin"}),
    );
    assert!(
        rejected
            .unwrap_err()
            .to_string()
            .starts_with("connection_url")
    );
    cluster.write("db/config/pg", mysql_connection()).unwrap();
    cluster.read("db/creds/app").unwrap();
    let variant = json!({"plugin_name": "mysql-database-plugin"});
    cluster.write("db/config/pg", variant).unwrap();
    let other = json!({
        "plugin_name": "postgresql-database-plugin",
        "connection_url": "postgresql://db/app",
        "same_database": true,
    });
    assert_eq!(
        reason(cluster.write("db/config/pg", other)),
        "CONNECTION_IN_USE"
    );
}
