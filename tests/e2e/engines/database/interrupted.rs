//! Interruptions while a database user is being created, renewed or revoked.

use tokio::task::JoinHandle;

use super::*;
use crate::TestResult;

/// Waits until a database session is running a slow statement for Tenure, and returns its ID.
pub(super) async fn wait_for_slow_statement(database: &impl TestDatabase) -> TestResult<String> {
    Ok(wait_until("a slow statement is running", DB_TIMEOUT, async || {
        let session = database.slow_sessions()?.pop();
        session.ok_or_else(|| failure!("none is running"))
    })
    .await?)
}

/// Fails while this session is still running its slow statement.
fn ensure_statement_finished(database: &impl TestDatabase, session: &str) -> TestResult {
    ensure!(
        database.slow_sessions()?.iter().all(|id| id != session),
        "the statement is still running"
    );
    Ok(())
}

/// Fails if a credential is recorded as delivered after its caller has disconnected, or is returned
/// although its lease was revoked in the meantime.
pub(super) async fn abandoned_request_leaves_no_user<D: TestDatabase>(
    scenario: &Scenario,
) -> TestResult {
    let (mut cluster, database, mut http) = with_stable_server::<D>(scenario, ("1h", "1h")).await?;
    let root = cluster.root();
    // The caller disconnects.
    let mut caller = Http::connect(&cluster, 1, root.expose()).await?;
    let session = tokio::select! {
        response = caller.request("GET", "db/creds/slow", "") => bail!("the request finished too early: {response:?}"),
        session = wait_for_slow_statement(&database) => session?,
    };
    drop(caller);
    wait_until("the user is created", DB_TIMEOUT, async || {
        ensure_statement_finished(&database, &session)
    })
    .await?;
    wait_for_no_leases(&mut http).await?;
    wait_for_no_users(&database).await?;
    scenario.log("a disconnected caller left nothing behind");

    // The request counts as slow, because its timeline lasts until the database responds.
    let active = cluster.wait_active().await?;
    cluster.node(active)?.wait_for_log(",external:").await?;

    // The caller's token is revoked while the user is being created.
    let created = http.request("POST", "auth/token/create", r#"{"policies":["root"],"ttl":"1h"}"#);
    let token = created.await?.must_be(200)?.text("/auth/client_token")?;
    let mut caller = Http::connect(&cluster, 1, &token).await?;
    let call = tokio::spawn(async move { caller.request("GET", "db/creds/slow", "").await });
    wait_for_slow_statement(&database).await?;
    let revoke = json!({ "token": token }).to_string();
    http.request("POST", "auth/token/revoke", &revoke).await?.must_be(204)?;
    let response = call.await??;
    ensure!(response.status >= 400, "{response:?}");
    wait_for_no_leases(&mut http).await?;
    wait_for_no_users(&database).await
}

/// Fails if removing a lease does not queue its credential for revocation.
pub(super) async fn late_creation_never_takes_effect<D: TestDatabase>(
    scenario: &Scenario,
) -> TestResult {
    let (mut cluster, database, _http) = with_server::<D>(scenario, ("1h", "1h")).await?;
    let root = cluster.root();
    let mut caller = Http::connect(&cluster, 1, root.expose()).await?;
    let call = tokio::spawn(async move { caller.request("GET", "db/creds/slow", "").await });
    let session = wait_for_slow_statement(&database).await?;
    database.set_stalled(&session, true)?;
    scenario.log("the database is stalled while it creates the user");
    let response = call.await??;
    ensure!(response.status == 503, "{response:?}");
    // The next active node cleans up the user that the current one began to create.
    let mut successor = fail_over(&mut cluster).await?;
    database.set_stalled(&session, false)?;
    wait_for_no_leases(&mut successor).await?;
    ensure!(database.users()?.is_empty(), "the user was created after all");
    // New users can still be created.
    let created = wait_until("users are created again", DB_TIMEOUT, async || {
        let response = successor.request("GET", "db/creds/app", "").await?;
        response.must_be(200)
    });
    let user = User::from_response(&created.await?)?;
    ensure!(database.can_log_in(&user.name, &user.password), "the user cannot log in");
    Ok(())
}

/// Starts a call through a standby in the background.
async fn spawn_call(
    cluster: &mut ServerCluster,
    (method, path): (&'static str, &'static str),
    body: serde_json::Value,
) -> TestResult<JoinHandle<TestResult<HttpResponse>>> {
    let standby = cluster.standby().await?;
    let mut caller = Http::connect(cluster, standby, cluster.root().expose()).await?;
    let call = async move { caller.request(method, path, &body.to_string()).await };
    Ok(tokio::spawn(call))
}

/// Checks that a background call fails.
async fn ensure_fails(call: JoinHandle<TestResult<HttpResponse>>) -> TestResult {
    let response = call.await??;
    ensure!(response.status >= 400, "{response:?}");
    Ok(())
}

pub(super) async fn a_request_that_is_repeated_over_a_failover_leaves_one_user<D: TestDatabase>(
    scenario: &Scenario,
) -> TestResult {
    let (mut cluster, database, mut http) = with_server::<D>(scenario, ("1h", "1h")).await?;
    // A retry normally waits for an unfinished attempt with the same request ID. With a use-limited
    // token it fails at once instead, which the test can detect.
    let token = r#"{"policies":["root"],"num_uses":10000}"#;
    let token = http.request("POST", "auth/token/create", token).await?;
    let token = token.must_be(200)?.text("/auth/client_token")?;
    let headers = format!("x-vault-token: {token}\r\nx-tenure-request-id: once\r\n");
    let mut send_request = async || http.send("GET", "/v1/db/creds/slow", &headers, "").await;
    let (first, failover) = tokio::join!(send_request(), async {
        let session = wait_for_slow_statement(&database).await?;
        database.set_stalled(&session, true)?;
        let next = fail_over(&mut cluster).await;
        database.set_stalled(&session, false).and(next)
    });
    failover?;
    scenario.log(format!("the first attempt returned {}", first?.status));
    cluster.wait_writable(DB_TIMEOUT).await?;
    let retry = send_request().await?;
    ensure!(
        !retry.body.contains("still in progress"),
        "the retry waited for the interrupted attempt"
    );
    let created =
        wait_until("a retry succeeds", DB_TIMEOUT, async || send_request().await?.must_be(200));
    let user = User::from_response(&created.await?)?;
    let again = User::from_response(&send_request().await?.must_be(200)?)?;
    ensure!(again.lease == user.lease, "a retry created another user");
    // The database also completed the first attempt, whose password no client received.
    wait_until("only the returned user remains", DB_TIMEOUT, async || {
        let users = database.users()?;
        ensure!(users == [user.name.as_str()], "{users:?}");
        Ok(())
    })
    .await?;
    ensure!(database.can_log_in(&user.name, &user.password), "the user cannot log in");
    Ok(())
}

/// Fails if an unmount does not wait for users that are being created.
pub(super) async fn unmount_revokes_a_user_that_is_being_created<D: TestDatabase>(
    scenario: &Scenario,
) -> TestResult {
    let (mut cluster, database, mut http) = with_stable_server::<D>(scenario, ("1h", "1h")).await?;
    let call = spawn_call(&mut cluster, ("GET", "db/creds/slow"), json!({})).await?;
    let session = wait_for_slow_statement(&database).await?;
    http.request("DELETE", "sys/mounts/db", "").await?.must_be(204)?;
    ensure_statement_finished(&database, &session)?;
    ensure_fails(call).await?;
    ensure!(database.users()?.is_empty(), "the user has outlived its mount");
    Ok(())
}

pub(super) async fn interrupted_renewal_leaves_no_user<D: TestDatabase>(
    scenario: &Scenario,
) -> TestResult {
    let (mut cluster, database, mut http) = with_server::<D>(scenario, ("1h", "1h")).await?;
    let slow = json!({
        "creation_statements": D::CREATION,
        "renew_statements": D::SLOW_RENEWAL,
        "default_ttl": "15s",
        "max_ttl": "2h",
    });
    write_role(&mut http, "renewed", slow).await?;
    let renew = ("POST", "sys/leases/renew");
    let one_hour_renewal = |user: &User| json!({"lease_id": user.lease, "increment": "1h"});

    // The lease is revoked while the database renews its user.
    let user = User::from_response(&http.request("GET", "db/creds/renewed", "").await?)?;
    let call = spawn_call(&mut cluster, renew, one_hour_renewal(&user)).await?;
    wait_for_slow_statement(&database).await?;
    let path = format!("sys/leases/revoke/{}", user.lease);
    http.request("POST", &path, "").await?.must_be(204)?;
    ensure_fails(call).await?;
    ensure!(database.users()?.is_empty(), "the user survived because of the renewal");

    // The database extends the user by an hour after the requesting node has died. The lease's
    // original expiry still applies.
    let user = User::from_response(&http.request("GET", "db/creds/renewed", "").await?)?;
    let call = spawn_call(&mut cluster, renew, one_hour_renewal(&user)).await?;
    let session = wait_for_slow_statement(&database).await?;
    database.set_stalled(&session, true)?;
    let next = fail_over(&mut cluster).await;
    database.set_stalled(&session, false)?;
    ensure_fails(call).await?;
    wait_for_no_leases(&mut next?).await?;
    ensure!(database.users()?.is_empty(), "the user has outlived its lease");
    Ok(())
}

pub(super) async fn interrupted_revocation_is_finished_after_failover<D: TestDatabase>(
    scenario: &Scenario,
) -> TestResult {
    let (mut cluster, database, mut http) = with_server::<D>(scenario, ("1h", "1h")).await?;
    let slow = json!({
        "creation_statements": D::CREATION,
        "revocation_statements": D::SLOW_REVOCATION,
    });
    write_role(&mut http, "ended", slow).await?;
    let user = User::from_response(&http.request("GET", "db/creds/ended", "").await?)?;
    let lease = json!({"lease_id": user.lease});
    let _revocation =
        spawn_call(&mut cluster, ("POST", "sys/leases/revoke"), lease.clone()).await?;
    let session = wait_for_slow_statement(&database).await?;
    database.set_stalled(&session, true)?;
    let while_paused = async {
        let mut http = fail_over(&mut cluster).await?;
        ensure!(!database.can_log_in(&user.name, &user.password), "the user can still log in");
        let response = http.request("POST", "sys/leases/lookup", &lease.to_string()).await?;
        response.must_be(200)?;
        // Make the database abandon the dead node's statements.
        database.terminate(&session)?;
        TestResult::Ok(http)
    };
    let next = while_paused.await;
    database.set_stalled(&session, false)?;
    wait_for_no_leases(&mut next?).await?;
    ensure!(database.users()?.is_empty(), "the user has outlived its lease");
    Ok(())
}
