//! The agent's caching proxy, which caches responses while their lease or token is valid.

use std::net::SocketAddr;
use std::path::PathBuf;

use futures_util::future::join_all;
use serde_json::{Value, json};
use tenure_client::{Client, Secret};
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};
use tenure_tests::{Scenario, ports};

use super::auth::{APPROLE, setup_approle};
use super::{Agent, wait_for_new_content};
use crate::http_client::{Http, HttpResponse};
use crate::support::fake_iam::{self, CREDENTIALS};
use crate::{TestResult, run, three_nodes};

const PROXY: &str = r#"
cache { use_auto_auth_token = true }
listener "unix" { address = "agent.sock" }
listener "tcp" {
  address = "ADDRESS"
  require_request_header = true
}
"#;

/// A cluster and an agent that has logged in to it.
pub(super) struct AgentFixture {
    pub cluster: ServerCluster,
    pub agent: Agent,
    pub token: String,
    socket: PathBuf,
    tcp_address: SocketAddr,
}

impl AgentFixture {
    pub async fn new(scenario: &Scenario) -> TestResult<Self> {
        let cluster = three_nodes(scenario).await?;
        let dir = scenario.dir();
        let role = json!({"token_ttl": "1h", "token_policies": "default,service,aws"});
        let mut root = setup_approle(&cluster, dir, role).await?;

        let policy = r#"path "aws/creds/*" { capabilities = ["read"] }"#;
        root.write("sys/policies/acl/aws", json!({"policy": policy})).await?;
        fake_iam::mount(&mut root).await?;

        let tcp_address = ports::free_address();
        let proxy = PROXY.replace("ADDRESS", &tcp_address.to_string());
        let agent = Agent::start(scenario, &cluster, "agent", &format!("{APPROLE}{proxy}"))?;
        let token = wait_for_new_content(&dir.join("token"), "").await?;
        Ok(Self { cluster, agent, token, socket: dir.join("agent.sock"), tcp_address })
    }

    pub async fn http(&self, token: &str) -> TestResult<Http> {
        Http::unix(&self.socket, token).await
    }
}

/// Checks that the `X-Cache` header is `cache` (hit or miss), and returns the JSON body.
pub fn expect_cache(cache: &str, response: HttpResponse) -> TestResult<Value> {
    let response = response.must_be(200)?;
    let expected = format!("x-cache: {}", cache.to_lowercase());
    ensure!(response.head.contains(&expected), "{response:?}");
    Ok(response.json())
}

#[test]
#[ignore = "system: elections"]
fn leased_responses_are_cached() {
    run(async |scenario| {
        let fixture = AgentFixture::new(scenario).await?;
        let root = fixture.cluster.root().expose().to_owned();
        let mut http = fixture.http("").await?;
        let first = expect_cache("miss", http.request("GET", CREDENTIALS, "").await?)?;
        let again = http.request("GET", CREDENTIALS, "").await?;
        ensure!(again.head.contains("age: "), "{again:?}");
        let again = expect_cache("hit", again)?;
        ensure!(
            first["lease_id"] == again["lease_id"] && first["request_id"] == again["request_id"],
            "{first} {again}"
        );
        let remaining_ttl = again["lease_duration"].as_i64().unwrap_or_default();
        ensure!((1..=1_800).contains(&remaining_ttl), "{again}");
        let other = expect_cache("miss", http.read(&format!("{CREDENTIALS}?other")).await?)?;
        ensure!(first["lease_id"] != other["lease_id"], "{other}");

        // Identical concurrent requests are coalesced.
        let requests = (0..20).map(|_| async {
            let mut http = fixture.http("").await?;
            http.read(&format!("{CREDENTIALS}?many")).await
        });
        for response in join_all(requests).await {
            response?;
        }
        let client = fixture.cluster.client()?;
        let created = client.count_leases(CREDENTIALS).await?;
        ensure!(created == 3, "{created} leases for three different requests");

        // Requests with a token that the agent does not manage are not cached.
        http.with_token(&root);
        for _ in 0..2 {
            expect_cache("miss", http.request("GET", CREDENTIALS, "").await?)?;
        }

        // Revoking through the agent evicts the entry. Revoking a token also evicts the entries
        // that it created.
        let body = json!({"lease_id": first["lease_id"]}).to_string();
        let revoked = http.request("PUT", "sys/leases/revoke", &body).await?;
        ensure!(revoked.status < 300, "{revoked:?}");
        http.with_token("");
        let second = expect_cache("miss", http.request("GET", CREDENTIALS, "").await?)?;
        let create = http.request("POST", "auth/token/create", r#"{"ttl":"12m"}"#);
        let child = expect_cache("miss", create.await?)?["auth"]["client_token"].clone();
        let child = child.as_str().unwrap_or_default().to_owned();
        http.with_token(&child);
        let child_lease = expect_cache("miss", http.request("GET", CREDENTIALS, "").await?)?;
        ensure!(child_lease["lease_id"] != second["lease_id"], "two tokens shared a cached lease");
        expect_cache("hit", http.request("GET", CREDENTIALS, "").await?)?;
        let body = json!({ "token": child }).to_string();
        let revoke = http.with_token(&root).request("POST", "auth/token/revoke", &body);
        revoke.await?.must_be(204)?;
        let gone = http.with_token(&child).request("GET", CREDENTIALS, "").await?;
        gone.must_be(403)?;

        // A revocation that bypasses the agent also evicts the entry.
        let lease_id = second["lease_id"].as_str().unwrap_or_default();
        client.revoke_lease(lease_id).await?;
        http.with_token("");
        wait_until("the agent evicts the lease", WAIT_TIMEOUT, async || {
            let mut http = fixture.http("").await?;
            let now = http.request("GET", CREDENTIALS, "").await?.must_be(200)?.json();
            ensure!(now["lease_id"] != second["lease_id"], "{now}");
            Ok(())
        })
        .await?;
        let second = expect_cache("hit", http.request("GET", CREDENTIALS, "").await?)?;

        // Clear the entry explicitly.
        let clear = json!({"type": "lease", "value": second["lease_id"]}).to_string();
        let cleared = http.with_token("").send("POST", "/agent/v1/cache-clear", "", &clear);
        cleared.await?.must_be(200)?;
        expect_cache("miss", http.request("GET", CREDENTIALS, "").await?)?;

        for message in [
            "cache: received request: path=/v1/aws/creds/app method=GET",
            "cache: using auto auth token: path=/v1/aws/creds/app method=GET",
            "cache.leasecache: forwarding request: path=/v1/aws/creds/app method=GET",
            "cache.apiproxy: forwarding request: path=/v1/aws/creds/app method=GET",
            "cache.leasecache: processing lease response: path=/v1/aws/creds/app method=GET",
            "cache.leasecache: storing response into the cache: path=/v1/aws/creds/app method=GET",
            "cache.leasecache: returning cached response: path=/v1/aws/creds/app",
            "cache.leasecache: processing auth response: path=/v1/auth/token/create method=POST",
            "cache.leasecache: setting parent context: path=/v1/auth/token/create method=POST",
            "cache.leasecache: triggered caching eviction from revocation request",
            "cache.leasecache: received cache-clear request: type=lease namespace= value=aws/creds/app/",
            "cache.leasecache: successfully cleared matching cache entries",
            "cache.leasecache: context cancelled; stopping renewer: path=/v1/aws/creds/app",
            "cache: auto-auth token is allowed to be used; configuring inmem sink",
            "cache.leasecache: storing auto-auth token into the cache",
            "cache.leasecache: initiating renewal: path=/v1/aws/creds/app method=GET",
            "cache.leasecache: secret renewed: path=/v1/aws/creds/app",
        ] {
            fixture.agent.wait_for_log(message, 1).await?;
        }
        let log = fixture.agent.log()?;
        for secret in [&root, &child, &fixture.token] {
            ensure!(!log.contains(secret.as_str()), "a token is in the log");
        }
        fixture.agent.stop()
    });
}

/// The revocation bypasses the agent. The TTLs are too long for a failed renewal to cause the
/// eviction.
#[test]
#[ignore = "system: elections"]
fn revoking_an_entity_evicts_its_cached_login_and_lease() {
    run(async |scenario| {
        let fixture = AgentFixture::new(scenario).await?;
        let mut root = Http::connect(&fixture.cluster, 0, fixture.cluster.root().expose()).await?;
        root.request("POST", "sys/auth/userpass", r#"{"type":"userpass"}"#).await?.must_be(204)?;

        let user = r#"{"password":"ann-password","token_policies":"aws","token_ttl":"1h"}"#;
        root.request("POST", "auth/userpass/users/ann", user).await?.must_be(204)?;

        let log_in = async || -> TestResult<HttpResponse> {
            let mut http = fixture.http("").await?;
            http.request("POST", "auth/userpass/login/ann", r#"{"password":"ann-password"}"#).await
        };
        let token = log_in().await?.must_be(200)?.text("/auth/client_token")?;
        expect_cache("hit", log_in().await?)?;

        let issue = async || -> TestResult<HttpResponse> {
            let mut http = fixture.http(&token).await?;
            http.request("GET", CREDENTIALS, "").await
        };
        expect_cache("miss", issue().await?)?;
        expect_cache("hit", issue().await?)?;

        // The agent renews a new lease once it watches the token. That must precede the revocation.
        fixture.agent.wait_for_log("secret renewed: path=/v1/aws/creds/app", 1).await?;

        let revocation = r#"{"entity":"ann"}"#;
        root.request("POST", "auth/token/revoke-entity", revocation).await?.must_be(200)?;

        wait_until("the agent evicts the login", WAIT_TIMEOUT, async || {
            let current = log_in().await?.must_be(200)?.text("/auth/client_token")?;
            ensure!(current != token, "the revoked token is still cached");
            Ok(())
        })
        .await?;

        wait_until("the agent evicts the lease", WAIT_TIMEOUT, async || {
            issue().await?.must_be(403).map(drop)
        })
        .await?;

        fixture.agent.stop()
    });
}

#[test]
#[ignore = "system: elections"]
fn programs_call_the_cluster_through_the_agent() {
    run(async |scenario| {
        let mut fixture = AgentFixture::new(scenario).await?;
        let health = "/v1/sys/health";
        let mut http = Http::plain(fixture.tcp_address, "").await?;
        let rejected = http.send("GET", health, "", "").await?.must_be(412)?;
        let message = "missing 'x-vault-request' header";
        ensure!(rejected.body.to_lowercase().contains(message), "{}", rejected.body);
        let header = "x-vault-request: true\r\n";
        http.send("GET", health, header, "").await?.must_be(200)?;

        // Only metrics need no header.
        http.send("GET", "/agent/v1/metrics", "", "").await?.must_be(200)?;
        http.send("POST", "/agent/v1/quit", "", "").await?.must_be(412)?;
        http.send("POST", "/agent/v1/cache-clear", "", "").await?.must_be(412)?;

        // gRPC calls use the agent's token, which is never revealed.
        let client =
            Client::builder().address(format!("http://{}", fixture.tcp_address)).build()?;
        let token_info = client.lookup_self().await?;
        ensure!(
            token_info.id.is_empty() && token_info.path == "auth/approle/login",
            "{token_info:?}"
        );
        let one = client.read(CREDENTIALS, b"").await?.lease_id;
        let same = client.read(CREDENTIALS, b"").await?.lease_id;
        ensure!(!one.is_empty() && one == same, "{one} {same}");
        // No form of HTTP token lookup reveals the agent's token either.
        let mut root = Http::connect(&fixture.cluster, 0, fixture.cluster.root().expose()).await?;
        let policy = r#"path "auth/token/lookup" { capabilities = ["update"] }
            path "sys/leases/grant/*" { capabilities = ["update"] }"#;
        let policy = json!({ "policy": policy }).to_string();
        let written = root.request("POST", "sys/policy/service", &policy).await?;
        written.must_be(204)?;
        let disguised_headers = "connection: content-type\r\ncontent-type: application/grpc\r\n";
        for (method, path, headers) in [
            ("GET", "lookup-self", ""),
            ("GET", "lookup-self", disguised_headers),
            ("POST", "lookup", ""),
            ("POST", "lookup", "x-vault-wrap-ttl: 60\r\n"),
        ] {
            let path = format!("/v1/auth/token/{path}");
            let mut http = fixture.http("").await?;
            let response = http.send(method, &path, headers, "").await?.must_be(200)?;
            ensure!(
                response.body.contains("auth/approle/login")
                    && !response.body.contains(&fixture.token),
                "{method} {path} {headers}: the agent revealed its token"
            );
        }
        let rejected = client.read("secret/none", b"").await;
        ensure!(rejected.is_err(), "an unauthorized read succeeded");

        // Streams are relayed.
        let root = Secret::new(fixture.cluster.root().expose());
        let root_client = client.with_token(root)?;
        let mut snapshot = root_client.save_snapshot().await?;
        let mut bytes = 0;
        while let Some(chunk) = snapshot.next_chunk().await? {
            bytes += chunk.as_ref().len();
        }
        ensure!(bytes > 1_000, "{bytes} bytes");

        // During a failover, a write succeeds and is applied exactly once.
        let active = fixture.cluster.wait_active().await?;
        fixture.cluster.node_mut(active)?.kill();
        let mut http = fixture.http("").await?;
        let created = http.request("POST", "sys/leases/grant/survivor", "{}").await?;
        expect_cache("miss", created)?;
        let live = fixture.cluster.client()?;
        let created = live.count_leases("survivor").await?;
        ensure!(created == 1, "{created} leases");
        fixture.agent.stop()
    });
}
