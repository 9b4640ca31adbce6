//! The lifecycle of a database user: creation through any node, renewal and revocation.

use std::time::{Duration, Instant};

use super::*;
use crate::{recipes, run};

/// Fails if removing a lease does not queue its credential for revocation.
#[test]
fn a_user_lives_as_long_as_its_lease() {
    run("database::lifecycle::user_exists_as_long_as_its_lease", async |scenario| {
        let (mut cluster, database, mut http) = with_database(scenario, ("10m", "1h")).await?;
        let policy = json!({"policy": "path \"db/creds/app\" { capabilities = [\"read\"] }"});
        let (path, policy) = ("sys/policies/acl/orders", policy.to_string());
        http.ask("PUT", path, &policy).await?.must_be(204)?;
        let made = http.ask("POST", "auth/token/create", r#"{"policies":["orders"]}"#);
        let token = made.await?.must_be(200)?.text("/auth/client_token")?;

        // A service obtains a user through a standby.
        let (standby, active) = (cluster.standby().await?, cluster.wait_active().await?);
        let mut service = Http::to(&cluster, standby, &token).await?;
        let answer = service.ask("GET", "db/creds/app", "").await?.must_be(200)?;
        let user = User::of(&answer)?;
        ensure(answer.json()["lease_duration"] == 600, || {
            format!("{answer:?}")
        })?;
        ensure(database.admits(&user.name, &user.password), || {
            "it can't log in".into()
        })?;
        ensure(!database.log().contains(&user.password), || {
            "the database log contains the password".into()
        })?;
        let mut session = database.as_user(&user.name, &user.password, "SELECT pg_sleep(60)");
        let mut session = session.spawn().map_err(text)?;
        scenario.say("the user exists and has a session");

        // The active node dies; the lease is renewed through another one.
        cluster.node_mut(active)?.kill();
        let next = cluster.wait_active_but(&[active]).await?;
        let other = (0..3)
            .find(|index| ![active, next].contains(index))
            .unwrap_or(next);
        let mut service = Http::to(&cluster, other, &token).await?;
        let renewal = json!({"lease_id": user.lease, "increment": 1200}).to_string();
        let renewed = service
            .ask("POST", "sys/leases/renew", &renewal)
            .await?
            .must_be(200)?;
        ensure(renewed.json()["lease_duration"] == 1200, || {
            format!("{renewed:?}")
        })?;

        // Revoking the token immediately revokes the user and terminates its session.
        let root = cluster.root();
        let mut http = Http::to(&cluster, other, root.expose()).await?;
        let revoke = json!({ "token": token }).to_string();
        http.ask("POST", "auth/token/revoke", &revoke)
            .await?
            .must_be(204)?;
        let revoked = Instant::now();
        until(
            "the database rejects the user",
            BOUND,
            async || match database.admits(&user.name, &user.password) {
                true => Err("it can log in"),
                false => Ok(()),
            },
        )
        .await?;
        let took = revoked.elapsed();
        scenario.say(format!(
            "the database rejects the user after {} ms",
            took.as_millis()
        ));
        ensure(took < Duration::from_secs(1), || {
            format!("it took {took:?}")
        })?;
        let ended = until("the session is terminated", BOUND, async || {
            session
                .try_wait()
                .map_err(text)?
                .ok_or_else(|| "still running".to_owned())
        });
        ensure(!ended.await?.success(), || "the session completed normally".into())?;

        // A user is gone by the time its revocation or unmount returns.
        let answer = http.ask("GET", "db/creds/app", "").await?.must_be(200)?;
        let revoke = json!({"lease_id": User::of(&answer)?.lease}).to_string();
        http.ask("POST", "sys/leases/revoke", &revoke)
            .await?
            .must_be(204)?;
        ensure(database.users()?.is_empty(), || "it is still there".into())?;
        for _ in 0..3 {
            http.ask("GET", "db/creds/app", "").await?.must_be(200)?;
        }
        http.ask("DELETE", "sys/mounts/db", "")
            .await?
            .must_be(204)?;
        ensure(database.users()?.is_empty(), || {
            "the mount left users".into()
        })?;
        http.ask("GET", "db/creds/app", "")
            .await?
            .must_be(404)
            .map(drop)
    });
}

/// Fails if users in an unavailable database are treated as revoked.
#[test]
fn a_database_that_was_away_keeps_no_user() {
    run(
        "database::lifecycle::users_are_revoked_after_a_database_outage",
        async |scenario| {
            let (_cluster, mut database, mut http) = with_database(scenario, ("4s", "1h")).await?;
            for _ in 0..20 {
                http.ask("GET", "db/creds/app", "").await?.must_be(200)?;
            }
            let answer = http.ask("GET", "db/creds/app", "").await?.must_be(200)?;
            let lease = json!({"lease_id": User::of(&answer)?.lease}).to_string();
            database.stop()?;
            scenario.say("the database is down");
            // No user can be created, and leases that await revocation stay visible.
            http.ask("GET", "db/creds/app", "").await?.must_be(503)?;
            let refused = http
                .ask("POST", "sys/leases/revoke", &lease)
                .await?
                .must_be(400)?;
            // The lease is revoked despite the error, and an agent needs to know that.
            ensure(refused.head.contains("x-tenure-applied: maybe"), || {
                refused.head
            })?;
            let shown = http
                .ask("POST", "sys/leases/lookup", &lease)
                .await?
                .must_be(200)?;
            ensure(shown.json()["data"]["ttl"] == 0, || format!("{shown:?}"))?;
            http.ask("POST", "sys/leases/renew", &lease)
                .await?
                .must_be(400)?;
            until("all leases are still counted and listed", BOUND, async || {
                let counted = http
                    .ask("GET", "sys/leases/count?prefix=db", "")
                    .await?
                    .must_be(200)?;
                let listed = http
                    .ask("LIST", "sys/leases/lookup/db/creds/app", "")
                    .await?;
                let keys = listed.json()["data"]["keys"].as_array().map_or(0, Vec::len);
                ensure(
                    counted.json()["data"]["lease_count"] == 21 && keys == 21,
                    || format!("{counted:?}"),
                )
            })
            .await?;
            tokio::time::sleep(Duration::from_secs(5)).await;
            database.resume()?;
            scenario.say("the database is back");
            no_user_is_left(&database).await?;
            no_lease_is_left(&mut http).await
        },
    );
}

#[test]
fn a_database_that_is_away_holds_up_no_other_one() {
    run(
        "database::lifecycle::database_outage_does_not_block_other_databases",
        async |scenario| {
            let (_cluster, database, mut http) = with_database(scenario, ("1h", "1h")).await?;
            let mut away = Postgres::start(&scenario.dir().join("away"))?;
            away.sql(ADMIN)?;
            connect(&mut http, "away", &away).await?;
            let role = json!({"db_name": "away", "creation_statements": CREATION}).to_string();
            let written = http.ask("POST", "db/roles/away", &role).await?;
            written.must_be(204)?;
            let mut leases = Vec::new();
            for number in 0..60 {
                let path = ["db/creds/app", "db/creds/away"][number % 2];
                let answer = http.ask("GET", path, "").await?.must_be(200)?;
                leases.push(User::of(&answer)?.lease);
            }
            ensure(away.users()?.len() == 30, || "the users were not created".into())?;
            away.stop()?;
            // The error reports that some users could not be revoked yet.
            let revoked = http.ask("POST", "sys/leases/revoke-prefix/db", "").await?;
            revoked.must_be(400)?;
            for lease in &leases {
                let lease = json!({ "lease_id": lease }).to_string();
                let renewed = http.ask("POST", "sys/leases/renew", &lease).await?;
                renewed.must_be(400)?;
            }
            no_user_is_left(&database).await?;
            scenario.say("one database's users were revoked while the other was down");
            away.resume()?;
            no_user_is_left(&away).await?;
            no_lease_is_left(&mut http).await
        },
    );
}

const RECIPE: &str = include_str!("../../../docs/database.md");

#[test]
fn the_recipe_for_databases_works() {
    run(
        "database::lifecycle::database_guide_works",
        async |scenario| {
            let database = Postgres::start(&scenario.logs())?;
            let statements = RECIPE
                .split("```sql\n")
                .nth(1)
                .and_then(|rest| rest.split("```").next());
            database.sql(statements.ok_or("no statements for the database")?)?;
            let cluster = three(scenario).await?;
            let place = format!("{}/postgres?sslmode=disable", database.address);
            let page = tenure_tests::redirect(RECIPE, &[("db.example.com:5432/postgres", &place)])?;
            let known = recipes::follow(&cluster, &page).await?;
            let name = known.get("username").ok_or("no user")?;
            ensure(name.starts_with("v-token-orders-"), || name.clone())?;
            no_user_is_left(&database).await
        },
    );
}
