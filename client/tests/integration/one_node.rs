//! A request to seal a node that is already sealed is sent once, however it is made. Calls that change
//! nothing fail over.

use tenure_client::{Client, Code, proto};

use crate::{
    fake::error_status,
    namespace_server::{Behavior, NamespaceServer, Protocol},
    relay::{call, relay},
};

async fn assert_sent_once(seal: impl AsyncFnOnce(&Client)) {
    let sealed = NamespaceServer::start(Protocol::Grpc, Behavior::Confirms).await;
    let other = NamespaceServer::start(Protocol::Grpc, Behavior::Confirms).await;
    let error = error_status(Code::Unavailable, "SEALED", Some("no"));
    sealed.state().failures.push_back(error);

    let client = crate::builder()
        .addresses([&sealed.url, &other.url])
        .build()
        .unwrap();
    seal(&client).await;

    assert_eq!(sealed.state().calls.len(), 1);
    assert_eq!(other.state().calls.len(), 0);
}

fn generic() -> proto::WriteRequest {
    proto::WriteRequest {
        path: "sys/seal".to_owned(),
        ..Default::default()
    }
}

#[tokio::test]
async fn a_client_seals_no_second_node() {
    assert_sent_once(async |client| drop(client.seal().await.unwrap_err())).await;
    assert_sent_once(async |client| drop(client.write(generic()).await.unwrap_err())).await;
}

#[tokio::test]
async fn a_relay_seals_no_second_node() {
    for request in [call(&proto::SealRequest {}), call(&generic())] {
        assert_sent_once(async |client| drop(relay(client, &request, false).await)).await;
    }
}

#[tokio::test]
async fn status_reads_and_audit_hashes_fail_over() {
    let sealed = NamespaceServer::start(Protocol::Grpc, Behavior::Confirms).await;
    let other = NamespaceServer::start(Protocol::Grpc, Behavior::Confirms).await;
    let client = || {
        let error = error_status(Code::Unavailable, "SEALED", Some("no"));
        sealed.state().failures.push_back(error);

        let builder = crate::builder().addresses([&sealed.url, &other.url]);
        builder.build().unwrap()
    };

    for path in ["sys/health", "sys/seal-status", "sys/init"] {
        client().read(path, b"").await.unwrap();
    }

    let hash = proto::WriteRequest {
        path: "sys/audit-hash/file".to_owned(),
        ..Default::default()
    };
    client().write(hash).await.unwrap();
    client().hash_audit_input("file", "value").await.unwrap();

    assert_eq!(other.state().calls.len(), 5);
}
