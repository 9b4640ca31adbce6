//! The agent's caching proxy, which caches responses while their lease or token is valid.

use std::net::SocketAddr;
use std::path::PathBuf;

use futures_util::future::join_all;
use serde_json::{Value, json};
use tenure_client::{Client, Secret, proto};
use tenure_tests::server_cluster::{Outcome, SOON, ServerCluster, until};
use tenure_tests::{Scenario, ports};

use super::auth::{APPROLE, with_role};
use super::{Agent, content_but};
use crate::http_client::{Answer, Http};
use crate::{ensure, run, text, three};

const PROXY: &str = r#"
cache { use_auto_auth_token = true }
listener "unix" { address = "agent.sock" }
listener "tcp" {
  address = "ADDRESS"
  require_request_header = true
}
"#;

/// A cluster and an agent that has logged in to it.
pub(super) struct Bench {
    pub cluster: ServerCluster,
    pub agent: Agent,
    pub token: String,
    socket: PathBuf,
    guarded: SocketAddr,
}

impl Bench {
    pub async fn new(scenario: &Scenario) -> Outcome<Self> {
        let cluster = three(scenario).await?;
        let folder = scenario.dir();
        let role = json!({"token_ttl": "1h", "token_policies": "default,service"});
        with_role(&cluster, folder, role).await?;
        let guarded = ports::free_address();
        let proxy = PROXY.replace("ADDRESS", &guarded.to_string());
        let agent = Agent::start(scenario, &cluster, "agent", &format!("{APPROLE}{proxy}"))?;
        let token = content_but(&folder.join("token"), "").await?;
        Ok(Self {
            cluster,
            agent,
            token,
            socket: folder.join("agent.sock"),
            guarded,
        })
    }

    pub async fn http(&self, token: &str) -> Outcome<Http> {
        Http::at_file(&self.socket, token).await
    }
}

/// Checks that the `X-Cache` header is `cache` (hit or miss), and returns the JSON body.
pub(super) fn from(cache: &str, answer: Answer) -> Outcome<Value> {
    let answer = answer.must_be(200)?;
    let wanted = format!("x-cache: {}", cache.to_lowercase());
    ensure(answer.head.contains(&wanted), || format!("{answer:?}"))?;
    Ok(answer.json())
}

#[test]
fn what_is_on_a_lease_is_asked_for_once() {
    run("agent::cache::leased_responses_are_cached", async |scenario| {
        let bench = Bench::new(scenario).await?;
        let root = bench.cluster.root().expose().to_owned();
        let (grant, wish) = ("sys/leases/grant/app", r#"{"ttl":"50s"}"#);
        let mut http = bench.http("").await?;
        let first = from("miss", http.ask("POST", grant, wish).await?)?;
        let again = http.ask("POST", grant, wish).await?;
        ensure(again.head.contains("age: "), || format!("{again:?}"))?;
        let again = from("hit", again)?;
        ensure(
            first["lease_id"] == again["lease_id"] && first["request_id"] == again["request_id"],
            || format!("{first} {again}"),
        )?;
        let left = again["lease_duration"].as_i64().unwrap_or_default();
        ensure((1..=50).contains(&left), || again.to_string())?;
        let other = from("miss", http.ask("POST", grant, r#"{"ttl":"49s"}"#).await?)?;
        ensure(first["lease_id"] != other["lease_id"], || other.to_string())?;

        // Identical concurrent requests are coalesced.
        let asked = (0..20).map(|_| async {
            let mut http = bench.http("").await?;
            http.ask("POST", "sys/leases/grant/many", "{}")
                .await?
                .must_be(200)
        });
        for answer in join_all(asked).await {
            answer?;
        }
        let client = bench.cluster.client()?;
        let made = client.count_leases("many").await.map_err(text)?;
        ensure(made == 1, || format!("{made} leases"))?;

        // Requests with a token that the agent does not manage are not cached.
        http.with(&root);
        for _ in 0..2 {
            from("miss", http.ask("POST", grant, wish).await?)?;
        }

        // Revoking through the agent evicts the entry. Revoking a token also evicts the entries
        // that it created.
        let body = json!({"lease_id": first["lease_id"]}).to_string();
        let revoked = http.ask("PUT", "sys/leases/revoke", &body).await?;
        ensure(revoked.status < 300, || format!("{revoked:?}"))?;
        http.with("");
        let second = from("miss", http.ask("POST", grant, wish).await?)?;
        let create = http.ask("POST", "auth/token/create", r#"{"ttl":"12m"}"#);
        let child = from("miss", create.await?)?["auth"]["client_token"].clone();
        let child = child.as_str().unwrap_or_default().to_owned();
        http.with(&child);
        let of_child = from("miss", http.ask("POST", grant, wish).await?)?;
        ensure(of_child["lease_id"] != second["lease_id"], || {
            "shared".into()
        })?;
        from("hit", http.ask("POST", grant, wish).await?)?;
        let body = json!({ "token": child }).to_string();
        let revoke = http.with(&root).ask("POST", "auth/token/revoke", &body);
        revoke.await?.must_be(204)?;
        let gone = http.with(&child).ask("POST", grant, wish).await?;
        gone.must_be(403)?;

        // A revocation that bypasses the agent also evicts the entry.
        let ended = second["lease_id"].as_str().unwrap_or_default();
        client.revoke_lease(ended).await.map_err(text)?;
        http.with("");
        until("the agent evicts the lease", SOON, async || {
            let mut http = bench.http("").await?;
            let now = http.ask("POST", grant, wish).await?.must_be(200)?.json();
            ensure(now["lease_id"] != second["lease_id"], || now.to_string())
        })
        .await?;
        let second = from("hit", http.ask("POST", grant, wish).await?)?;

        // Clear the entry explicitly.
        let clear = json!({"type": "lease", "value": second["lease_id"]}).to_string();
        let cleared = http
            .with("")
            .send("POST", "/agent/v1/cache-clear", "", &clear);
        cleared.await?.must_be(200)?;
        from("miss", http.ask("POST", grant, wish).await?)?;

        for said in [
            "cache: received request: path=/v1/sys/leases/grant/app method=POST",
            "cache: using auto auth token: path=/v1/sys/leases/grant/app method=POST",
            "cache.leasecache: forwarding request: path=/v1/sys/leases/grant/app method=POST",
            "cache.apiproxy: forwarding request: path=/v1/sys/leases/grant/app method=POST",
            "cache.leasecache: processing lease response: path=/v1/sys/leases/grant/app method=POST",
            "cache.leasecache: storing response into the cache: path=/v1/sys/leases/grant/app method=POST",
            "cache.leasecache: returning cached response: path=/v1/sys/leases/grant/app",
            "cache.leasecache: processing auth response: path=/v1/auth/token/create method=POST",
            "cache.leasecache: setting parent context: path=/v1/auth/token/create method=POST",
            "cache.leasecache: triggered caching eviction from revocation request",
            "cache.leasecache: received cache-clear request: type=lease namespace= value=app/",
            "cache.leasecache: successfully cleared matching cache entries",
            "cache.leasecache: context cancelled; stopping renewer: path=/v1/sys/leases/grant/app",
            "cache: auto-auth token is allowed to be used; configuring inmem sink",
            "cache.leasecache: storing auto-auth token into the cache",
            "cache.leasecache: initiating renewal: path=/v1/sys/leases/grant/app method=POST",
            "cache.leasecache: secret renewed: path=/v1/sys/leases/grant/app",
        ] {
            bench.agent.has_said(said, 1).await?;
        }
        let log = bench.agent.log()?;
        for secret in [&root, &child, &bench.token] {
            ensure(!log.contains(secret.as_str()), || {
                "a token is in the log".into()
            })?;
        }
        bench.agent.stop()
    });
}

#[test]
fn programs_call_the_cluster_through_the_agent() {
    run("agent::cache::programs", async |scenario| {
        let mut bench = Bench::new(scenario).await?;
        let health = "/v1/sys/health";
        let mut http = Http::plain(bench.guarded, "").await?;
        let refused = http.send("GET", health, "", "").await?.must_be(412)?;
        let said = "missing 'x-vault-request' header";
        ensure(refused.body.to_lowercase().contains(said), || refused.body)?;
        let header = "x-vault-request: true\r\n";
        http.send("GET", health, header, "").await?.must_be(200)?;

        // gRPC calls use the agent's token, which is never revealed.
        let client = Client::builder()
            .address(format!("http://{}", bench.guarded))
            .build()
            .map_err(text)?;
        let own = client.lookup_self().await.map_err(text)?;
        ensure(
            own.id.is_empty() && own.path == "auth/approle/login",
            || format!("{own:?}"),
        )?;
        let wish = || proto::GrantLeaseRequest {
            path: "rpc".into(),
            ..Default::default()
        };
        let one = client.grant_lease(wish()).await.map_err(text)?;
        let same = client.grant_lease(wish()).await.map_err(text)?;
        ensure(one.lease_id == same.lease_id, || {
            format!("{one:?} {same:?}")
        })?;
        // No form of HTTP lookup reveals it either.
        let mut root = Http::to(&bench.cluster, 0, bench.cluster.root().expose()).await?;
        let policy = r#"path "auth/token/lookup" { capabilities = ["update"] }
            path "sys/leases/grant/*" { capabilities = ["update"] }"#;
        let policy = json!({ "policy": policy }).to_string();
        let written = root.ask("POST", "sys/policy/service", &policy).await?;
        written.must_be(204)?;
        let hidden = "connection: content-type\r\ncontent-type: application/grpc\r\n";
        for (verb, path, headers) in [
            ("GET", "lookup-self", ""),
            ("GET", "lookup-self", hidden),
            ("POST", "lookup", ""),
            ("POST", "lookup", "x-vault-wrap-ttl: 60\r\n"),
        ] {
            let path = format!("/v1/auth/token/{path}");
            let mut http = bench.http("").await?;
            let answer = http.send(verb, &path, headers, "").await?.must_be(200)?;
            ensure(
                answer.body.contains("auth/approle/login") && !answer.body.contains(&bench.token),
                || format!("{verb} {path} {headers}: the agent revealed its token"),
            )?;
        }
        let refused = client.read("secret/none", b"").await;
        ensure(refused.is_err(), || "an unauthorized read succeeded".into())?;

        // Streams are relayed.
        let root = Secret::new(bench.cluster.root().expose());
        let of_root = client.with_token(root).map_err(text)?;
        let mut snapshot = of_root.save_snapshot().await.map_err(text)?;
        let mut bytes = 0;
        while let Some(piece) = snapshot.piece().await.map_err(text)? {
            bytes += piece.as_ref().len();
        }
        ensure(bytes > 1_000, || format!("{bytes} bytes"))?;

        // During a failover, a write succeeds and is applied exactly once.
        let active = bench.cluster.wait_active().await?;
        bench.cluster.node_mut(active)?.kill();
        let mut http = bench.http("").await?;
        let made = http.ask("POST", "sys/leases/grant/survivor", "{}").await?;
        from("miss", made)?;
        let live = bench.cluster.client()?;
        let made = live.count_leases("survivor").await.map_err(text)?;
        ensure(made == 1, || format!("{made} leases"))?;
        bench.agent.stop()
    });
}
