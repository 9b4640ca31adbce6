//! Rotation of root and static role passwords. Tenure always knows the valid password, whatever is
//! interrupted.

use super::{
    fixture::{Fixture, expect_error},
    interrupted::wait_for_slow_statement,
    *,
};
use crate::engines::kv_watch::{open, read_events, write};
use crate::operations::monitoring::{metric, wait_for_metric};
use crate::support::guides;
use crate::{TestResult, run, single_node};

const ROTATE_ROOT_PATH: &str = "db/rotate-root/pg";
const ROLE: &str = "db/static-roles/report";
const FAILURES: &str = "tenure_password_rotation_failures_total";

/// Repeats a call until it returns `status`.
async fn wait_for_status(http: &mut Http, (method, path): (&str, &str), status: u16) -> TestResult {
    let label = format!("{method} {path}: {status}");
    wait_until(&label, DB_TIMEOUT, async || {
        let response = http.request(method, path, "").await?;
        response.must_be(status).map(drop)
    })
    .await?;
    Ok(())
}

/// After an interrupted rotation, Tenure must try both the old and the new password.
pub(super) async fn no_admin_password_is_lost<D: TestDatabase>(scenario: &Scenario) -> TestResult {
    let (mut cluster, database, mut http) = with_server::<D>(scenario, ("1h", "1h")).await?;
    http.request("POST", ROTATE_ROOT_PATH, "").await?.must_be(204)?;
    ensure!(!database.can_log_in("admin", "admin-pw"), "the old password still works");
    http.request("GET", "db/creds/app", "").await?.must_be(200)?;
    database.prepare_rotations()?;
    let slow = json!({"root_rotation_statements": [D::SLOW_ROTATION]});
    let written = http.request("POST", "db/config/pg", &slow.to_string()).await?;
    written.must_be(204)?;

    // The database stalls during the rotation, and resumes after the deadline.
    let root = cluster.root();
    let standby = cluster.standby().await?;
    let mut caller = Http::connect(&cluster, standby, root.expose()).await?;
    let call = tokio::spawn(async move { caller.request("POST", ROTATE_ROOT_PATH, "").await });
    let session = wait_for_slow_statement(&database).await?;
    database.set_stalled(&session, true)?;
    let response = call.await??;
    database.set_stalled(&session, false)?;
    ensure!(response.status == 503, "{response:?}");
    wait_for_status(&mut http, ("GET", "db/creds/app"), 200).await?;
    scenario.log("the old password is used after the database stalled");
    wait_for_status(&mut http, ("POST", ROTATE_ROOT_PATH), 204).await?;

    // The active node dies during the rotation, and the database completes it.
    let active = cluster.wait_active().await?;
    let mut caller = Http::connect(&cluster, active, root.expose()).await?;
    let call = tokio::spawn(async move { caller.request("POST", ROTATE_ROOT_PATH, "").await });
    wait_for_slow_statement(&database).await?;
    cluster.node_mut(active)?.kill();
    let response = call.await?;
    ensure!(response.is_err(), "{response:?}");
    let next = cluster.wait_active_except(&[active]).await?;
    wait_until("the database has finished the rotation", DB_TIMEOUT, async || {
        ensure!(database.slow_sessions()?.is_empty(), "not yet");
        Ok(())
    })
    .await?;
    let mut http = Http::connect(&cluster, next, root.expose()).await?;
    wait_for_status(&mut http, ("GET", "db/creds/app"), 200).await?;
    scenario.log("the new password is used after the active node died");
    wait_for_status(&mut http, ("POST", ROTATE_ROOT_PATH), 204).await?;
    let created = http.request("GET", "db/creds/app", "").await?;
    created.must_be(200).map(drop)
}

/// Fails if a retried rotation sends the same password again, which a database with a password history
/// rejects.
pub(super) async fn static_role_password_rotates_periodically<D: TestDatabase>(
    scenario: &Scenario,
) -> TestResult {
    let (mut cluster, database, mut http) = with_server::<D>(scenario, ("1h", "1h")).await?;
    let plain = database.prepare_rotations()?;
    let written = http.request("POST", "db/config/pg", &plain.to_string()).await?;
    written.must_be(204)?;
    let role = |user: &str, statements: &[&str]| {
        json!({
            "db_name": "pg",
            "username": user,
            "rotation_period": "8s",
            "rotation_statements": statements,
        })
        .to_string()
    };
    // A static role requires an existing user.
    let unknown_user = role("nobody-knows", &[]);
    let rejected = http.request("POST", "db/static-roles/none", &unknown_user).await?;
    rejected.must_be(400)?;
    http.request("GET", "db/static-roles/none", "").await?.must_be(404)?;
    let written = http
        .request("POST", "db/static-roles/report", &role("report", &[D::SLOW_ROTATION]))
        .await?;
    written.must_be(204)?;
    ensure!(!database.can_log_in("report", "first"), "the first password still works");
    let initial_password = http.request("GET", "db/static-creds/report", "").await?;
    let initial_password = initial_password.must_be(200)?.text("/data/password")?;
    ensure!(database.can_log_in("report", &initial_password), "the returned password is rejected");

    // The active node dies during the next scheduled rotation.
    wait_for_slow_statement(&database).await?;
    let mut http = fail_over(&mut cluster).await?;
    scenario.log("the active node died while a password was changed");
    let pending_password =
        wait_until("the database has finished the rotation", DB_TIMEOUT, async || {
            match database.last_rotated_password()? {
                password if password != initial_password => Ok(password),
                _ => Err(failure!("not yet")),
            }
        })
        .await?;
    // The next active node completes the rotation with another password, and then continues
    // the schedule.
    let response = wait_until("the password is known", DB_TIMEOUT, async || {
        let response = http.request("GET", "db/static-creds/report", "").await?;
        let response = response.must_be(200)?.text("/data/password")?;
        ensure!(database.can_log_in("report", &response), "the returned password is rejected");
        TestResult::Ok(response)
    })
    .await?;
    ensure!(response != pending_password, "the same password was set again");
    let completed_password = response;
    wait_until("the password is rotated again", DB_TIMEOUT, async || {
        let response = http.request("GET", "db/static-creds/report", "").await?;
        let response = response.must_be(200)?.text("/data/password")?;
        ensure!(response != completed_password, "not yet");
        Ok(())
    })
    .await?;
    wait_for_status(&mut http, ("POST", "db/rotate-role/report"), 204).await?;
    let response = http.request("GET", "db/static-creds/report", "").await?;
    let response = response.must_be(200)?;
    ensure!(response.json()["data"]["rotation_period"] == 8, "{response:?}");
    let password = response.text("/data/password")?;
    ensure!(database.can_log_in("report", &password), "the manually rotated password is rejected");
    Ok(())
}

/// Returns the fields of a role that adopts the password `first`, and rotates only on request.
fn adoption() -> serde_json::Value {
    json!({
        "db_name": "pg",
        "username": "report",
        "skip_import_rotation": true,
        "password": "first",
        "disable_automated_rotation": true,
    })
}

/// Waits until the role's stored error contains `expected`.
async fn wait_for_error(http: &mut Http, expected: &str) -> TestResult {
    wait_until(expected, DB_TIMEOUT, async || {
        let role = http.request("GET", ROLE, "").await?.must_be(200)?;
        let error = role.text("/data/last_rotation_error")?;
        ensure!(error.contains(expected), "{error}");
        Ok(())
    })
    .await?;

    Ok(())
}

#[test]
#[ignore = "system: other programs"]
fn each_cause_of_a_failed_rotation_is_counted_and_stored() {
    run(async |scenario| {
        let mut fixture = Fixture::start(scenario).await?;
        let (root, node) = (fixture.cluster.client()?, fixture.cluster.node(0)?);
        let (database, http) = (&mut fixture.database, &mut fixture.http);
        database.prepare_rotations()?;
        write(&root, "db/config/pg", json!({"password_authentication": "password"})).await?;
        write(&root, ROLE, adoption()).await?;

        // PostgreSQL quotes the value that it rejects.
        write(&root, ROLE, json!({"rotation_statements": "SELECT '{{password}}'::int"})).await?;
        let rejected = http.request("POST", "db/rotate-role/report", "").await?;
        expect_error(rejected, "integer: ***; the password is unchanged")?;
        wait_for_error(http, "integer: ***").await?;
        wait_for_metric(node, FAILURES, Some(1)).await?;

        // The next two causes keep an automatic rotation from starting.
        write(&root, "db/config/pg", json!({"allowed_roles": "app"})).await?;
        let automatic = json!({
            "rotation_statements": [],
            "rotation_period": 5,
            "disable_automated_rotation": false,
        });
        write(&root, ROLE, automatic).await?;
        wait_for_error(http, "allowed_roles").await?;

        database.stop()?;
        wait_for_error(http, "failed to reach").await?;
        ensure!(metric(node, FAILURES).await? >= Some(3), "a failure was not counted");

        database.resume()?;
        let repaired = json!({"allowed_roles": "*", "verify_connection": false});
        write(&root, "db/config/pg", repaired).await?;
        wait_until("a rotation clears the error", DB_TIMEOUT, async || {
            let role = http.request("GET", ROLE, "").await?.must_be(200)?;
            ensure!(!role.body.contains("last_rotation_error"), "{role:?}");
            Ok(())
        })
        .await?;

        ensure!(!database.can_log_in("report", "first"), "the adopted password still works");
        Ok(())
    });
}

#[test]
#[ignore = "system: other programs"]
fn an_adopted_password_is_pushed_and_has_a_ttl_only_if_a_rotation_is_planned() {
    run(async |scenario| {
        let fixture = Fixture::start(scenario).await?;
        let root = fixture.cluster.client()?;
        let (mut watch, _) = open(&root, "db", "").await?;

        for (fields, expected) in [(adoption(), "first"), (json!({"password": "other"}), "other")] {
            write(&root, ROLE, fields).await?;

            let events = read_events(&mut watch, 1).await?;
            let data: serde_json::Value = serde_json::from_slice(events[0].data())?;
            ensure!(data["password"] == expected, "{data}");
        }

        let manual = root.get_static_credential("db", "report").await?;
        ensure!(manual.ttl.is_none(), "{:?}", manual.ttl);
        ensure!(manual.rotation_period.is_none(), "{:?}", manual.rotation_period);

        let schedule = json!({
            "rotation_schedule": "0 0 29 2 *",
            "rotation_window": "2h",
            "disable_automated_rotation": false,
        });
        write(&root, ROLE, schedule).await?;

        let scheduled = root.get_static_credential("db", "report").await?;
        ensure!(scheduled.ttl.is_some(), "a scheduled role has no TTL");
        ensure!(scheduled.rotation_schedule == "0 0 29 2 *", "{}", scheduled.rotation_schedule);

        let window = scheduled.rotation_window.map(|window| window.seconds);
        ensure!(window == Some(7_200), "{window:?}");
        Ok(())
    });
}

/// Repeating the rotation would invalidate the credential that was served until a moment ago.
#[test]
#[ignore = "system: other programs"]
fn a_retry_does_not_repeat_a_rotation_that_was_resumed() {
    run(async |scenario| {
        let (mut cluster, database, mut http) =
            with_single_server::<Postgres>(scenario, ("1h", "1h")).await?;
        database.prepare_rotations()?;

        let mut role = adoption();
        role["alternate_username"] = json!("report_b");
        role["rotation_statements"] = json!(Postgres::SLOW_ROTATION);
        http.write(ROLE, role).await?.must_be(204)?;

        let token = cluster.root().expose().to_owned();
        let headers = format!("x-vault-token: {token}\r\nx-tenure-request-id: once\r\n");
        let path = "/v1/db/rotate-role/report";
        let (first, killed) = tokio::join!(http.send("POST", path, &headers, ""), async {
            wait_for_slow_statement(&database).await?;
            cluster.node_mut(0)?.kill();
            TestResult::Ok(())
        });
        killed?;
        precondition!(first.is_err(), "the rotation finished before the kill: {first:?}");

        cluster.restart(0).await?;
        cluster.unseal(0).await?;
        let mut http = Http::connect(&cluster, 0, &token).await?;
        wait_until("the rotation is resumed", DB_TIMEOUT, async || {
            let role = http.read(ROLE).await?;
            ensure!(role.text("/data/current_username")? == "report_b", "{role:?}");
            Ok(())
        })
        .await?;

        http.send("POST", path, &headers, "").await?.must_be(200)?;

        ensure!(database.can_log_in("report", "first"), "the retry rotated again");
        Ok(())
    });
}

#[test]
#[ignore = "system: other programs"]
fn runbooks_repair_a_tenants_rotations_and_a_leak() {
    run(async |scenario| {
        let database = Postgres::launch(scenario)?;
        let cluster = single_node(scenario).await?;

        let drill = include_str!("../../../docs/drills/password-rotation.md");
        let address = database.address.to_string();
        guides::run_commands(&cluster, scenario, drill, &[("DATABASE", &address)]).await?;
        Ok(())
    });
}
