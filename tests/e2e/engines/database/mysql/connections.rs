//! Connection strings, plugin variants and TLS.

use tenure_tests::server_cluster::TestCa;

use super::*;
use crate::TestResult;

#[test]
#[ignore = "system: other programs"]
fn connections_and_passwords_work() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        sessions_are_closed_cleanly(&mut db).await?;
        connection_strings_are_understood(&mut db).await?;
        variants_have_their_name_lengths(&mut db).await?;
        sessions_always_use_autocommit(&mut db).await?;
        a_new_admin_must_be_able_to_revoke(&mut db).await?;
        a_read_only_server_is_not_used(&mut db).await?;
        passwords::check(&mut db).await?;
        tls_is_verified(&mut db, scenario).await
    });
}

/// A session that has run a role's statements is closed. So is the one that verifies a connection,
/// and a reset closes the idle ones.
async fn sessions_are_closed_cleanly(db: &mut Fixture) -> TestResult {
    let user = db.issue("app").await?;
    db.revoke(&user).await?.must_be(204)?;
    db.post("reset/admin", json!({})).await?;
    let open = "SELECT ID FROM information_schema.PROCESSLIST WHERE USER IN ('admin', 'limited')";
    wait_until("the sessions are closed", DB_TIMEOUT, async || db.expect_query(open, "")).await?;
    db.expect_query("SHOW GLOBAL STATUS LIKE 'Aborted_clients'", "Aborted_clients\t0")
}

async fn connection_strings_are_understood(db: &mut Fixture) -> TestResult {
    let password = "p@ss/w:rd#%41";
    db.database.sql(&format!("CREATE USER odd IDENTIFIED BY '{password}'"))?;
    let (address, socket) = (db.database.address, db.database.socket());
    for url in [
        url(&db.database, "tls=false&charset=utf8mb4&parseTime=true"),
        format!("odd:{password}@tcp({address})/information_schema?tls=false"),
        format!("unix({})/", socket.display()),
    ] {
        let fields = json!({"connection_url": url, "username": "odd", "password": password});
        db.connect("odd", fields).await?.must_be(204)?;
        let read = db.get("config/odd").await?.must_be(200)?;
        ensure!(!read.body.contains("w:rd"), "{}", read.body);
    }
    expect_error(db.connect("new", json!({"password": "wrong"})).await?, "Access denied")?;
    for (parameters, expected) in [
        ("", "tls=false"),
        ("tls=preferred", "does not support TLS"),
        ("tls=skip-verify", "skip-verify is not supported"),
        ("tls=false&sslmode=disable", "sslmode"),
    ] {
        let fields = json!({"connection_url": url(&db.database, parameters)});
        expect_error(db.connect("new", fields).await?, expected)?;
    }
    db.get("config/new").await?.must_be(404).map(drop)
}

async fn variants_have_their_name_lengths(db: &mut Fixture) -> TestResult {
    db.write_role("a-long-role-name", "variant", (CREATE_USER, "")).await?;
    for (variant, length) in [("", 32), ("-aurora", 16), ("-rds", 16), ("-legacy", 16)] {
        let fields = json!({"plugin_name": format!("mysql{variant}-database-plugin")});
        db.connect("variant", fields).await?.must_be(204)?;
        let user = db.issue("a-long-role-name").await?;
        ensure!(user.name.len() == length, "{variant}: {}", user.name);
        db.expect_login(&user.name, &user.password, true)?;
    }
    Ok(())
}

async fn sessions_always_use_autocommit(db: &mut Fixture) -> TestResult {
    let fields = json!({"connection_url": url(&db.database, "tls=false&autocommit=0")});
    db.connect("manual", fields).await?.must_be(204)?;
    let creation = format!("{CREATE_USER} INSERT INTO shop.orders VALUES (@@autocommit)");
    db.issue_with("manual", (&creation, "")).await?;
    db.expect_query("SELECT id FROM shop.orders", "1")
}

async fn a_new_admin_must_be_able_to_revoke(db: &mut Fixture) -> TestResult {
    db.database.sql("CREATE USER powerless IDENTIFIED BY 'admin-pw'")?;
    let changed = db.connect("variant", json!({"username": "powerless"})).await?;
    expect_error(changed, "CREATE USER")?;
    let fields = json!({"username": "limited", "password": "limited-pw"});
    db.connect("variant", fields).await?.must_be(204).map(drop)
}

/// The admin's privileges let it write even to a read-only replica. Dropping a user there would
/// leave it on the primary, so Tenure must reject such a server.
async fn a_read_only_server_is_not_used(db: &mut Fixture) -> TestResult {
    let user = db.issue("app").await?;
    db.database.sql("SET GLOBAL read_only = ON")?;
    expect_error(db.revoke(&user).await?, "read-only")?;
    db.expect_hosts(&user.name, "%")?;
    db.database.sql("SET GLOBAL read_only = OFF")?;
    db.revoke_leaving(&user, "").await
}

async fn tls_is_verified(db: &mut Fixture, scenario: &Scenario) -> TestResult {
    // This address is only the name in the certificate. Nothing connects to it.
    let (ca, other_ca, name) = (TestCa::new()?, TestCa::new()?, "127.0.0.2");
    let ip = name.parse()?;
    db.database.enable_tls(&ca, ip)?;
    db.database.sql("ALTER USER admin REQUIRE X509")?;
    let (certificate, key) = ca.issue_server_certificate(&scenario.dir().join("client"), ip)?;
    let read = |path| std::fs::read_to_string(path);
    let valid = json!({
        "connection_url": url(&db.database, ""),
        "tls_ca": ca.pem(),
        "tls_server_name": name,
        "tls_certificate_key": read(key.clone())? + &read(certificate)?,
    });
    for (field, value, expected) in [
        ("tls_ca", json!(""), "certificate"),
        ("tls_ca", json!(other_ca.pem()), "invalid peer certificate"),
        ("tls_ca", json!("text"), "tls_ca"),
        ("tls_server_name", json!(""), "invalid peer certificate"),
        ("tls_certificate_key", json!(""), "Access denied"),
        ("tls_certificate_key", json!(ca.pem()), "tls_certificate_key"),
        (
            "tls_certificate_key",
            json!(crate::engines::database::VERSION_1_CLIENT),
            "tls_certificate_key: MySQL connections need an X.509 version 3",
        ),
        (
            "tls_certificate_key",
            json!(format!("{}{}", ca.pem(), read(key.clone())?)),
            "tls_certificate_key: the key does not belong",
        ),
        ("tls_skip_verify", json!(true), "tls_skip_verify"),
    ] {
        let mut fields = valid.clone();
        fields[field] = value;
        expect_error(db.connect("tls", fields).await?, expected)?;
    }
    db.connect("tls", valid).await?.must_be(204)?;
    let user = db.issue_with("tls", (CREATE_USER, "")).await?;
    db.revoke_leaving(&user, "").await
}
