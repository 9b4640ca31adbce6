//! Users that are being made, renewed or ended when something breaks off.

use tokio::task::JoinHandle;

use super::*;
use crate::run;

/// The process of the database that makes or changes a user now, and takes some seconds for it.
pub(super) async fn making(database: &Postgres) -> Outcome<String> {
    let asked =
        "SELECT pid FROM pg_stat_activity WHERE usename = 'admin' AND wait_event = 'PgSleep'";
    until("a user is being made", BOUND, async || {
        match database.sql(asked)? {
            pid if pid.is_empty() => Err("nobody makes one".to_owned()),
            pid => Ok(pid),
        }
    })
    .await
}

/// Fails while this process of the database is still making a user.
fn is_made(database: &Postgres, pid: &str) -> Outcome<()> {
    let asked =
        format!("SELECT 1 FROM pg_stat_activity WHERE pid = {pid} AND wait_event = 'PgSleep'");
    ensure(database.sql(&asked)?.is_empty(), || {
        "the user is still being made".into()
    })
}

/// Planted bugs: the credential of a caller who went away is confirmed; one is handed out though its lease ended
/// meanwhile. Caught: a lease was left; the answer was a user.
#[test]
fn who_goes_away_leaves_no_user() {
    run("database::broken_off::who_goes_away", async |scenario| {
        let (cluster, database, mut http) = with_database(scenario, ("1h", "1h")).await?;
        let root = cluster.root();
        // The caller hangs up.
        let mut caller = Http::to(&cluster, 1, root.expose()).await?;
        let pid = tokio::select! {
            answer = caller.ask("GET", "db/creds/slow", "") => return Err(format!("it was too quick: {answer:?}")),
            pid = making(&database) => pid?,
        };
        drop(caller);
        until("the user is made", BOUND, async || is_made(&database, &pid)).await?;
        no_lease_is_left(&mut http).await?;
        no_user_is_left(&database).await?;
        scenario.say("nothing is left of a caller who hung up");

        // Its token ends while the user is being made.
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

/// Planted bug: the end of a lease doesn't queue its credential. Caught: it was listed for ever.
#[test]
fn a_user_that_comes_too_late_never_comes() {
    run(
        "database::broken_off::a_user_that_comes_too_late",
        async |scenario| {
            let (mut cluster, database, _http) = with_database(scenario, ("1h", "1h")).await?;
            let root = cluster.root();
            let mut caller = Http::to(&cluster, 1, root.expose()).await?;
            let asked = tokio::spawn(async move { caller.ask("GET", "db/creds/slow", "").await });
            let pid = making(&database).await?;
            database.signal(&pid, true)?;
            scenario.say("the database stands still in the middle of CREATE ROLE");
            let answer = asked.await.map_err(text)??;
            ensure(answer.status == 503, || format!("{answer:?}"))?;
            // The next active node ends what this one has begun.
            let mut late = fail_over(&mut cluster).await?;
            database.signal(&pid, false)?;
            no_lease_is_left(&mut late).await?;
            ensure(database.users()?.is_empty(), || "it came after all".into())?;
            // All goes on.
            let made = until("users are made again", BOUND, async || {
                let answer = late.ask("GET", "db/creds/app", "").await?;
                answer.must_be(200)
            });
            let user = User::of(&made.await?)?;
            ensure(database.admits(&user.name, &user.password), || {
                "it can't log in".into()
            })?;
            Ok(())
        },
    );
}

/// Begins a call through a standby, and lets the test go on meanwhile.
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

/// Fails if a call that was begun is answered with a success.
async fn is_refused(asked: JoinHandle<Outcome<Answer>>) -> Outcome<()> {
    let answer = asked.await.map_err(text)??;
    ensure(answer.status >= 400, || format!("{answer:?}"))
}

#[test]
fn a_request_that_is_repeated_over_a_failover_leaves_one_user() {
    run(
        "database::broken_off::a_request_that_is",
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
            scenario.say(format!("the first try was answered with {}", first?.status));
            let made = until("a repetition is answered", BOUND, async || {
                ask().await?.must_be(200)
            });
            let user = User::of(&made.await?)?;
            let again = User::of(&ask().await?.must_be(200)?)?;
            ensure(again.lease == user.lease, || "it made another one".into())?;
            // The database has finished the first one, whose password nobody knows.
            until(
                "only the user that was handed out is left",
                BOUND,
                async || {
                    let users = database.users()?;
                    ensure(users == [user.name.as_str()], || format!("{users:?}"))
                },
            )
            .await?;
            ensure(database.admits(&user.name, &user.password), || {
                "it can't log in".into()
            })
        },
    );
}

/// Planted bug: an unmount doesn't wait for its users. Caught: one was still being made.
#[test]
fn an_unmount_takes_the_user_that_is_being_made() {
    run("database::broken_off::an_unmount_takes", async |scenario| {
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
    run("database::broken_off::a_renewal_that", async |scenario| {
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
            "the renewal has kept the user".into()
        })?;

        // The database gives the user an hour after the node that asked for it has died: the lease's end counts.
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
    run("database::broken_off::an_end_that", async |scenario| {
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
            // The database undoes what the dead node has begun.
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
