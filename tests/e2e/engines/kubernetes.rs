//! The Kubernetes engine against a fake API server. `make suite S=kubernetes-engine` uses a real one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{ServerCluster, wait_until};

use crate::http_client::Http;
use crate::support::https_stub::{HttpsStub, header};
use crate::{TestResult, run, single_node, stable_cluster};

const TIMEOUT: Duration = Duration::from_secs(90);
const TOKEN_SECONDS_MAX: u64 = 3_600;

#[derive(Default)]
struct FakeKubernetes {
    /// The objects, by API path.
    objects: BTreeMap<String, Value>,
    /// A process to kill once this many further requests with the method have taken effect.
    crash: Option<(Pid, &'static str, usize)>,
}

impl FakeKubernetes {
    fn handle(&mut self, head: &str, body: &str) -> (&'static str, Value) {
        if header(head, "authorization") != "Bearer engine-token" {
            return ("401 Unauthorized", json!({"kind": "Status", "message": "Unauthorized"}));
        }

        let mut request_line = head.split(' ');
        let (method, path) = (request_line.next().unwrap(), request_line.next().unwrap());
        let response = self.execute(method, path, serde_json::from_str(body).unwrap_or_default());

        if let Some((process, fatal_method, calls)) = &mut self.crash
            && method == *fatal_method
        {
            *calls -= 1;
            if *calls == 0 {
                kill_process(*process, Signal::KILL).unwrap();
                self.crash = None;
            }
        }

        response
    }

    fn execute(&mut self, method: &str, path: &str, mut body: Value) -> (&'static str, Value) {
        if path.ends_with("/token") {
            let seconds =
                body["spec"]["expirationSeconds"].as_u64().unwrap().min(TOKEN_SECONDS_MAX);
            return (
                "201 Created",
                json!({"spec": {"expirationSeconds": seconds}, "status": {"token": "jwt"}}),
            );
        }

        if method == "POST" {
            let path = format!("{path}/{}", body["metadata"]["name"].as_str().unwrap());
            body["metadata"]["uid"] = json!(path);
            self.objects.insert(path, body.clone());
            return ("201 Created", body);
        }

        let found = match method {
            "DELETE" => self.objects.remove(path),
            _ => self.objects.get(path).cloned(),
        };
        let missing = json!({"kind": "Status", "details": {"name": path.rsplit('/').next()}});
        found.map_or(("404 Not Found", missing), |object| ("200 OK", object))
    }
}

struct Fixture {
    kubernetes: Arc<Mutex<FakeKubernetes>>,
    config: Value,
}

impl Fixture {
    async fn start(scenario: &Scenario, cluster: &ServerCluster) -> TestResult<Self> {
        let kubernetes = Arc::<Mutex<FakeKubernetes>>::default();
        let shared = Arc::clone(&kubernetes);
        let handler = move |head: &str, body: &str| shared.lock().unwrap().handle(head, body);
        let server =
            HttpsStub::start(&cluster.ca, &scenario.dir().join("kubernetes"), handler).await?;

        let config = json!({
            "kubernetes_host": server.address.to_string(),
            "kubernetes_ca_cert": cluster.ca.pem(),
            "service_account_jwt": "engine-token",
        });
        Ok(Self { kubernetes, config })
    }

    /// Mounts the engine at `k8s`, with the roles `account` and `rules`.
    async fn mount(&self, http: &mut Http) -> TestResult {
        let rules = r#"{"rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["list"]}]}"#;

        for (path, body) in [
            ("sys/mounts/k8s", json!({"type": "kubernetes"})),
            ("k8s/config", self.config.clone()),
            (
                "k8s/roles/account",
                json!({"allowed_kubernetes_namespaces": "shop", "service_account_name": "deployer"}),
            ),
            (
                "k8s/roles/rules",
                json!({"allowed_kubernetes_namespaces": "shop", "generated_role_rules": rules}),
            ),
        ] {
            http.write(path, body).await?.must_be(204)?;
        }
        Ok(())
    }

    fn expect_objects(&self, count: usize) -> TestResult {
        let paths = Vec::from_iter(self.kubernetes.lock().unwrap().objects.keys().cloned());
        ensure!(paths.len() == count, "expected {count} objects: {paths:?}");
        Ok(())
    }

    async fn wait_for_no_objects(&self) -> TestResult {
        wait_until("no object is left", TIMEOUT, async || self.expect_objects(0)).await?;
        Ok(())
    }

    /// Kills the node after this many of a request's calls with a method, and restarts it.
    async fn crash_during(
        &self,
        cluster: &mut ServerCluster,
        (calls, method): (usize, &'static str),
        (path, body): (&str, Value),
    ) -> TestResult {
        let process = Pid::from_raw(cluster.node_mut(0)?.process()?.pid().try_into()?).unwrap();
        self.kubernetes.lock().unwrap().crash = Some((process, method, calls));

        let response = connect(cluster, 0).await?.write(path, body).await;
        let has_crashed = self.kubernetes.lock().unwrap().crash.is_none();
        ensure!(has_crashed, "{path} made fewer than {calls} calls: {response:?}");

        cluster.restart(0).await?;
        cluster.unseal(0).await?;
        cluster.wait_active().await?;
        Ok(())
    }
}

async fn connect(cluster: &ServerCluster, node: usize) -> TestResult<Http> {
    Http::connect(cluster, node, cluster.root().expose()).await
}

#[test]
#[ignore = "system: several nodes"]
fn objects_exist_as_long_as_their_leases() {
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        let fixture = Fixture::start(scenario, &cluster).await?;
        let standby = cluster.standby().await?;
        let mut http = connect(&cluster, standby).await?;
        fixture.mount(&mut http).await?;

        let issued = http.write("k8s/creds/account", json!({"ttl": "2h"})).await?.must_be(200)?;
        ensure!(issued.json()["data"]["service_account_token"] == "jwt", "{issued:?}");
        ensure!(issued.json()["lease_duration"] == TOKEN_SECONDS_MAX, "{issued:?}");
        fixture.expect_objects(1)?;

        let lease = json!({"lease_id": issued.text("/lease_id")?});
        let found = http.write("sys/leases/lookup", lease.clone()).await?.must_be(200)?;
        ensure!(found.json()["data"]["ttl"].as_u64() <= Some(TOKEN_SECONDS_MAX), "{found:?}");

        http.write("sys/leases/revoke", lease).await?.must_be(204)?;
        fixture.expect_objects(0)?;

        http.write("k8s/creds/rules", json!({"ttl": "1s"})).await?.must_be(200)?;
        fixture.wait_for_no_objects().await?;

        http.write("k8s/creds/rules", json!({})).await?.must_be(200)?;
        fixture.expect_objects(3)?;
        http.request("DELETE", "sys/mounts/k8s", "").await?.must_be(204)?;
        fixture.expect_objects(0)
    });
}

#[test]
#[ignore = "system: real time"]
fn a_namespace_is_deleted_once_its_token_is_repaired() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let fixture = Fixture::start(scenario, &cluster).await?;
        let (mut root, mut tenant) = (connect(&cluster, 0).await?, connect(&cluster, 0).await?);
        root.write("sys/namespaces/team", json!({})).await?.must_be(200)?;
        fixture.mount(tenant.in_namespace("team")).await?;

        tenant.write("k8s/creds/rules", json!({})).await?.must_be(200)?;
        tenant
            .write("k8s/config", json!({"service_account_jwt": "expired"}))
            .await?
            .must_be(204)?;
        root.request("DELETE", "sys/namespaces/team", "").await?.must_be(200)?;
        fixture.expect_objects(3)?;

        tenant.write("k8s/config", fixture.config.clone()).await?.must_be(204)?;
        fixture.wait_for_no_objects().await
    });
}

#[test]
#[ignore = "system: real time"]
fn revoking_a_moved_mount_reports_the_objects_that_remain() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let fixture = Fixture::start(scenario, &cluster).await?;
        let mut http = connect(&cluster, 0).await?;
        fixture.mount(&mut http).await?;

        http.write("k8s/creds/rules", json!({})).await?.must_be(200)?;
        http.write("k8s/config", json!({"service_account_jwt": "expired"})).await?.must_be(204)?;
        http.write("sys/remount", json!({"from": "k8s", "to": "moved"})).await?.must_be(200)?;

        let revoked = http.write("sys/leases/revoke-prefix/moved", json!({})).await?;
        let warning = revoked.must_be(200)?.text("/warnings/0")?;
        ensure!(warning.contains("`moved` issued before it was moved"), "{warning}");

        http.write("moved/config", fixture.config.clone()).await?.must_be(204)?;
        wait_until("the old leases are revoked", TIMEOUT, async || {
            let mut http = connect(&cluster, 0).await?;
            http.write("sys/leases/revoke-prefix/k8s", json!({})).await?.must_be(204)
        })
        .await?;
        fixture.expect_objects(0)?;

        http.write("moved/creds/rules", json!({})).await?.must_be(200)?;
        http.write("sys/leases/revoke-prefix/moved", json!({})).await?.must_be(204)?;
        fixture.expect_objects(0)
    });
}

#[test]
#[ignore = "system: real time"]
fn a_crash_after_any_call_leaves_no_object() {
    run(async |scenario| {
        let mut cluster = single_node(scenario).await?;
        let fixture = Fixture::start(scenario, &cluster).await?;
        fixture.mount(&mut connect(&cluster, 0).await?).await?;

        for calls in 1..=3 {
            let issued = connect(&cluster, 0).await?.write("k8s/creds/rules", json!({})).await?;
            let lease = json!({"lease_id": issued.must_be(200)?.text("/lease_id")?});

            fixture
                .crash_during(&mut cluster, (calls, "DELETE"), ("sys/leases/revoke", lease))
                .await?;
            fixture.wait_for_no_objects().await?;

            // The repeated deletions must not count as calls of the next request.
            wait_until("the lease is gone", TIMEOUT, async || {
                connect(&cluster, 0)
                    .await?
                    .request("LIST", "sys/leases/lookup/k8s", "")
                    .await?
                    .must_be(404)
            })
            .await?;
        }

        for (path, calls_max) in [("k8s/creds/account", 2), ("k8s/creds/rules", 4)] {
            for calls in 1..=calls_max {
                fixture.crash_during(&mut cluster, (calls, "POST"), (path, json!({}))).await?;
            }
        }
        fixture.wait_for_no_objects().await
    });
}
