//! A database user does not wait for the deletion of the many tokens that were revoked with its own.

use tenure_client::proto::{CreateTokenRequest, TokenType};
use tenure_tests::server_cluster::in_parallel;

use super::fixture::Fixture;
use super::*;
use crate::streams::{open_watch, read_events, summaries, watch};
use crate::{create_token, run, token_request};

/// More than nine cleanup steps of the largest size.
const TOKENS: usize = 20_000;

#[test]
#[ignore = "system: heavy load"]
fn a_user_is_revoked_before_a_bulk_cleanup_reaches_its_lease() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        let root = db.cluster.client()?;
        let unaffected = db.issue("app").await?;

        let policy = json!({"policy": r#"path "db/creds/*" { capabilities = ["read"] }"#});
        db.http
            .request("PUT", "sys/policies/acl/service", &policy.to_string())
            .await?
            .must_be(204)?;

        // Cleanup reaches the leases of batch tokens only after all stored tokens.
        let batch = CreateTokenRequest { r#type: TokenType::Batch.into(), ..token_request("app") };
        let (batch, _) = create_token(&root, batch).await?;
        let mut app = Http::connect(&db.cluster, 0, batch.expose()).await?;
        let user =
            User::from_response(&app.request("GET", "db/creds/app", "").await?.must_be(200)?)?;

        in_parallel((0..TOKENS).collect(), 64, |_| {
            let root = root.clone();
            async move { create_token(&root, token_request("other")).await.map(drop) }
        })
        .await?;

        let mut everything = open_watch(watch(&root, "", None)).await?;
        root.revoke_prefix("auth/token/create").await?;

        // Each stored token has one event, and so has the lease.
        let events = summaries(&read_events(&mut everything, TOKENS + 1).await?);
        let position = events.iter().position(|event| event.contains(&user.lease));
        ensure!(position.is_some_and(|at| at < TOKENS), "the lease's event came at {position:?}");

        wait_until("only the revoked user is dropped", DB_TIMEOUT, async || {
            let users = db.database.users()?;
            ensure!(users == [unaffected.name.as_str()], "{users:?}");
            Ok(())
        })
        .await?;
        Ok(())
    });
}
