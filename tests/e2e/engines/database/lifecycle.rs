//! The lifecycle of a database user: creation through any node, renewal and revocation.

use std::time::{Duration, Instant};

use tenure_tests::time_bound;

use super::*;
use crate::support::guides;
use crate::{run, single_node};

/// Fails if removing a lease does not queue its credential for revocation.
#[test]
#[ignore = "system: other programs"]
fn user_exists_as_long_as_its_lease() {
    run(async |scenario| {
        let (mut cluster, database, mut http) =
            with_server::<Postgres>(scenario, ("10m", "1h")).await?;
        let policy = json!({"policy": "path \"db/creds/app\" { capabilities = [\"read\"] }"});
        let (path, policy) = ("sys/policies/acl/orders", policy.to_string());
        http.request("PUT", path, &policy).await?.must_be(204)?;
        let created = http.request("POST", "auth/token/create", r#"{"policies":["orders"]}"#);
        let token = created.await?.must_be(200)?.text("/auth/client_token")?;

        // A service obtains a user through a standby.
        let (standby, active) = (cluster.standby().await?, cluster.wait_active().await?);
        let mut service = Http::connect(&cluster, standby, &token).await?;
        let response = service.request("GET", "db/creds/app", "").await?.must_be(200)?;
        let user = User::from_response(&response)?;
        ensure!(response.json()["lease_duration"] == 600, "{response:?}");
        ensure!(database.can_log_in(&user.name, &user.password), "the user cannot log in");
        ensure!(!database.log().contains(&user.password), "the database log contains the password");
        let mut session = database.as_user(&user.name, &user.password, "SELECT pg_sleep(60)");
        let mut session = session.spawn()?;
        scenario.log("the user exists and has a session");

        // The active node dies; the lease is renewed through another one.
        cluster.node_mut(active)?.kill();
        let next = cluster.wait_active_except(&[active]).await?;
        let other = (0..3).find(|index| ![active, next].contains(index)).unwrap_or(next);
        let mut service = Http::connect(&cluster, other, &token).await?;
        let renewal = json!({"lease_id": user.lease, "increment": 1200}).to_string();
        let renewed = service.request("POST", "sys/leases/renew", &renewal).await?.must_be(200)?;
        ensure!(renewed.json()["lease_duration"] == 1200, "{renewed:?}");

        // Revoking the token immediately revokes the user and terminates its session.
        let root = cluster.root();
        let mut http = Http::connect(&cluster, other, root.expose()).await?;
        let revoke = json!({ "token": token }).to_string();
        http.request("POST", "auth/token/revoke", &revoke).await?.must_be(204)?;
        let revoked = Instant::now();
        wait_until("the database rejects the user", DB_TIMEOUT, async || {
            if database.can_log_in(&user.name, &user.password) {
                Err("the user can still log in")
            } else {
                Ok(())
            }
        })
        .await?;
        let took = revoked.elapsed();
        scenario.log(format!("the database rejects the user after {} ms", took.as_millis()));
        ensure!(took < time_bound(Duration::from_secs(1)), "it took {took:?}");
        let exit = wait_until("the session is terminated", DB_TIMEOUT, async || {
            session.try_wait()?.ok_or_else(|| failure!("still running"))
        });
        ensure!(!exit.await?.success(), "the session completed normally");

        // A user is gone by the time its revocation or unmount returns.
        let response = http.request("GET", "db/creds/app", "").await?.must_be(200)?;
        let revoke = json!({"lease_id": User::from_response(&response)?.lease}).to_string();
        http.request("POST", "sys/leases/revoke", &revoke).await?.must_be(204)?;
        ensure!(database.users()?.is_empty(), "the user still exists");
        for _ in 0..3 {
            http.request("GET", "db/creds/app", "").await?.must_be(200)?;
        }
        http.request("DELETE", "sys/mounts/db", "").await?.must_be(204)?;
        ensure!(database.users()?.is_empty(), "the mount left users");
        http.request("GET", "db/creds/app", "").await?.must_be(404).map(drop)
    });
}

#[test]
#[ignore = "system: other programs"]
fn revoking_an_entity_drops_the_users_of_its_service_and_batch_tokens() {
    run(async |scenario| {
        let (cluster, database, mut http) =
            with_single_server::<Postgres>(scenario, ("10m", "1h")).await?;

        let policy = r#"path "db/creds/app" { capabilities = ["read"] }"#;
        cluster.client()?.write_policy("orders", policy).await?;

        let role = r#"{"allowed_entity_aliases":["*"]}"#;
        http.request("POST", "auth/token/roles/people", role).await?.must_be(204)?;

        let mut issue = async |alias: &str, token_type: &str| -> TestResult<User> {
            let body = json!({"entity_alias": alias, "type": token_type, "policies": ["orders"]});
            let created =
                http.request("POST", "auth/token/create/people", &body.to_string()).await?;
            let token = created.must_be(200)?.text("/auth/client_token")?;

            let mut service = Http::connect(&cluster, 0, &token).await?;
            User::from_response(&service.request("GET", "db/creds/app", "").await?.must_be(200)?)
        };
        issue("ann", "service").await?;
        issue("ann", "batch").await?;
        let bob = issue("bob", "service").await?;

        let users = database.users()?;
        ensure!(users.len() == 3, "expected three users: {users:?}");

        let revocation = r#"{"entity":"ann"}"#;
        http.request("POST", "auth/token/revoke-entity", revocation).await?.must_be(200)?;

        wait_until("only the other entity's user remains", DB_TIMEOUT, async || {
            let users = database.users()?;
            ensure!(users == [bob.name.as_str()], "{users:?}");
            Ok(())
        })
        .await?;
        ensure!(database.can_log_in(&bob.name, &bob.password), "{} cannot log in", bob.name);
        Ok(())
    });
}

#[test]
#[ignore = "system: other programs"]
fn database_outage_does_not_block_other_databases() {
    run(async |scenario| {
        let (_cluster, database, mut http) =
            with_single_server::<Postgres>(scenario, ("1h", "1h")).await?;
        let mut failing = Postgres::start(&scenario.dir().join("away"))?;
        failing.sql(CREATE_ADMIN_SQL)?;
        configure_connection(&mut http, "away", &failing).await?;
        let role = json!({"db_name": "away", "creation_statements": CREATION}).to_string();
        let written = http.request("POST", "db/roles/away", &role).await?;
        written.must_be(204)?;
        let mut leases = Vec::new();
        for number in 0..60 {
            let path = ["db/creds/app", "db/creds/away"][number % 2];
            let response = http.request("GET", path, "").await?.must_be(200)?;
            leases.push(User::from_response(&response)?.lease);
        }
        ensure!(failing.users()?.len() == 30, "the users were not created");
        failing.stop()?;
        // The error reports that some users could not be revoked yet.
        let revoked = http.request("POST", "sys/leases/revoke-prefix/db", "").await?;
        revoked.must_be(400)?;
        for lease in &leases {
            let lease = json!({ "lease_id": lease }).to_string();
            let renewed = http.request("POST", "sys/leases/renew", &lease).await?;
            renewed.must_be(400)?;
        }
        wait_for_no_users(&database).await?;
        scenario.log("one database's users were revoked while the other was down");
        failing.resume()?;
        wait_for_no_users(&failing).await?;
        wait_for_no_leases(&mut http).await
    });
}

#[test]
#[ignore = "system: other programs"]
fn database_guide_works() {
    run(async |scenario| {
        let database = Postgres::start(&scenario.logs())?;
        let url = format!("{}/postgres?sslmode=disable", database.address);
        let page = guides::read("secrets/database.md", &[("db.example.com:5432/postgres", &url)])?;
        database.sql(&guides::sql_blocks(&page))?;
        let cluster = single_node(scenario).await?;
        let printed = guides::run_commands(&cluster, scenario, &page, &[]).await?;
        ensure!(printed.contains("\nv-token-orders-"), "{printed}");
        for user in ["tenure", "report"] {
            ensure!(!database.can_log_in(user, "change-me"), "{user} was not rotated");
        }
        wait_for_no_users(&database).await
    });
}
