//! Tests that probes do not keep a client from an older agent's cache.

use std::time::Duration;

use tenure_client::Applied;

use crate::versioned_server::{Behavior, Protocol, VersionedServer};

#[tokio::test]
async fn an_old_agent_gets_calls_while_its_cluster_is_down() {
    let agent = VersionedServer::start(Protocol::Grpc, Behavior::OldAgentInOutage).await;
    let client = crate::builder().address(&agent.url).build().unwrap();

    client.unmount("kv").await.unwrap();
    client.read("database/creds/app", &[]).await.unwrap();

    assert_eq!(agent.state().calls.len(), 2);
}

#[tokio::test]
async fn another_error_does_not_identify_an_agent() {
    let server = VersionedServer::start(Protocol::Grpc, Behavior::HungHealthCheck).await;
    let builder = crate::builder().deadline(Duration::from_secs(1));
    let client = builder.address(&server.url).build().unwrap();

    let error = client.unmount("kv").await.unwrap_err();

    assert_eq!(error.applied(), Applied::No);
    assert!(server.state().calls.is_empty());
}
