//! Tests a server whose every response takes longer than the client's first attempt.

use std::time::Duration;

use tenure_client::{AuthMethod, Client, RenewalEvent, Secret, proto};
use tenure_testing::time_limit;
use tokio::time::{sleep, timeout};

use crate::fake::{CREDENTIALS, Fake, ROOT, RunningFake};

const FIRST_ATTEMPT: Duration = Duration::from_millis(100);
const DELAY: Duration = Duration::from_millis(200);

async fn slow_server() -> (RunningFake, Client) {
    let server = Fake::new().serve().await;
    server.fake.state().delay = Some(DELAY);

    let client = crate::builder()
        .address(server.url())
        .token(Secret::new(ROOT))
        .read_attempt(FIRST_ATTEMPT);
    (server, client.build().unwrap())
}

#[tokio::test]
async fn reads_succeed() {
    let (_server, client) = slow_server().await;

    client.lookup_self().await.unwrap();
    client.seal_status().await.unwrap();
}

#[tokio::test]
async fn a_status_check_without_retries_succeeds() {
    let (server, client) = slow_server().await;

    client
        .with_retry_window(Duration::ZERO)
        .seal_status()
        .await
        .unwrap();

    assert_eq!(server.fake.calls().len(), 1);
}

#[tokio::test]
async fn a_write_is_sent_once() {
    let (server, client) = slow_server().await;

    client
        .create_token(proto::CreateTokenRequest::default())
        .await
        .unwrap();

    assert_eq!(server.fake.calls(), ["create_token"]);
}

#[tokio::test]
async fn a_watch_opens() {
    let (server, client) = slow_server().await;
    let progress = proto::WatchResponse {
        revision: 7,
        ..Default::default()
    };
    // An attempt that the client has abandoned can still consume a script.
    server.fake.state().watches = vec![vec![Ok(progress)]; 20].into();

    let message = client.watch(proto::WatchRequest::default()).next().await;

    assert_eq!(message.unwrap().revision, 7);
}

#[tokio::test]
async fn a_renewer_renews_its_token_and_its_leases() {
    let (_server, client) = slow_server().await;
    let auth = client
        .create_token(proto::CreateTokenRequest::default())
        .await
        .unwrap();
    let client = client.with_token(Secret::new(auth.client_token)).unwrap();
    let token_renewer = client.renewer().and_token(Some(Duration::from_secs(3_600)));
    let lease_renewer = client.renewer();
    lease_renewer.add_lease("a/lease", None).unwrap();

    for renewer in [token_renewer, lease_renewer] {
        let renewed =
            async { while !matches!(renewer.next().await.1, RenewalEvent::Renewed { .. }) {} };
        timeout(time_limit(Duration::from_secs(20)), renewed)
            .await
            .unwrap();
    }
}

#[tokio::test]
async fn a_session_opens_its_watch_of_revocations() {
    let (server, client) = slow_server().await;
    let method = AuthMethod::custom(|client| async move {
        let login = client.login("userpass/login/ann", CREDENTIALS.as_bytes());
        Ok(login.await?)
    });

    let _session = client.session(method).await.unwrap();

    let opened = async {
        while server.fake.state().watch_start_revisions.is_empty() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(time_limit(Duration::from_secs(20)), opened)
        .await
        .unwrap();
}
