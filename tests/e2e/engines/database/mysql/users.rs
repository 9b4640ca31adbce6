//! Dynamic users: no account or session outlives its lease, and no other account is touched.

use super::*;
use crate::TestResult;

#[test]
#[ignore = "system: other programs"]
fn no_account_or_session_outlives_its_lease() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        for connection in ["admin", "limited"] {
            scenario.log(format!("connected as {connection}"));
            revocation_closes_sessions(&mut db, connection).await?;
            revocation_finds_every_host(&mut db, connection).await?;
            failed_creation_leaves_no_account(&mut db, connection).await?;
            revocation_statements_are_completed(&mut db, connection).await?;
            an_edited_role_leaves_no_account(&mut db, connection).await?;
            a_taken_name_is_rejected(&mut db, connection).await?;
        }
        let markers = "SELECT User FROM mysql.user WHERE User LIKE 'tenure:%'";
        db.expect_query(markers, "")?;
        a_failed_statement_is_retried_after_the_user_is_gone(&mut db).await?;
        a_definer_is_dropped_or_the_remedy_is_named(&mut db).await?;
        an_unrecognized_account_fails_the_creation(&mut db).await?;
        other_accounts_are_never_dropped(&mut db).await?;
        sessions_that_remain_fail_the_revocation(&mut db).await?;
        renewal_runs_its_statements(&mut db).await
    });
}

async fn an_edited_role_leaves_no_account(db: &mut Fixture, connection: &str) -> TestResult {
    let creation = format!("{CREATE_USER} CREATE USER '{{{{name}}}}_ro'@'127.%'");
    let revocation = "DROP USER '{{name}}'@'%', '{{name}}_ro'@'127.%'; DROP DATABASE `db_{{name}}`";
    // The second account's name must fit too.
    let short_names = json!({"username_template": "v-{{random 20}}"});
    db.post(&format!("config/{connection}"), short_names).await?.must_be(204)?;
    let user = db.issue_with(connection, (&creation, revocation)).await?;

    let other_host = ("CREATE USER '{{name}}'@'a.test'", "DROP USER '{{name}}'@'a.test'");
    db.write_role("custom", connection, other_host).await?;

    db.revoke_leaving(&user, "").await?;
    db.expect_hosts(&format!("{}_ro", user.name), "")
}

async fn revocation_closes_sessions(db: &mut Fixture, connection: &str) -> TestResult {
    let one_session =
        format!("{CREATE_USER} ALTER USER '{{{{name}}}}' WITH MAX_USER_CONNECTIONS 1");
    let user = db.issue_with(connection, (&one_session, "")).await?;
    let other = db.issue("app").await?;
    let _session = db.open_session(&user.name, &user.password).await?;
    let _other_session = db.open_session(&other.name, &other.password).await?;
    db.revoke_leaving(&user, "").await?;
    db.expect_query(&count_sessions_sql(&other.name), "1")?;
    db.revoke_leaving(&other, "").await
}

async fn revocation_finds_every_host(db: &mut Fixture, connection: &str) -> TestResult {
    let creation =
        "CREATE USER '{{name}}'@'127.%' IDENTIFIED BY '{{password}}'; -- don't split; here
        CREATE USER `{{username}}`@`App.Example` IDENTIFIED BY \"{{password}}\"";
    let user = db.issue_with(connection, (creation, "")).await?;
    db.expect_hosts(&user.name, "127.%\napp.example")?;
    db.expect_login(&user.name, &user.password, true)?;
    db.revoke_leaving(&user, "").await
}

async fn failed_creation_leaves_no_account(db: &mut Fixture, connection: &str) -> TestResult {
    let create = "CREATE USER '{{name}}'@'10.%' IDENTIFIED BY '{{password}}'";
    for (statement, expected) in [
        ("GRANT SELECT ON shop.missing TO '{{name}}'@'10.%'", "statement 2"),
        ("CREATE USER admin", "statement 2"),
        ("ALTER USER '{{name}}'@'10.%' IDENTIFIED {{password}}", "near ***"),
        (
            "SET @statement = 'ALTER USER a IDENTIFIED \"{{password}}\"'; PREPARE s FROM @statement",
            "near ***",
        ),
        ("DROP USER '{{name}}'@'10.%'", "created no account"),
    ] {
        let creation = format!("{create}; {statement}");
        // These revocation statements would keep the account.
        let statements = (creation.as_str(), "ALTER USER '{{name}}'@'10.%' ACCOUNT LOCK");
        db.write_role("failing", connection, statements).await?;
        expect_error(db.get("creds/failing").await?, expected)?;
        db.expect_query("SELECT User FROM mysql.user WHERE User LIKE 'v-%'", "")?;
    }
    db.expect_login("admin", "admin-pw", true)?;
    wait_for_no_leases(&mut db.http).await
}

async fn revocation_statements_are_completed(db: &mut Fixture, connection: &str) -> TestResult {
    for (revocation, remaining_hosts) in [
        // The grant is missing, as it is when a revocation is repeated.
        (
            "REVOKE SELECT ON shop.* FROM '{{name}}'; REVOKE SELECT ON shop.* FROM '{{name}}'; DROP USER '{{name}}'",
            "",
        ),
        ("DROP USER '{{name}}'@'localhost'", ""),
        ("ALTER USER '{{name}}' ACCOUNT UNLOCK", "%"),
    ] {
        let user = db.issue_with(connection, (CREATE_USER, revocation)).await?;
        let _session = db.open_session(&user.name, &user.password).await?;
        db.revoke_leaving(&user, remaining_hosts).await?;
        db.database.sql(&format!("DROP USER IF EXISTS '{}'", user.name))?;
    }
    Ok(())
}

/// The third statement fails while a child row exists. By then the account and the first table are
/// gone, which must neither hide that failure nor block the retry.
async fn a_failed_statement_is_retried_after_the_user_is_gone(db: &mut Fixture) -> TestResult {
    db.database.sql(
        "USE shop; CREATE TABLE scratch (id INT); CREATE TABLE parent (id INT PRIMARY KEY);
        CREATE TABLE child (id INT, FOREIGN KEY (id) REFERENCES parent (id));
        INSERT INTO parent VALUES (1); INSERT INTO child VALUES (1)",
    )?;
    let revocation = "DROP USER '{{name}}'; DROP TABLE shop.scratch; DELETE FROM shop.parent";
    let user = db.issue_with("admin", (CREATE_USER, revocation)).await?;
    for _ in 0..2 {
        expect_error(db.revoke(&user).await?, "statement 3")?;
    }
    db.expect_hosts(&user.name, "")?;
    db.database.sql("DELETE FROM shop.child")?;
    db.revoke_leaving(&user, "").await?;
    db.expect_query("SELECT id FROM shop.parent", "")
}

/// MySQL, unlike MariaDB, needs a privilege to drop the definer of a view.
async fn a_definer_is_dropped_or_the_remedy_is_named(db: &mut Fixture) -> TestResult {
    let user = db.issue_with("limited", (CREATE_USER, "")).await?;
    let view = format!("CREATE DEFINER = '{}' VIEW shop.report AS SELECT 1", user.name);
    db.database.sql(&view)?;
    if !db.database.is_mariadb() {
        expect_error(db.revoke(&user).await?, "ALLOW_NONEXISTENT_DEFINER")?;
        db.database.sql("GRANT ALLOW_NONEXISTENT_DEFINER ON *.* TO limited")?;
    }
    db.revoke_leaving(&user, "").await
}

async fn a_taken_name_is_rejected(db: &mut Fixture, connection: &str) -> TestResult {
    // The template passes validation, but gives the role `taken` a fixed name.
    let template = r#"{{if eq .RoleName "taken"}}taken{{else}}v-{{random 20}}{{end}}"#;
    let fields = json!({"username_template": template});
    db.post(&format!("config/{connection}"), fields).await?.must_be(204)?;
    db.database.sql("CREATE USER IF NOT EXISTS taken IDENTIFIED BY 'mine'")?;
    let creation = "CREATE USER IF NOT EXISTS '{{name}}' IDENTIFIED BY '{{password}}'";
    db.write_role("taken", connection, (creation, "")).await?;
    expect_error(db.get("creds/taken").await?, "already exists")?;
    db.http.request("LIST", "sys/leases/lookup/db", "").await?.must_be(404)?;
    db.expect_login("taken", "mine", true)
}

/// The statements rename an account to the host `%`, for which they created none. A revocation
/// would treat that account as someone else's and leave it usable, so the creation must fail.
async fn an_unrecognized_account_fails_the_creation(db: &mut Fixture) -> TestResult {
    let creation = "CREATE USER '{{name}}'@'10.%' IDENTIFIED BY '{{password}}', '{{name}}'@'11.%';
        RENAME USER '{{name}}'@'10.%' TO '{{name}}'";
    db.write_role("failing", "admin", (creation, "")).await?;
    expect_error(db.get("creds/failing").await?, "would not recognize")?;
    db.expect_query("SELECT User FROM mysql.user WHERE User LIKE 'v-%'", "")
}

async fn other_accounts_are_never_dropped(db: &mut Fixture) -> TestResult {
    let user = db.issue("app").await?;
    db.database.sql(&format!("CREATE USER '{}'@'10.%'", user.name))?;
    db.revoke_leaving(&user, "10.%").await?;

    // A renamed account still has the leased password, so the revocation must not succeed.
    let user = db.issue("app").await?;
    let name = &user.name;
    db.database.sql(&format!("RENAME USER '{name}' TO '{name}'@'127.%'"))?;
    expect_error(db.revoke(&user).await?, "which Tenure did not create")?;
    db.database.sql(&format!("DROP USER '{name}'@'127.%'"))?;
    db.revoke_leaving(&user, "").await
}

/// The limited admin can close sessions only by logging in as the user, which it cannot do because
/// the account accepts only hosts in `10.%`.
async fn sessions_that_remain_fail_the_revocation(db: &mut Fixture) -> TestResult {
    let creation = "CREATE USER '{{name}}'@'10.%' IDENTIFIED BY '{{password}}'";
    let user = db.issue_with("limited", (creation, "")).await?;
    expect_error(db.revoke(&user).await?, "grant PROCESS")?;
    db.database.sql("GRANT PROCESS ON *.* TO limited")?;
    db.revoke_leaving(&user, "").await?;

    // With the PROCESS privilege, the limited admin sees the sessions, but may not kill them.
    revocation_closes_sessions(db, "limited").await
}

async fn renewal_runs_its_statements(db: &mut Fixture) -> TestResult {
    let renewal = "START TRANSACTION; INSERT INTO shop.orders VALUES (LENGTH('{{expiration}}'))";
    let fields = json!({"renew_statements": renewal});
    db.post("roles/app", fields).await?.must_be(204)?;
    let lease = json!({"lease_id": db.issue("app").await?.lease}).to_string();
    db.http.request("POST", "sys/leases/renew", &lease).await?.must_be(200)?;
    db.expect_query("SELECT id FROM shop.orders", "24")
}
