//! The contract of a database driver. `contract_tests!` runs it against one type of database.

use std::time::Instant;

use super::{fixture::expect_error, *};

/// Defines the contract's tests for an implementation of [`TestDatabase`].
macro_rules! contract_tests {
    ($database:ty) => {
        contract_tests! {
            $database:
            interrupted::abandoned_request_leaves_no_user,
            interrupted::late_creation_never_takes_effect,
            interrupted::a_request_that_is_repeated_over_a_failover_leaves_one_user,
            interrupted::unmount_revokes_a_user_that_is_being_created,
            interrupted::interrupted_renewal_leaves_no_user,
            interrupted::interrupted_revocation_is_finished_after_failover,
            rotation::no_admin_password_is_lost,
            rotation::static_role_password_rotates_periodically,
            two_users::no_login_fails_across_rotations_and_leader_kills,
            contract::an_existing_user_is_never_taken_over,
            contract::users_are_revoked_after_a_database_outage,
        }
    };
    ($database:ty: $($module:ident::$name:ident,)*) => {$(
        #[test]
        #[ignore = "system: other programs"]
        fn $name() {
            crate::run(crate::engines::database::$module::$name::<$database>);
        }
    )*};
}

pub(super) async fn an_existing_user_is_never_taken_over<D: TestDatabase>(
    scenario: &Scenario,
) -> TestResult {
    let (_cluster, database, mut http) = with_single_server::<D>(scenario, ("1h", "1h")).await?;
    database.prepare_rotations()?;

    // The template passes validation, but gives the role `taken` the name of an existing user.
    let template = r#"{{if eq .RoleName "taken"}}report{{else}}v-{{random 20}}{{end}}"#;
    let fields = json!({"username_template": template}).to_string();
    http.request("POST", "db/config/pg", &fields).await?.must_be(204)?;
    write_role(&mut http, "taken", json!({"creation_statements": D::CREATION})).await?;

    expect_error(http.request("GET", "db/creds/taken", "").await?, "already exists")?;

    wait_for_no_leases(&mut http).await?;
    ensure!(database.can_log_in("report", "first"), "the existing user was changed");
    Ok(())
}

/// Fails if users in an unavailable database are treated as revoked.
pub(super) async fn users_are_revoked_after_a_database_outage<D: TestDatabase>(
    scenario: &Scenario,
) -> TestResult {
    // No lease may expire before the database is down, even on a busy machine.
    let (_cluster, mut database, mut http) =
        with_single_server::<D>(scenario, ("12s", "1h")).await?;
    for _ in 0..10 {
        http.request("GET", "db/creds/app", "").await?.must_be(200)?;
    }
    let response = http.request("GET", "db/creds/app", "").await?.must_be(200)?;
    let lease = json!({"lease_id": User::from_response(&response)?.lease}).to_string();
    let all_expired = Instant::now() + Duration::from_secs(13);
    database.stop()?;
    scenario.log("the database is down");
    // No user can be created, and leases that await revocation stay visible.
    http.request("GET", "db/creds/app", "").await?.must_be(503)?;
    let rejected = http.request("POST", "sys/leases/revoke", &lease).await?.must_be(400)?;
    // The lease is revoked despite the error, and an agent needs to know that.
    ensure!(rejected.head.contains("x-tenure-applied: maybe"), "{}", rejected.head);
    let reply = http.request("POST", "sys/leases/lookup", &lease).await?.must_be(200)?;
    ensure!(reply.json()["data"]["ttl"] == 0, "{reply:?}");
    http.request("POST", "sys/leases/renew", &lease).await?.must_be(400)?;
    wait_until("all leases are still counted and listed", DB_TIMEOUT, async || {
        let counted = http.request("GET", "sys/leases/count?prefix=db", "").await?.must_be(200)?;
        let listed = http.request("LIST", "sys/leases/lookup/db/creds/app", "").await?;
        let keys = listed.json()["data"]["keys"].as_array().map_or(0, Vec::len);
        ensure!(counted.json()["data"]["lease_count"] == 11 && keys == 11, "{counted:?}");
        Ok(())
    })
    .await?;
    tokio::time::sleep_until(all_expired.into()).await;
    database.resume()?;
    scenario.log("the database is back");
    wait_for_no_users(&database).await?;
    wait_for_no_leases(&mut http).await
}
