//! The objects of a revoked user survive, but their code does not gain privileges.

use super::fixture::Fixture;
use super::*;
use crate::{TestResult, run};

const ADMIN_LOGIN: (&str, &str) = ("admin", "admin-pw");
const OBJECTS: &str = "CREATE TABLE notes AS SELECT 7 AS id; GRANT SELECT ON notes TO app;
    CREATE FUNCTION run(query text, OUT result text) SECURITY DEFINER LANGUAGE plpgsql
    AS 'BEGIN EXECUTE query INTO result; END';
    CREATE VIEW leak AS SELECT * FROM payroll; GRANT SELECT ON leak TO app";

fn expect_denied(result: TestResult<String>) -> TestResult {
    let is_denied = result.as_ref().is_err_and(|error| error.message.contains("permission denied"));
    ensure!(is_denied, "expected a denial, got {result:?}");
    Ok(())
}

async fn check_objects_after_revocation(scenario: &Scenario, admin: &str) -> TestResult {
    let mut db = Fixture::start(scenario).await?;
    db.database.sql(&format!(
        "ALTER ROLE admin {admin}; GRANT CREATE ON SCHEMA public TO app;
        CREATE TABLE payroll (amount int); ALTER TABLE payroll OWNER TO admin"
    ))?;
    db.write_role("other", "", "").await?;
    let (author, other) = (db.issue("app").await?, db.issue("other").await?);
    db.run_as(author.credentials(), OBJECTS)?;
    db.run_as(other.credentials(), "CREATE TABLE private (id int)")?;
    let revoked = db.http.request("POST", "sys/leases/revoke-prefix/db", "");
    revoked.await?.must_be(204)?;
    ensure!(db.database.users()?.is_empty(), "users are left");

    let next = db.issue("app").await?;
    let owner = db.run_as(next.credentials(), "SELECT run('SELECT current_user')")?;
    ensure!(owner.starts_with("tenure_owner_"), "{owner}");
    let privileges = format!(
        "SELECT rolcanlogin OR rolsuper OR rolcreaterole OR oid IN (SELECT member FROM pg_auth_members)
        OR has_schema_privilege(oid, 'public', 'CREATE') FROM pg_roles WHERE rolname = '{owner}'"
    );
    db.expect_query(&privileges, "f")?;
    for query in [
        "SELECT FROM leak",
        "SELECT run('SELECT 1 FROM payroll')",
        "SELECT run('SELECT 1 FROM private')",
        "SELECT run('CREATE ROLE intruder')",
    ] {
        expect_denied(db.run_as(next.credentials(), query))?;
    }
    // The data and its grants remain, and the admin can manage them.
    let id = db.run_as(next.credentials(), "SELECT id FROM notes")?;
    ensure!(id == "7", "{id}");
    db.run_as(ADMIN_LOGIN, "GRANT INSERT ON notes TO app; DROP TABLE private")?;

    // The objects of all revoked users of one Tenure role go to the same `tenure_owner_` role.
    // Revoking a user without objects creates no such role.
    db.run_as(next.credentials(), "CREATE TABLE more ()")?;
    db.revoke_fully(&next).await?;
    db.write_role("reader", "", "").await?;
    let reader = db.issue("reader").await?;
    db.revoke_fully(&reader).await?;
    db.expect_query("SELECT count(*) FROM pg_roles WHERE rolname LIKE 'tenure_owner_%'", "2")
}

#[test]
#[ignore = "system: other programs"]
fn objects_do_not_get_the_privileges_of_the_admin() {
    run(async |scenario| check_objects_after_revocation(scenario, "NOSUPERUSER").await);
}

#[test]
#[ignore = "system: other programs"]
fn objects_do_not_get_the_privileges_of_a_superuser() {
    run(async |scenario| check_objects_after_revocation(scenario, "SUPERUSER").await);
}

#[test]
#[ignore = "system: other programs"]
fn objects_are_reassigned_after_the_user_lost_access_to_the_schema() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        db.database.sql(
            r#"CREATE SCHEMA "My App" AUTHORIZATION admin; GRANT ALL ON SCHEMA "My App" TO app"#,
        )?;
        let user = db.issue("app").await?;
        db.run_as(user.credentials(), r#"CREATE FUNCTION "My App".one() RETURNS int RETURN 1"#)?;
        db.database.sql(r#"REVOKE CREATE ON SCHEMA "My App" FROM app"#)?;
        db.revoke_fully(&user).await?;
        db.expect_query("SELECT has_schema_privilege(proowner, pronamespace, 'CREATE') FROM pg_proc WHERE proname = 'one'", "f")
    });
}

/// PostgreSQL prefers a function or operator with a closer signature, even if it is not in
/// `pg_catalog`. A user could therefore define one that Tenure's SQL would call as the admin.
#[test]
#[ignore = "system: other programs"]
fn the_admin_does_not_call_functions_of_users() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        db.database.sql("GRANT CREATE ON SCHEMA public TO app")?;
        let author = db.issue("app").await?;
        for signature in [
            "format(text, name)",
            "format(text, text, text)",
            "format(text, name, text)",
            "concat_ws(text, text, text)",
            "unnest(int[])",
        ] {
            let body = "BEGIN RAISE EXCEPTION $$called by %$$, current_user; END";
            let function = format!(
                "CREATE FUNCTION public.{signature} RETURNS text LANGUAGE plpgsql AS '{body}'"
            );
            db.run_as(author.credentials(), &function)?;
        }
        let user = db.issue("app").await?;
        let _session = db.open_session(&user, "").await?;
        db.revoke_fully(&user).await?;
        db.revoke_fully(&author).await
    });
}
