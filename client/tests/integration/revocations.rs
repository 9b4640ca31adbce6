//! The outcome of a revocation that is resent.

use std::collections::HashMap;

use tenure_client::{Applied, Client, Code, Error, Secret};
use tonic::Status;
use tonic_types::{ErrorDetails, StatusExt};

use crate::{
    fake::error_status,
    namespace_server::{Behavior, NamespaceServer, Protocol},
};

fn interrupted(applied: &str) -> Status {
    error_status(Code::Unavailable, "ACTIVE_NODE_LOST", Some(applied))
}

fn invalid_token() -> Status {
    error_status(Code::Unauthenticated, "INVALID_TOKEN", Some("no"))
}

fn unknown_lease() -> Status {
    error_status(Code::NotFound, "LEASE_NOT_FOUND", Some("no"))
}

fn marked(code: Code, reason: &str, key: &str) -> Status {
    let metadata = HashMap::from([(key.to_owned(), "true".to_owned())]);
    let details = ErrorDetails::with_error_info(reason, "tenure", metadata);
    Status::with_error_details(code, "", details)
}

fn unknown_among_own() -> Status {
    marked(Code::NotFound, "LEASE_NOT_FOUND", "among_own")
}

/// Makes a call whose first attempts get `failures`. If it fails, returns whether it was applied.
async fn outcome<T>(
    failures: impl IntoIterator<Item = Status>,
    call: impl AsyncFnOnce(&Client) -> Result<T, Error>,
) -> Result<(), Applied> {
    let server = NamespaceServer::start(Protocol::Grpc, Behavior::Confirms).await;
    server.state().failures.extend(failures);

    let client = crate::builder().address(&server.url).build().unwrap();
    call(&client)
        .await
        .map(drop)
        .map_err(|error| error.applied())
}

#[tokio::test]
async fn only_single_revocations_are_resent_after_an_unknown_outcome() {
    let token = Secret::new("token");
    let lost = || [interrupted("maybe")];

    assert_eq!(
        outcome(lost(), async |c| c.revoke_token(&token).await).await,
        Ok(())
    );
    assert_eq!(
        outcome(lost(), async |c| c.revoke_accessor("a").await).await,
        Ok(())
    );
    assert_eq!(
        outcome(lost(), async |c| c.revoke_self().await).await,
        Ok(())
    );
    assert_eq!(
        outcome(lost(), async |c| c.revoke_lease("a").await).await,
        Ok(())
    );

    let unknown = Err(Applied::Maybe);
    assert_eq!(
        outcome(lost(), async |c| c.revoke_orphan(&token).await).await,
        unknown
    );
    assert_eq!(
        outcome(lost(), async |c| c.revoke_prefix("a").await).await,
        unknown
    );
    assert_eq!(
        outcome(lost(), async |c| c.revoke_force("a").await).await,
        unknown
    );
}

#[tokio::test]
async fn an_invalid_token_is_a_success_only_for_its_own_interrupted_revocation() {
    for (applied, expected) in [("maybe", Ok(())), ("no", Err(Applied::No))] {
        let failures = [interrupted(applied), invalid_token()];
        assert_eq!(outcome(failures, Client::revoke_self).await, expected);
    }

    let unusable = marked(Code::Unauthenticated, "INVALID_TOKEN", "may_be_valid");
    let unconfirmed = outcome([interrupted("maybe"), unusable], Client::revoke_self);
    assert_eq!(unconfirmed.await, Err(Applied::Maybe));

    let failures = [interrupted("maybe"), invalid_token()];
    let other = outcome(failures, async |client| client.revoke_accessor("a").await);
    assert_eq!(other.await, Err(Applied::Maybe));
}

#[tokio::test]
async fn a_missing_lease_is_a_success_only_if_no_token_can_hold_it() {
    for (applied, second, expected) in [
        ("maybe", unknown_lease(), Ok(())),
        ("no", unknown_lease(), Err(Applied::No)),
        ("maybe", unknown_among_own(), Err(Applied::Maybe)),
        ("maybe", invalid_token(), Err(Applied::Maybe)),
    ] {
        let failures = [interrupted(applied), second];
        let revocation = outcome(failures, async |client| client.revoke_lease("a").await);
        assert_eq!(revocation.await, expected);
    }
}

#[tokio::test]
async fn a_first_attempt_that_only_spent_a_use_is_no_success() {
    let spent = error_status(Code::NotFound, "LEASE_NOT_FOUND", Some("maybe"));

    let revocation = outcome([spent], async |client| client.revoke_lease("a").await);

    assert_eq!(revocation.await, Err(Applied::Maybe));
}
