//! Interruptions while a database user is being created, renewed or revoked.

use tokio::task::JoinHandle;

use super::*;
use crate::run;

/// Waits until a PostgreSQL backend is running a slow statement for Tenure, and returns its PID.
pub(super) async fn making(database: &Postgres) -> Outcome<String> {
    let asked =
        "SELECT pid FROM pg_stat_activity WHERE usename = 'admin' AND wait_event = 'PgSleep'";
    until("a slow statement is running", BOUND, async || {
        match database.sql(asked)? {
            pid if pid.is_empty() => Err("none is running".to_owned()),
            pid => Ok(pid),
        }
    })
    .await
}

/// Fails while this backend is still running its slow statement.
fn is_made(database: &Postgres, pid: &str) -> Outcome<()> {
    let asked =
        format!("SELECT 1 FROM pg_stat_activity WHERE pid = {pid} AND wait_event = 'PgSleep'");
    ensure(database.sql(&asked)?.is_empty(), || {
        "the statement is still running".into()
    })
}

/// Fails if a credential is confirmed after its caller has disconnected, or is returned although
/// its lease was revoked in the meantime.
#[test]
fn who_goes_away_leaves_no_user() {
    run("database::interrupted::abandoned_request_leaves_no_user", async |scenario| {
        let (cluster, database, mut http) = with_database(scenario, ("1h", "1h")).await?;
        let root = cluster.root();
        // The caller disconnects.
        let mut caller = Http::to(&cluster, 1, root.expose()).await?;
        let pid = tokio::select! {
            answer = caller.ask("GET", "db/creds/slow", "") => return Err(format!("the request finished too early: {answer:?}")),
            pid = making(&database) => pid?,
        };
        drop(caller);
        until("the user is created", BOUND, async || is_made(&database, &pid)).await?;
        no_lease_is_left(&mut http).await?;
        no_user_is_left(&database).await?;
        scenario.say("a disconnected caller left nothing behind");

        // The caller's token is revoked while the user is being created.
        let made = http.ask(
            "POST",
            "auth/token/create",
            r#"{"policies":["root"],"ttl":"1h"}"#,
        );
        let token = made.await?.must_be(200)?.text("/auth/client_token")?;
        let mut caller = Http::to(&cluster, 1, &token).await?;
        let asked = tokio::spawn(async move { caller.ask("GET", "db/creds/slow", "").await });
        making(&database).await?;
        let revoke = json!({ "token": token }).to_string();
        http.ask("POST", "auth/token/revoke", &revoke)
            .await?
            .must_be(204)?;
        let answer = asked.await.map_err(text)??;
        ensure(answer.status >= 400, || format!("{answer:?}"))?;
        no_lease_is_left(&mut http).await?;
        no_user_is_left(&database).await
    });
}

/// Fails if removing a lease does not queue its credential for revocation.
#[test]
fn a_user_that_comes_too_late_never_comes() {
    run(
        "database::interrupted::late_creation_never_takes_effect",
        async |scenario| {
            let (mut cluster, database, _http) = with_database(scenario, ("1h", "1h")).await?;
            let root = cluster.root();
            let mut caller = Http::to(&cluster, 1, root.expose()).await?;
            let asked = tokio::spawn(async move { caller.ask("GET", "db/creds/slow", "").await });
            let pid = making(&database).await?;
            database.signal(&pid, true)?;
            scenario.say("the database is paused during CREATE ROLE");
            let answer = asked.await.map_err(text)??;
            ensure(answer.status == 503, || format!("{answer:?}"))?;
            // The next active node cleans up what this one started.
            let mut late = fail_over(&mut cluster).await?;
            database.signal(&pid, false)?;
            no_lease_is_left(&mut late).await?;
            ensure(database.users()?.is_empty(), || "the user was created after all".into())?;
            // New users can still be created.
            let made = until("users are created again", BOUND, async || {
                let answer = late.ask("GET", "db/creds/app", "").await?;
                answer.must_be(200)
            });
            let user = User::of(&made.await?)?;
            ensure(database.admits(&user.name, &user.password), || {
                "the user cannot log in".into()
            })?;
            Ok(())
        },
    );
}

/// Starts a call through a standby in the background.
async fn begin(
    cluster: &mut ServerCluster,
    (verb, path): (&'static str, &'static str),
    body: serde_json::Value,
) -> Outcome<JoinHandle<Outcome<Answer>>> {
    let standby = cluster.standby().await?;
    let mut caller = Http::to(cluster, standby, cluster.root().expose()).await?;
    let asked = async move { caller.ask(verb, path, &body.to_string()).await };
    Ok(tokio::spawn(asked))
}

/// Checks that a background call fails.
async fn is_refused(asked: JoinHandle<Outcome<Answer>>) -> Outcome<()> {
    let answer = asked.await.map_err(text)??;
    ensure(answer.status >= 400, || format!("{answer:?}"))
}

#[test]
fn a_request_that_is_repeated_over_a_failover_leaves_one_user() {
    run(
        "database::interrupted::a_request_that_is",
        async |scenario| {
            let (mut cluster, database, mut http) = with_database(scenario, ("1h", "1h")).await?;
            let root = cluster.root();
            let headers = format!(
                "x-vault-token: {}\r\nx-tenure-request-id: once\r\n",
                root.expose()
            );
            let mut ask = async || http.send("GET", "/v1/db/creds/slow", &headers, "").await;
            let (first, failover) = tokio::join!(ask(), async {
                let pid = making(&database).await?;
                database.signal(&pid, true)?;
                let next = fail_over(&mut cluster).await;
                database.signal(&pid, false).and(next)
            });
            failover?;
            scenario.say(format!("the first attempt returned {}", first?.status));
            let made = until("a retry succeeds", BOUND, async || {
                ask().await?.must_be(200)
            });
            let user = User::of(&made.await?)?;
            let again = User::of(&ask().await?.must_be(200)?)?;
            ensure(again.lease == user.lease, || "a retry created another user".into())?;
            // The database also completed the first attempt, whose password no client received.
            until(
                "only the returned user remains",
                BOUND,
                async || {
                    let users = database.users()?;
                    ensure(users == [user.name.as_str()], || format!("{users:?}"))
                },
            )
            .await?;
            ensure(database.admits(&user.name, &user.password), || {
                "the user cannot log in".into()
            })
        },
    );
}

/// Fails if an unmount does not wait for users that are being created.
#[test]
fn an_unmount_takes_the_user_that_is_being_made() {
    run("database::interrupted::unmount_revokes_a_user_that_is_being_created", async |scenario| {
        let (mut cluster, database, mut http) = with_database(scenario, ("1h", "1h")).await?;
        let asked = begin(&mut cluster, ("GET", "db/creds/slow"), json!({})).await?;
        let pid = making(&database).await?;
        http.ask("DELETE", "sys/mounts/db", "")
            .await?
            .must_be(204)?;
        is_made(&database, &pid)?;
        is_refused(asked).await?;
        ensure(database.users()?.is_empty(), || {
            "the user has outlived its mount".into()
        })
    });
}

#[test]
fn a_renewal_that_breaks_off_keeps_no_user() {
    run("database::interrupted::interrupted_renewal_leaves_no_user", async |scenario| {
        let (mut cluster, database, mut http) = with_database(scenario, ("1h", "1h")).await?;
        let slow = json!({
            "creation_statements": CREATION,
            "renew_statements": "ALTER ROLE \"{{name}}\" LOGIN VALID UNTIL '{{expiration}}'; SELECT pg_sleep(4)",
            "default_ttl": "15s",
            "max_ttl": "2h",
        });
        role(&mut http, "renewed", slow).await?;
        let renew = ("POST", "sys/leases/renew");
        let hour = |user: &User| json!({"lease_id": user.lease, "increment": "1h"});

        // The lease is revoked while the database renews its user.
        let user = User::of(&http.ask("GET", "db/creds/renewed", "").await?)?;
        let asked = begin(&mut cluster, renew, hour(&user)).await?;
        making(&database).await?;
        let path = format!("sys/leases/revoke/{}", user.lease);
        http.ask("POST", &path, "").await?.must_be(204)?;
        is_refused(asked).await?;
        ensure(database.users()?.is_empty(), || {
            "the user survived because of the renewal".into()
        })?;

        // The database extends the user by an hour after the requesting node has died. The lease's
        // original expiry still applies.
        let user = User::of(&http.ask("GET", "db/creds/renewed", "").await?)?;
        let asked = begin(&mut cluster, renew, hour(&user)).await?;
        let pid = making(&database).await?;
        database.signal(&pid, true)?;
        let next = fail_over(&mut cluster).await;
        database.signal(&pid, false)?;
        is_refused(asked).await?;
        no_lease_is_left(&mut next?).await?;
        ensure(database.users()?.is_empty(), || {
            "the user has outlived its lease".into()
        })
    });
}

#[test]
fn an_end_that_breaks_off_is_finished_by_the_next_node() {
    run("database::interrupted::interrupted_revocation_is_finished_after", async |scenario| {
        let (mut cluster, database, mut http) = with_database(scenario, ("1h", "1h")).await?;
        let slow = json!({
            "creation_statements": CREATION,
            "revocation_statements": "SELECT pg_sleep(4); DROP ROLE \"{{name}}\"",
        });
        role(&mut http, "ended", slow).await?;
        let user = User::of(&http.ask("GET", "db/creds/ended", "").await?)?;
        let lease = json!({"lease_id": user.lease});
        let _asked = begin(&mut cluster, ("POST", "sys/leases/revoke"), lease.clone()).await?;
        let pid = making(&database).await?;
        database.signal(&pid, true)?;
        let meanwhile = async {
            let mut http = fail_over(&mut cluster).await?;
            ensure(!database.admits(&user.name, &user.password), || {
                "it can still log in".into()
            })?;
            let shown = http
                .ask("POST", "sys/leases/lookup", &lease.to_string())
                .await?;
            shown.must_be(200)?;
            // Make the database roll back the dead node's transaction.
            database.sql(&format!("SELECT pg_terminate_backend({pid})"))?;
            Ok::<_, String>(http)
        };
        let next = meanwhile.await;
        database.signal(&pid, false)?;
        no_lease_is_left(&mut next?).await?;
        ensure(database.users()?.is_empty(), || {
            "the user has outlived its lease".into()
        })
    });
}
