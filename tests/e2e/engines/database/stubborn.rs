//! Operators write the role statements, so some users are hard to revoke and others must not be
//! created.

use super::*;
use crate::run;

const REVOKE_PREFIX_PATH: &str = "sys/leases/revoke-prefix/db";

#[test]
#[ignore = "system: other programs"]
fn stuck_revocation_does_not_block_others() {
    run(async |scenario| {
        let (_cluster, database, mut http) =
            with_single_server::<Postgres>(scenario, ("1h", "1h")).await?;
        database.sql("CREATE TABLE gate AS SELECT 1 AS shut; GRANT SELECT ON gate TO admin")?;
        let slow = "SELECT pg_sleep(60) FROM gate; DROP ROLE \"{{name}}\"";
        let hanging = json!({"creation_statements": CREATION, "revocation_statements": slow});
        write_role(&mut http, "hanging", hanging).await?;
        let response = http.request("GET", "db/creds/hanging", "").await?;
        let stuck = User::from_response(&response.must_be(200)?)?;
        for _ in 0..5 {
            http.request("GET", "db/creds/app", "").await?.must_be(200)?;
        }
        let rejected = http.request("POST", REVOKE_PREFIX_PATH, "").await?.must_be(400)?;
        scenario.log(format!("one user cannot be revoked: {rejected:?}"));
        wait_until("the others are gone", DB_TIMEOUT, async || match database.users()? {
            users if users == [stuck.name.as_str()] => Ok(()),
            users => Err(failure!("{users:?}")),
        })
        .await?;
        ensure!(!database.can_log_in(&stuck.name, &stuck.password), "the stuck user can log in");
        // New users can be created, and the stuck one is revoked once that is possible.
        wait_until("users are created", DB_TIMEOUT, async || {
            let response = http.request("GET", "db/creds/app", "").await?;
            response.must_be(200).map(drop)
        })
        .await?;
        database.sql("DELETE FROM gate")?;
        http.request("POST", REVOKE_PREFIX_PATH, "").await?.must_be(204)?;
        ensure!(database.users()?.is_empty(), "users are left");
        Ok(())
    });
}

#[test]
#[ignore = "system: other programs"]
fn unusual_statements_leave_no_user() {
    run(async |scenario| {
        let (_cluster, database, mut http) =
            with_single_server::<Postgres>(scenario, ("1h", "1h")).await?;
        // The new user is made a member of the admin role. Memberships cannot form a cycle, so
        // the admin cannot become a member of such a user's role until that membership is
        // revoked. From PostgreSQL 16 on, the admin is a member of the users it creates, so
        // they cannot also be members of the admin role.
        let member = if database.needs_admin_option()? {
            CREATION.to_owned()
        } else {
            format!("{CREATION}; GRANT admin TO \"{{{{name}}}}\"")
        };
        let member = json!({"creation_statements": member});
        write_role(&mut http, "member", member).await?;
        let response = http.request("GET", "db/creds/member", "").await?.must_be(200)?;
        let user = User::from_response(&response)?;
        let mut session = database.as_user(&user.name, &user.password, "SELECT pg_sleep(60)");
        let mut session = session.spawn()?;
        let sessions = format!("SELECT 'in' FROM pg_stat_activity WHERE usename = '{}'", user.name);
        wait_until("the user is logged in", DB_TIMEOUT, async || {
            let found = database.sql(&sessions)?;
            ensure!(found.contains("in"), "not yet");
            Ok(())
        })
        .await?;
        http.request("POST", REVOKE_PREFIX_PATH, "").await?.must_be(204)?;
        ensure!(database.users()?.is_empty(), "the user still exists");
        let exit = wait_until("the session is terminated", DB_TIMEOUT, async || {
            session.try_wait()?.ok_or_else(|| failure!("still running"))
        });
        ensure!(!exit.await?.success(), "the session completed normally");
        scenario.log("a member of the admin role was dropped");

        // While users exist, the connection's URL can change only with `same_database`.
        // PostgreSQL users are shared by all databases of an instance, so they can still be
        // revoked.
        http.request("GET", "db/creds/app", "").await?.must_be(200)?;
        let address = database.address;
        let mut moved = json!({
            "plugin_name": "postgresql-database-plugin",
            "connection_url": format!("postgresql://{{{{username}}}}:{{{{password}}}}@{address}/template1?sslmode=disable"),
        });
        let rejected = http.request("POST", "db/config/pg", &moved.to_string()).await?;
        rejected.must_be(400)?;
        moved["same_database"] = json!(true);
        moved["username_template"] = json!("U{{random 20}}");
        let written = http.request("POST", "db/config/pg", &moved.to_string()).await?;
        written.must_be(204)?;
        http.request("POST", REVOKE_PREFIX_PATH, "").await?.must_be(204)?;
        wait_for_no_users(&database).await?;

        // PostgreSQL folds an unquoted name to lower case.
        let folded = json!({"creation_statements": CREATION.replace('"', "")});
        write_role(&mut http, "folded", folded).await?;
        let rejected = http.request("GET", "db/creds/folded", "").await?.must_be(400)?;
        scenario.log(format!("{rejected:?}"));
        let left = database.sql("SELECT rolname FROM pg_roles WHERE rolname ILIKE 'u%'")?;
        ensure!(left.is_empty(), "{left}");
        wait_for_no_leases(&mut http).await
    });
}
