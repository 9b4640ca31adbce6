//! Concurrent creations do not fail each other, and a revocation still waits for all of them.

use futures_util::future::try_join_all;
use tenure_tests::Process;

use super::fixture::{Fixture, expect_error};
use super::*;
use crate::run;

const PLAIN: &str =
    r#"CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}';"#;

async fn request_user(db: &Fixture, role: &str) -> TestResult<HttpResponse> {
    let mut http = Http::connect(&db.cluster, 0, db.cluster.root().expose()).await?;
    http.request("GET", &format!("db/creds/{role}"), "").await
}

/// Makes each creation wait before its `COMMENT`, which follows the role's statements.
async fn pause_creations(db: &Fixture) -> TestResult<Process> {
    let superuser =
        User { name: "postgres".to_owned(), password: "super".to_owned(), lease: String::new() };
    db.open_session(&superuser, "BEGIN; LOCK pg_shdescription IN SHARE MODE").await
}

/// Waits until two creations are blocked under the shared lock, and lets them continue.
async fn resume_two_creations(db: &Fixture) -> TestResult {
    let blocked = "SELECT count(*) FROM pg_locks JOIN pg_stat_activity USING (pid)
        WHERE locktype = 'advisory' AND granted AND wait_event_type = 'Lock'";
    wait_until("both creations run", DB_TIMEOUT, async || db.expect_query(blocked, "2")).await?;

    // A revocation needs this lock.
    db.expect_query("SELECT pg_try_advisory_xact_lock(8389754676633367137)", "f")?;

    db.expect_query(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'",
        "t",
    )
}

#[test]
#[ignore = "system: other programs"]
fn concurrent_creations_succeed_with_and_without_grants() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        db.database.sql("ALTER TABLE orders OWNER TO admin")?;
        write_role(&mut db.http, "plain", json!({"creation_statements": PLAIN})).await?;

        let grant = r#"GRANT INSERT ON orders TO "{{name}}"; SELECT pg_sleep(0.02)"#;
        db.write_role("table", grant, "").await?;

        let roles = ["plain", "table", "table", "app"].repeat(3);
        let responses = try_join_all(roles.iter().map(|role| request_user(&db, role))).await?;

        for response in responses {
            let user = User::from_response(&response.must_be(200)?)?;
            db.run_as(user.credentials(), "SELECT 1")?;
        }

        db.expect_query(
            "SELECT count(*) FROM pg_roles
            WHERE shobj_description(oid, 'pg_authid') LIKE 'tenure:%' AND rolvaliduntil > now()",
            "12",
        )
    });
}

#[test]
#[ignore = "system: other programs"]
fn losing_the_race_for_a_name_does_not_revoke_the_winner() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        write_role(&mut db.http, "plain", json!({"creation_statements": PLAIN})).await?;

        let template = r#"{{ if eq .RoleName "plain" }}v-same{{ else }}{{ random 20 }}{{ end }}"#;
        db.configure(json!({ "username_template": template })).await?.must_be(204)?;

        let _session = pause_creations(&db).await?;
        let (first, second, ()) = tokio::try_join!(
            request_user(&db, "plain"),
            request_user(&db, "plain"),
            resume_two_creations(&db),
        )?;

        let (won, lost) = if first.status == 200 { (first, second) } else { (second, first) };
        expect_error(lost, "a user with this name already exists")?;

        wait_until("only the winner has a lease", DB_TIMEOUT, async || {
            let leases = db.http.request("LIST", "sys/leases/lookup/db/creds/plain", "").await?;
            ensure!(leases.must_be(200)?.text("/data/keys/1").is_err(), "two leases remain");
            Ok(())
        })
        .await?;

        let user = User::from_response(&won.must_be(200)?)?;
        db.run_as(user.credentials(), "SELECT 1")?;
        db.revoke_fully(&user).await
    });
}
