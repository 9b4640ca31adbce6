//! A lease that is granted through the agent has one holder, and ends with a holder that renews it.

use std::time::Duration;

use serde_json::json;
use tenure_client::{Client, Secret, proto, proto_duration};
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};

use super::auth::{APPROLE, setup_approle};
use super::{Agent, wait_for_new_content};
use crate::http_client::Http;
use crate::{TestResult, run, single_node};

const GRANT: &str = "sys/leases/grant/workers";
const TTL: Duration = Duration::from_secs(6);

const PROXY: &str = r#"
cache { use_auto_auth_token = true }
listener "unix" { address = "agent.sock" }
"#;

struct Fixture {
    cluster: ServerCluster,
    agent: Agent,
    token: String,
    http: Http,
    grpc: Client,
}

impl Fixture {
    async fn start(scenario: &Scenario, config: &str) -> TestResult<Self> {
        let cluster = single_node(scenario).await?;
        setup_approle(&cluster, scenario.dir(), json!({"token_policies": "service"})).await?;

        let agent =
            Agent::start(scenario, &cluster, "agent", &format!("{APPROLE}{PROXY}{config}"))?;
        let token = wait_for_new_content(&scenario.dir().join("token"), "").await?;

        let socket = scenario.dir().join("agent.sock");
        let http = Http::unix(&socket, "").await?;
        let grpc = Client::builder().address(format!("unix://{}", socket.display())).build()?;
        Ok(Self { cluster, agent, token, http, grpc })
    }

    async fn grant(&self, path: &str, ttl: Duration) -> TestResult<String> {
        let request = proto::GrantLeaseRequest {
            path: path.into(),
            ttl: proto_duration(ttl),
            ..Default::default()
        };
        Ok(self.grpc.grant_lease(request).await?.lease_id)
    }

    async fn write(&self, path: &str, data: serde_json::Value) -> TestResult {
        let data = data.to_string().into_bytes();
        let request = proto::WriteRequest { path: path.into(), data, ..Default::default() };
        self.grpc.write(request).await?;
        Ok(())
    }
}

fn renewals(lease_id: String) -> Vec<proto::LeaseRenewal> {
    vec![proto::LeaseRenewal { lease_id, increment: None }]
}

#[test]
fn a_repeated_grant_creates_another_lease() {
    run(async |scenario| {
        let mut fixture = Fixture::start(scenario, "").await?;

        for _ in 0..2 {
            fixture.grant("workers", Duration::from_secs(3_600)).await?;
            fixture.write(GRANT, json!({"ttl": "1h"})).await?;
            fixture.http.write(GRANT, json!({"ttl": "1h"})).await?;
        }

        let leases = fixture.cluster.client()?.count_leases("workers").await?;
        ensure!(leases == 6, "six grants created {leases} leases");
        Ok(())
    });
}

#[test]
#[ignore = "system: real time"]
fn the_agent_renews_a_grant_until_its_holder_does() {
    run(async |scenario| {
        let mut fixture = Fixture::start(scenario, "").await?;
        let root = fixture.cluster.client()?;

        // Another token's renewal does not count.
        let kept = fixture.grant("kept", TTL).await?;
        let operator = Secret::new(fixture.cluster.root().expose());
        fixture.grpc.with_token(operator)?.renew_lease(&kept, None).await?;

        let id = fixture.grant("released/grpc", TTL).await?;
        fixture.grpc.renew_lease(&id, None).await?;

        let id = fixture.grant("released/generic", TTL).await?;
        fixture.write("sys/leases/renew", json!({"lease_id": id})).await?;

        let id = fixture.grant("released/body", TTL).await?;
        fixture.http.write("sys/leases/renew", json!({"lease_id": id})).await?;

        let id = fixture.grant("released/path", TTL).await?;
        fixture.http.write(&format!("sys/renew/{id}"), json!({})).await?;

        let id = fixture.grant("released/form", TTL).await?;
        let form = "content-type: application/x-www-form-urlencoded\r\n";
        let body = format!("lease_id={}", id.replace('/', "%2F"));
        fixture.http.send("POST", "/v1/sys/leases/renew", form, &body).await?.must_be(200)?;

        let repeated = proto::GrantLeaseRequest {
            path: "released/repeated".into(),
            ttl: proto_duration(TTL),
            request_id: "one".into(),
            ..Default::default()
        };
        let id = fixture.grpc.grant_lease(repeated.clone()).await?.lease_id;
        fixture.grpc.renew_lease(&id, None).await?;
        fixture.grpc.grant_lease(repeated).await?;

        let mut stream = fixture.grpc.keep_alive();
        stream.renew(renewals(fixture.grant("released/stream", TTL).await?)).await?;

        let named = proto::TokenRenewal {
            token: fixture.token.clone(),
            leases_only: true,
            increment: None,
            renewals: renewals(fixture.grant("released/named", TTL).await?),
        };
        let message = proto::KeepAliveRequest { renewals: Vec::new(), tokens: vec![named] };
        stream.exchange(&message, WAIT_TIMEOUT).await?;

        wait_until("the released leases have expired", WAIT_TIMEOUT, async || {
            let leases = root.list_leases("released", 0, "").await?.leases;
            ensure!(leases.is_empty(), "{leases:?}");
            Ok(())
        })
        .await?;

        // This is the oldest lease, so it has outlived its TTL.
        root.lookup_lease(&kept).await?;
        Ok(())
    });
}

#[test]
#[ignore = "system: real time"]
fn a_template_keeps_its_lease_and_shares_it_with_no_client() {
    const TEMPLATE: &str = r#"
template {
  contents    = "{{ (secret \"sys/leases/grant/workers\" \"ttl=6s\").LeaseID }}"
  destination = "out"
}"#;

    run(async |scenario| {
        let mut fixture = Fixture::start(scenario, TEMPLATE).await?;
        let rendered = wait_for_new_content(&scenario.dir().join("out"), "").await?;

        let own = fixture.http.write(GRANT, json!({"ttl": "6s"})).await?.text("/lease_id")?;
        ensure!(own != rendered, "a client got the template's lease");

        fixture.agent.wait_for_log("returning cached response", 1).await?;
        let leases = fixture.cluster.client()?.count_leases("workers").await?;
        ensure!(leases == 2, "a template and a client have {leases} leases");
        Ok(())
    });
}
