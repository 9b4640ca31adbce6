//! An agent adds its own token to requests, so a browser must never reach the server through it.

use serde_json::json;
use tenure_tests::ports;
use tenure_tests::server_cluster::{ServerOptions, WAIT_TIMEOUT, wait_until};

use super::auth::{APPROLE, setup_approle};
use super::{Agent, wait_for_new_content};
use crate::engines::events::{HANDSHAKE, TARGET};
use crate::http_client::Http;
use crate::{run, start};

#[test]
#[ignore = "system: elections"]
fn grpc_web_and_websockets_are_not_forwarded() {
    run(async |scenario| {
        let mut options = ServerOptions::new(1)?;
        options.extra_config.push_str("ui = true\n");
        let cluster = start(scenario, options).await?;
        setup_approle(&cluster, scenario.dir(), json!({"token_ttl": "1h"})).await?;
        let address = ports::free_address();
        let proxy = format!(
            "cache {{ use_auto_auth_token = true }}\nlistener \"tcp\" {{ address = \"{address}\" }}\n"
        );
        let agent = Agent::start(scenario, &cluster, "agent", &format!("{APPROLE}{proxy}"))?;
        wait_for_new_content(&scenario.dir().join("token"), "").await?;
        for content_type in ["grpc-web", "grpc-web+proto", "grpc-web-text"] {
            let headers = format!("content-type: application/{content_type}\r\n");
            let connect = async || Http::plain(address, "").await;
            let mut http = wait_until("the agent listens", WAIT_TIMEOUT, connect).await?;
            let revoke =
                http.send("POST", "/tenure.v1.TokenService/RevokeSelf", &headers, "\0\0\0\0\0");
            revoke.await?.must_be(415)?;
        }
        let mut http = Http::plain(address, "").await?;
        // The first origin is the agent's own.
        for origin in ["http://localhost", "https://other.test", "null"] {
            let headers = format!("{HANDSHAKE}origin: {origin}\r\n");
            http.send("GET", "/v1/auth/token/lookup-self", &headers, "").await?.must_be(403)?;
        }

        // A form of another site, and a page whose own name resolves to loopback.
        let form = "origin: https://other.test\r\n";
        http.send("POST", "/v1/auth/token/revoke-self", form, "").await?.must_be(403)?;
        let rebound = b"GET /v1/auth/token/lookup-self HTTP/1.1\r\nhost: other.test\r\n\r\n";
        http.send_raw(rebound, false).await?.must_be(403)?;

        let response = http.send("GET", TARGET, HANDSHAKE, "").await?.must_be(400)?;
        ensure!(response.body.contains("does not relay WebSockets"), "{response:?}");
        http.request("GET", "auth/token/lookup-self", "").await?.must_be(200)?;
        agent.stop()
    });
}
