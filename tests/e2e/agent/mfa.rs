//! Logins that need a second factor, by the agent and through its caching proxy.

use std::net::SocketAddr;

use serde_json::{Value, json};
use tenure_client::{Client, Secret};
use tenure_tests::server_cluster::ServerCluster;
use tenure_tests::{Scenario, ports};

use super::auth::{APPROLE, setup_approle};
use super::cache::expect_cache;
use super::{Agent, wait_for_new_content};
use crate::http_client::{Http, HttpResponse};
use crate::{TestResult, run, single_node};

const ENFORCEMENT: &str = "identity/mfa/login-enforcement/staff";
const LOGIN: &str = "auth/userpass/login/ann";
const PASSWORD: &str = r#"{"password":"right"}"#;
const PROXY: &str = r#"
cache { use_auto_auth_token = true }
listener "tcp" { address = "ADDRESS" }
"#;

/// A caching agent, and the user `ann`, who needs a code of the method `phone`.
struct Fixture {
    agent: Agent,
    address: SocketAddr,
    secret: String,
    _cluster: ServerCluster,
}

impl Fixture {
    async fn start(scenario: &Scenario) -> TestResult<Self> {
        let cluster = single_node(scenario).await?;
        let mut root = setup_approle(&cluster, scenario.dir(), json!({"token_ttl": "1h"})).await?;

        post(&mut root, "sys/auth/userpass", json!({"type": "userpass"})).await?;
        root.request("POST", "auth/userpass/users/ann", PASSWORD).await?.must_be(204)?;
        let entity = root.request("POST", LOGIN, PASSWORD).await?.text("/auth/entity_id")?;
        enforce(&mut root, "userpass").await?;

        let enrollment = json!({"method_id": "phone", "entity_id": entity});
        let generated = post(&mut root, "identity/mfa/method/totp/admin-generate", enrollment);
        let url = generated.await?.text("/data/url")?;
        let secret = url.split(['?', '&']).find_map(|pair| pair.strip_prefix("secret="));
        let secret = secret.ok_or("the URL has no secret")?.to_owned();

        let address = ports::free_address();
        let proxy = PROXY.replace("ADDRESS", &address.to_string());
        let agent = Agent::start(scenario, &cluster, "agent", &format!("{APPROLE}{proxy}"))?;
        wait_for_new_content(&scenario.dir().join("token"), "").await?;

        Ok(Self { agent, address, secret, _cluster: cluster })
    }

    /// Returns the codes of the current and the next time step.
    fn codes(&self) -> TestResult<[String; 2]> {
        let mut oathtool = tenure_tests::command("oathtool");
        let output =
            oathtool.args(["--totp", "-s1h", "--window=1", "-b"]).arg(&self.secret).output()?;

        let printed = String::from_utf8_lossy(&output.stdout);
        let (current, next) = printed.trim().split_once('\n').ok_or("oathtool failed")?;
        Ok([current.to_owned(), next.to_owned()])
    }

    fn stop(self, request_id: &str) -> TestResult {
        let log = self.agent.log()?;
        ensure!(!log.contains(request_id) && !log.contains("phone:"), "{log}");
        self.agent.stop()
    }
}

async fn post(http: &mut Http, path: &str, data: Value) -> TestResult<HttpResponse> {
    let response = http.request("POST", path, &data.to_string()).await?;
    ensure!(response.status < 300, "{response:?}");
    Ok(response)
}

async fn enforce(root: &mut Http, auth_type: &str) -> TestResult {
    let method = json!({"issuer": "Example", "method_name": "phone", "period": "1h"});
    let id = post(root, "identity/mfa/method/totp", method).await?.text("/data/method_id")?;

    let enforcement = json!({"mfa_method_ids": [id], "auth_method_types": [auth_type]});
    post(root, ENFORCEMENT, enforcement).await.map(drop)
}

#[test]
#[ignore = "system: other programs"]
fn auto_auth_reports_a_requirement_and_recovers() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let mut root = setup_approle(&cluster, scenario.dir(), json!({"token_ttl": "1h"})).await?;
        enforce(&mut root, "approle").await?;

        let agent = Agent::start(scenario, &cluster, "agent", APPROLE)?;
        agent.wait_for_log("login enforcements do not cover: staff", 2).await?;
        let sink = scenario.dir().join("token");
        ensure!(!sink.exists(), "the sink was written");

        root.request("DELETE", ENFORCEMENT, "").await?.must_be(204)?;
        wait_for_new_content(&sink, "").await?;
        agent.stop()
    });
}

#[test]
#[ignore = "system: other programs"]
fn http_logins_always_reach_the_server() {
    run(async |scenario| {
        let fixture = Fixture::start(scenario).await?;
        let mut http = Http::plain(fixture.address, "").await?;
        let [first, second] = fixture.codes()?;

        let target = format!("/v1/{LOGIN}");
        let header = format!("X-Vault-MFA: phone:{first}\r\n");
        let login = expect_cache("miss", http.send("POST", &target, &header, PASSWORD).await?)?;
        ensure!(login["auth"]["renewable"] == true, "{login}");
        http.send("POST", &target, &header, PASSWORD).await?.must_be(403)?;

        let pending = http.request("POST", LOGIN, PASSWORD).await?;
        let id = pending.text("/auth/mfa_requirement/mfa_request_id")?;
        let body = json!({"mfa_request_id": id, "mfa_payload": {"phone": [second]}}).to_string();
        let login = expect_cache("miss", http.request("POST", "sys/mfa/validate", &body).await?)?;
        ensure!(login["auth"]["renewable"] == true, "{login}");
        let replayed = http.request("POST", "sys/mfa/validate", &body).await?;
        ensure!(replayed.status >= 400, "{replayed:?}");

        let again = expect_cache("miss", http.request("POST", LOGIN, PASSWORD).await?)?;
        ensure!(again["auth"]["client_token"] == "", "{again}");
        fixture.stop(&id)
    });
}

#[test]
#[ignore = "system: other programs"]
fn grpc_logins_always_reach_the_server() {
    run(async |scenario| {
        let fixture = Fixture::start(scenario).await?;
        let client = Client::builder().address(format!("http://{}", fixture.address)).build()?;
        let log_in =
            async |client: &Client| client.login("userpass/login/ann", PASSWORD.as_bytes()).await;
        let [first, second] = fixture.codes()?.map(Secret::new);

        let with_code = client.with_mfa_code("phone", &first)?;
        log_in(&with_code).await?;
        let replayed = log_in(&with_code).await.err().ok_or("the code worked twice")?;
        ensure!(replayed.reason() == Some("MFA_DENIED"), "{replayed}");

        let pending = log_in(&client).await.err().ok_or("the password was enough")?;
        let id = &pending.mfa_requirement().ok_or("no requirement")?.request_id;
        let codes = [("phone", second)];
        let token = client.validate_mfa(id, &codes).await?.client.lookup_self().await?;
        ensure!(token.path == LOGIN, "{token:?}");
        let replayed = client.validate_mfa(id, &codes).await.err().ok_or("the ID worked twice")?;
        ensure!(replayed.reason() == Some("INVALID_MFA_REQUEST"), "{replayed}");

        let again = log_in(&client).await.err().ok_or("the password was enough")?;
        let next_id = &again.mfa_requirement().ok_or("no requirement")?.request_id;
        ensure!(next_id.expose() != id.expose(), "the requirement was cached");
        fixture.stop(id.expose())
    });
}
