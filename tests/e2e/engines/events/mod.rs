//! Tests of `sys/events/subscribe`, which streams change events over a WebSocket, on real nodes
//! (guarantees G33 and G46 in GUARANTEES.md).

mod access;
mod closing;
mod limits;

use futures_util::StreamExt;
use serde_json::Value;
use tenure_client::Secret;
use tenure_client::proto::CreateTokenRequest;
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT};
use tenure_tests::time_limit;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::{Message, client::IntoClientRequest};
use tokio_tungstenite::{WebSocketStream, client_async};

use super::kv_watch::{mount_kv, write};
use crate::http_client::{Http, Stream};
use crate::{TestResult, create_token, seconds};

pub const TARGET: &str = "/v1/sys/events/subscribe/kv*?json=true";
pub const HANDSHAKE: &str = "connection: Upgrade\r\nupgrade: websocket\r\n\
    sec-websocket-version: 13\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n";
/// Allows subscribing to the events below `kv/app`.
pub const POLICY: &str = r#"
path "sys/events/subscribe/kv*" { capabilities = ["read"] }
path "kv/data/app/*" {
  capabilities = ["subscribe"]
  subscribe_event_types = ["kv*"]
}
"#;

/// Mounts `kv` and writes the policy `subscriber`. Returns a token that has it.
pub async fn set_up(cluster: &ServerCluster) -> TestResult<Secret> {
    let root = cluster.client()?;
    mount_kv(&root, "kv", 2).await?;
    root.write_policy("subscriber", POLICY).await?;
    Ok(create_token(&root, token_request(3600)).await?.0)
}

fn token_request(ttl: i64) -> CreateTokenRequest {
    let policies = vec!["subscriber".to_owned()];
    CreateTokenRequest { policies, ttl: seconds(ttl), ..CreateTokenRequest::default() }
}

/// Writes a new version of a secret in `kv`.
pub async fn put(cluster: &ServerCluster, name: &str) -> TestResult {
    let data = serde_json::json!({"data": {"canary-key": "canary-value"}});
    write(&cluster.client()?, &format!("kv/data/{name}"), data).await
}

/// A subscription to `kv*` on one node.
pub struct Socket(WebSocketStream<Box<dyn Stream>>);

impl Socket {
    pub async fn open(cluster: &ServerCluster, node: usize, token: &Secret) -> TestResult<Self> {
        Self::upgrade(Http::connect(cluster, node, "").await?, token).await
    }

    /// Subscribes on an existing connection.
    pub async fn upgrade(http: Http, token: &Secret) -> TestResult<Self> {
        Self::upgrade_at(http, TARGET, token.expose()).await
    }

    /// Like [`Self::upgrade`], with another path and query.
    pub async fn upgrade_at(http: Http, target: &str, token: &str) -> TestResult<Self> {
        let mut request = format!("wss://a{target}").into_client_request()?;
        request.headers_mut().insert("x-vault-token", token.parse()?);
        Ok(Self(client_async(request, http.into_stream()).await?.0))
    }

    async fn next(&mut self) -> TestResult<Message> {
        let reading = async {
            loop {
                match self.0.next().await.ok_or("the socket is closed")?? {
                    Message::Ping(_) => {}
                    message => return TestResult::Ok(message),
                }
            }
        };
        timeout(time_limit(WAIT_TIMEOUT), reading).await.map_err(|_| "the socket is silent")?
    }

    /// Checks that the next message is an event for this secret, without its value, and returns it.
    pub async fn expect_event(&mut self, name: &str) -> TestResult<Value> {
        let message = self.next().await?;
        ensure!(message.is_text(), "expected an event for {name}: {message:?}");
        let text = message.to_text()?;
        let event: Value = serde_json::from_str(text)?;
        let is_expected = event["data"]["event"]["metadata"]["path"] == format!("kv/data/{name}");
        ensure!(is_expected && !text.contains("canary"), "expected {name}: {text}");
        Ok(event)
    }

    /// Checks that the next message closes the socket with this code and start of the reason.
    pub async fn expect_close(mut self, code: u16, reason: &str) -> TestResult {
        match self.next().await? {
            Message::Close(Some(frame))
                if u16::from(frame.code) == code && frame.reason.starts_with(reason) =>
            {
                Ok(())
            }
            other => Err(failure!("expected {code} {reason}: {other:?}")),
        }
    }
}
