//! A revocation that succeeds leaves no login and no session, whatever the user does and however
//! the admin is set up.

use super::fixture::{DISABLE_LOGIN_SQL, Fixture, count_sessions_sql, expect_error};
use super::*;
use crate::run;

/// Takes the advisory lock with which Tenure serializes its changes to users.
const TAKE_LOCK: &str = "SELECT pg_advisory_lock(8389754676633367137)";
/// Locks the user's own catalog row until its transaction ends.
const LOCK_OWN_ROW: &str = "ALTER ROLE CURRENT_USER PASSWORD 'other'";

#[test]
#[ignore = "system: other programs"]
fn a_user_cannot_block_its_revocation() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        db.write_role("kept", "", DISABLE_LOGIN_SQL).await?;
        let own_objects = "CREATE TEMP TABLE t (); ALTER ROLE CURRENT_USER SET work_mem = 100";
        for role in ["app", "kept"] {
            for statements in [TAKE_LOCK, LOCK_OWN_ROW, own_objects] {
                let user = db.issue(role).await?;
                let _session = db.open_session(&user, statements).await?;
                db.revoke_fully(&user).await?;
            }
        }
        db.expect_query("SELECT count(*) FROM pg_roles WHERE rolname LIKE 'v-%-app-%'", "0")
    });
}

#[test]
#[ignore = "system: other programs"]
fn a_user_cannot_block_other_users() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        let holder = db.issue("app").await?;
        let _session = db.open_session(&holder, TAKE_LOCK).await?;
        let other = db.issue("app").await?;
        db.expect_query(&count_sessions_sql(&holder), "0")?;

        // A session that holds the lock is terminated even if it uses Tenure's application
        // name.
        let disguised = format!("SET application_name = tenure; {TAKE_LOCK}; SELECT pg_sleep(600)");
        let client = db.database.as_user(&holder.name, &holder.password, &disguised);
        let _session = tenure_tests::Process::spawn(client, &scenario.logs(), "disguised")?;
        let holders = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'";
        wait_until("the lock is held", DB_TIMEOUT, async || db.expect_query(holders, "1")).await?;
        db.revoke_fully(&other).await?;
        ensure!(db.database.users()? == [holder.name.as_str()], "the other user was not dropped");

        // A renewal holds Tenure's advisory lock, which blocks changes to all other users. It
        // must therefore time out quickly if the user has locked its own catalog row.
        let _session = db.open_session(&holder, LOCK_OWN_ROW).await?;
        let renewal = json!({"lease_id": holder.lease}).to_string();
        let renewed = db.http.request("POST", "sys/leases/renew", &renewal).await?;
        expect_error(renewed, "lock timeout")
    });
}

#[test]
#[ignore = "system: other programs"]
fn a_user_is_locked_out_while_a_superuser_holds_the_lock() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        let user = db.issue("app").await?;
        let _session = db.open_session(&user, LOCK_OWN_ROW).await?;
        let superuser = User {
            name: "postgres".to_owned(),
            password: "super".to_owned(),
            lease: String::new(),
        };
        let _holder = db.open_session(&superuser, TAKE_LOCK).await?;
        let lease = json!({"lease_id": user.lease}).to_string();
        let Fixture { database, http, .. } = &mut db;
        let (revoked, released) = tokio::join!(
            http.request("POST", "sys/leases/revoke", &lease),
            async {
                wait_until("the user is locked out", DB_TIMEOUT, async || {
                    let is_open = database.sql(&count_sessions_sql(&user))? != "0";
                    let has_access = is_open || database.can_log_in(&user.name, &user.password);
                    ensure!(!has_access, "the user still has access");
                    Ok(())
                })
                .await?;
                database.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'postgres'")
            }
        );
        ensure!(released? == "t", "the superuser's session was terminated");
        revoked?;
        wait_for_no_users(&db.database).await
    });
}

#[test]
#[ignore = "system: other programs"]
fn an_admin_with_noinherit_terminates_sessions() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        db.database.sql("ALTER ROLE admin NOINHERIT; GRANT CREATE ON SCHEMA public TO app")?;
        db.write_role("kept", "", DISABLE_LOGIN_SQL).await?;
        for role in ["app", "kept"] {
            let user = db.issue(role).await?;
            let function = format!("CREATE FUNCTION {role}() RETURNS int RETURN 1");
            db.run_as(user.credentials(), &function)?;
            let _session = db.open_session(&user, "SELECT FROM orders").await?;
            db.revoke_fully(&user).await?;
        }
        db.expect_query("SELECT rolinherit FROM pg_roles WHERE rolname = 'admin'", "f")
    });
}

/// An admin without CREATEROLE manages users through functions, and cannot terminate sessions by
/// itself.
#[test]
#[ignore = "system: other programs"]
fn sessions_that_remain_fail_the_revocation() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        db.database.sql(
            "ALTER ROLE admin NOCREATEROLE;
            CREATE FUNCTION sudo(statement text) RETURNS void SECURITY DEFINER LANGUAGE plpgsql
            AS 'BEGIN EXECUTE statement; END'",
        )?;
        let sudo = |statement: &str| format!("SELECT sudo($${statement}$$)");
        let drop_user = r#"DROP ROLE "{{name}}""#;
        let terminate =
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{{name}}'";
        for (name, revocation) in [
            ("complete", vec![sudo(terminate), sudo(drop_user)]),
            ("partial", vec![sudo(drop_user)]),
            ("default", Vec::new()),
        ] {
            let statements =
                json!({"creation_statements": sudo(CREATION), "revocation_statements": revocation});
            write_role(&mut db.http, name, statements).await?;
        }
        let user = db.issue("complete").await?;
        let _session = db.open_session(&user, "").await?;
        db.revoke_fully(&user).await?;

        let user = db.issue("partial").await?;
        let _session = db.open_session(&user, "").await?;
        db.issue("partial").await?;
        let batch = db.http.request("POST", "sys/leases/revoke-prefix/db", "");
        expect_error(batch.await?, "sessions are still open")?;
        // A later attempt finds the user already dropped, but must still fail while its session
        // is open.
        expect_error(db.revoke(&user).await?, "sessions are still open")?;
        ensure!(db.database.users()?.is_empty(), "the statements did not run");
        db.database.sql("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")?;
        db.revoke_fully(&user).await?;

        let user = db.issue("default").await?;
        expect_error(db.revoke(&user).await?, "the user can still log in")
    });
}

#[test]
#[ignore = "system: other programs"]
fn the_error_names_the_objects_that_keep_a_user_from_being_dropped() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        let user = db.issue("app").await?;
        let grant = format!("GRANT INSERT ON orders TO \"{}\"", user.name);
        db.database.sql(&grant)?;
        expect_error(db.revoke(&user).await?, "privileges for table")?;
        ensure!(!db.database.can_log_in(&user.name, &user.password), "the user can still log in");
        Ok(())
    });
}

#[test]
#[ignore = "system: other programs"]
fn a_login_in_progress_does_not_outlive_its_revocation() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        let user = db.issue("app").await?;
        let mut client = db.database.as_user(&user.name, &user.password, "SELECT 1");
        client.env("PGOPTIONS", "-c post_auth_delay=600").env("PGCONNECT_TIMEOUT", "600");
        let _login = tenure_tests::Process::spawn(client, &scenario.logs(), "delayed")?;
        let starting = "SELECT count(*) FROM pg_locks WHERE classid = 'pg_database'::regclass";
        wait_until("the login has begun", DB_TIMEOUT, async || db.expect_query(starting, "1"))
            .await?;
        db.revoke_fully(&user).await?;
        wait_until("the login is terminated", DB_TIMEOUT, async || db.expect_query(starting, "0"))
            .await?;
        Ok(())
    });
}
