//! Statements that work in Vault also work with the SQL that Tenure adds around them.

use super::fixture::{Fixture, expect_error};
use super::*;
use crate::run;

#[test]
#[ignore = "system: other programs"]
fn statements_written_for_vault_work() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        db.database.sql(
            "CREATE TABLE issued (name text, until timestamptz); GRANT ALL ON issued TO admin;
            CREATE ROLE owner; GRANT owner TO admin; CREATE SCHEMA shop AUTHORIZATION owner",
        )?;
        let renewal = r#"BEGIN; ALTER ROLE "{{name}}" VALID UNTIL '{{expiration}}'; END;"#;
        for (creation, expires) in [
            (format!("\u{feff}BEGIN;\r\n{CREATION};\r\nCOMMIT;\r\n"), "t"),
            (format!("DO $body$ BEGIN {CREATION}; END; $body$; -- it's done"), "t"),
            // Neither setting may affect Tenure's own statements, or the next user's.
            (
                format!(
                    r#"{CREATION}; SET ROLE owner; SET search_path = shop;
                    GRANT USAGE ON SCHEMA shop TO "{{{{name}}}}""#
                ),
                "t",
            ),
            // The expiry time is written to a table, and not set on the user.
            (
                r#"CREATE ROLE "{{username}}" LOGIN PASSWORD '{{password}}' IN ROLE app;;
                INSERT INTO issued VALUES ('{{name}}', '{{expiration}}')"#
                    .to_owned(),
                "f",
            ),
        ] {
            let role = json!({"creation_statements": creation, "renew_statements": renewal});
            write_role(&mut db.http, "vault", role).await?;
            let user = db.issue("vault").await?;
            db.run_as(user.credentials(), "SELECT * FROM orders")?;
            let state = format!(
                "SELECT rolvaliduntil IS NOT NULL, shobj_description(oid, 'pg_authid') LIKE 'tenure:%'
                FROM pg_roles WHERE rolname = '{}'",
                user.name
            );
            db.expect_query(&state, &format!("{expires}|t"))?;
            let lease = json!({"lease_id": user.lease}).to_string();
            db.http.request("POST", "sys/leases/renew", &lease).await?.must_be(200)?;
            db.revoke_fully(&user).await?;
        }

        // A failure after COMMIT still undoes everything.
        db.write_role("broken", "COMMIT; SELECT 1 / 0", "").await?;
        expect_error(db.http.request("GET", "db/creds/broken", "").await?, "division by zero")?;
        db.expect_query("SELECT count(*) FROM pg_roles WHERE rolname LIKE 'v-%'", "0")?;

        // A user that Tenure did not create gets no lease, and stays as it is.
        let template = r#"{{ if eq .RoleName "app" }}owner{{ else }}{{ random 20 }}{{ end }}"#;
        db.configure(json!({ "username_template": template })).await?.must_be(204)?;
        expect_error(db.http.request("GET", "db/creds/app", "").await?, "already exists")?;
        wait_for_no_leases(&mut db.http).await?;
        db.expect_query("SELECT count(*) FROM pg_roles WHERE rolname = 'owner'", "1")
    });
}

#[test]
#[ignore = "system: other programs"]
fn corrected_statements_apply_to_earlier_users() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        let mistaken = json!({
            "creation_statements": format!(r#"{CREATION}; CREATE ROLE "{{{{name}}}}_ro" LOGIN"#),
            "renew_statements": "SELECT 1 / 0",
            "revocation_statements": r#"DROP ROLE "{{name}}_typo", "{{name}}_ro""#,
        });
        write_role(&mut db.http, "vault", mistaken).await?;
        let failed = db.issue("vault").await?;
        let live = db.issue("vault").await?;

        let lease = json!({"lease_id": live.lease}).to_string();
        expect_error(db.http.request("POST", "sys/leases/renew", &lease).await?, "division")?;
        expect_error(db.revoke(&failed).await?, "does not exist")?;

        // The role no longer creates or drops a second account.
        let corrected = json!({
            "creation_statements": CREATION,
            "renew_statements": "",
            "revocation_statements": r#"DROP ROLE "{{name}}""#,
        });
        write_role(&mut db.http, "vault", corrected).await?;

        db.http.request("POST", "sys/leases/renew", &lease).await?.must_be(200)?;
        db.revoke_fully(&failed).await?;
        db.revoke_fully(&live).await?;
        db.expect_query("SELECT count(*) FROM pg_roles WHERE rolname LIKE 'v-%'", "0")
    });
}
