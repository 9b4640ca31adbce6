//! Static roles and root rotation.

use super::*;
use crate::TestResult;

pub(super) async fn check(db: &mut Fixture) -> TestResult {
    static_roles_find_their_account(db).await?;
    a_password_survives_a_later_failed_statement(db).await?;
    a_password_survives_a_partly_applied_statement(db).await?;
    a_failed_statement_does_not_switch_users(db).await?;
    an_error_does_not_quote_a_password_in_a_variable(db).await?;
    any_password_stays_text(db).await?;
    root_rotation_changes_the_account_in_use(db).await
}

async fn write_static_role(
    db: &mut Fixture,
    user: &str,
    statements: &str,
) -> TestResult<HttpResponse> {
    let fields = json!({
        "db_name": "admin",
        "username": user,
        "rotation_period": "24h",
        "rotation_statements": statements,
    });
    db.post(&format!("static-roles/{user}"), fields).await
}

/// Checks that a static role's password works and the initial one does not.
async fn expect_rotated(db: &mut Fixture, user: &str) -> TestResult<String> {
    let response = db.get(&format!("static-creds/{user}")).await?;
    let password = response.must_be(200)?.text("/data/password")?;
    db.expect_login(user, "first", false)?;
    db.expect_login(user, &password, true)?;
    Ok(password)
}

async fn static_roles_find_their_account(db: &mut Fixture) -> TestResult {
    db.database.sql("CREATE USER report@'127.%' IDENTIFIED BY 'first'")?;
    write_static_role(db, "report", "").await?.must_be(204)?;
    let old_password = expect_rotated(db, "report").await?;
    db.post("rotate-role/report", json!({})).await?.must_be(204)?;
    expect_rotated(db, "report").await?;
    db.expect_login("report", &old_password, false)?;

    for (statements, expected) in [("", "ALTER USER failed"), ("DO 1", "do not contain")] {
        expect_error(write_static_role(db, "ghost", statements).await?, expected)?;
        db.get("static-roles/ghost").await?.must_be(404)?;
    }

    // The admin's name is only in the URL.
    let url = url(&db.database, "tls=false").replace("{{username}}", "admin");
    let fields = json!({"connection_url": url, "username": ""});
    db.connect("literal", fields).await?.must_be(204)?;
    let fields = json!({"db_name": "literal", "username": "admin", "rotation_period": "24h"});
    expect_error(db.post("static-roles/admin", fields).await?, "rotate-root")?;
    db.expect_login("admin", "admin-pw", true)
}

async fn a_password_survives_a_later_failed_statement(db: &mut Fixture) -> TestResult {
    db.database.sql("CREATE USER partly IDENTIFIED BY 'first'")?;
    let statements = "ALTER USER '{{name}}' IDENTIFIED BY '{{password}}'; DELETE FROM shop.missing";
    expect_error(write_static_role(db, "partly", statements).await?, "has changed the password")?;
    expect_rotated(db, "partly").await.map(drop)
}

/// MariaDB changes the first account although the second is missing.
async fn a_password_survives_a_partly_applied_statement(db: &mut Fixture) -> TestResult {
    db.database.sql("CREATE USER half IDENTIFIED BY 'first'")?;
    let statement = "ALTER USER '{{name}}' IDENTIFIED BY '{{password}}', \
        '{{name}}'@'10.%' IDENTIFIED BY '{{password}}'";
    let written = write_static_role(db, "half", statement).await?;
    expect_error(written, "ALTER USER failed")?;
    // The role stays, so that the next attempt can set a known password.
    expect_error(db.get("static-creds/half").await?, "in progress")
}

/// The second user lacks an account, so its account for this host never gets the password.
async fn a_failed_statement_does_not_switch_users(db: &mut Fixture) -> TestResult {
    db.database.sql("CREATE USER blue, blue@'10.%', blue@'172.%', green, green@'10.%'")?;
    let statements = ["10.%", "172.%", "%"].map(|host| {
        "ALTER USER '{{name}}'@'HOST' IDENTIFIED BY '{{password}}'".replace("HOST", host)
    });
    write_static_role(db, "blue", &statements.join(";")).await?.must_be(204)?;
    db.post("static-roles/blue", json!({"alternate_username": "green"})).await?.must_be(204)?;

    expect_error(db.post("rotate-role/blue", json!({})).await?, "served credential stays valid")?;

    expect_rotated(db, "blue").await.map(drop)
}

async fn an_error_does_not_quote_a_password_in_a_variable(db: &mut Fixture) -> TestResult {
    db.database.sql("CREATE USER timed; CREATE TABLE shop.times (at DATETIME)")?;
    let statements = "SET @p = '{{password}}'; ALTER USER '{{name}}' IDENTIFIED BY '{{password}}'; \
        INSERT INTO shop.times VALUES (@p)";

    expect_error(write_static_role(db, "timed", statements).await?, "datetime value: ***")
}

async fn any_password_stays_text(db: &mut Fixture) -> TestResult {
    let rules = [r"\\", "'", "\\\"", "`", ";"]
        .map(|charset| format!("rule \"charset\" {{ charset = \"{charset}\" min-chars = 2 }}\n"));
    let policy = json!({"policy": format!("length = 20\n{}", rules.concat())}).to_string();
    let written = db.http.request("POST", "sys/policies/password/quotes", &policy);
    written.await?.must_be(204)?;
    db.write_role("quoted", "quotes", (CREATE_USER, "")).await?;
    for mode in ["", "ANSI_QUOTES,NO_BACKSLASH_ESCAPES"] {
        let url = url(&db.database, &format!("tls=false&sql_mode=%27{mode}%27"));
        let fields = json!({"connection_url": url, "password_policy": "quotes"});
        db.connect("quotes", fields).await?.must_be(204)?;
        let user = db.issue("quoted").await?;
        db.expect_login(&user.name, &user.password, true)?;
        db.revoke_leaving(&user, "").await?;
    }
    Ok(())
}

async fn root_rotation_changes_the_account_in_use(db: &mut Fixture) -> TestResult {
    db.database.sql("RENAME USER limited TO limited@'127.%'")?;
    if db.database.is_mariadb() {
        db.database.sql(
            "ALTER USER limited@'127.%' IDENTIFIED VIA mysql_native_password \
             USING PASSWORD('limited-pw') OR unix_socket",
        )?;
    }
    db.post("reset/limited", json!({})).await?.must_be(204)?;
    let user = db.issue_with("limited", (CREATE_USER, "")).await?;
    db.post("rotate-root/limited", json!({})).await?.must_be(204)?;
    db.expect_login("limited", "limited-pw", false)?;
    let account = db.database.sql("SHOW CREATE USER limited@'127.%'")?;
    let has_both_methods = account.contains("OR unix_socket");
    ensure!(has_both_methods || !db.database.is_mariadb(), "{account}");
    db.revoke_leaving(&user, "").await
}

/// The connection breaks after the database has set the password, so it is in the user's history.
#[test]
#[ignore = "system: other programs"]
fn an_interrupted_rotation_completes_with_a_password_history() {
    crate::run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        let mut set = "ALTER USER '{{name}}' IDENTIFIED BY '{{password}}'".to_owned();
        if db.database.is_mariadb() {
            // MariaDB's history needs a plugin from another package, so a unique key imitates it.
            db.database.sql("CREATE TABLE shop.history (secret VARCHAR(64) UNIQUE)")?;
            set.insert_str(0, "INSERT INTO shop.history VALUES ('{{password}}'); ");
        } else {
            db.database.sql("SET GLOBAL password_history = 5")?;
        }

        db.database.sql("CREATE USER report IDENTIFIED BY 'first'")?;
        write_static_role(&mut db, "report", &set).await?.must_be(204)?;
        let served = expect_rotated(&mut db, "report").await?;

        let interrupted = format!("{set}; KILL CONNECTION CONNECTION_ID()");
        write_static_role(&mut db, "report", &interrupted).await?.must_be(204)?;
        db.post("rotate-role/report", json!({})).await?.must_be(503)?;
        db.expect_login("report", &served, false)?;

        write_static_role(&mut db, "report", &set).await?.must_be(204)?;
        wait_until("the served password works", DB_TIMEOUT, async || {
            expect_rotated(&mut db, "report").await
        })
        .await?;

        Ok(())
    });
}
