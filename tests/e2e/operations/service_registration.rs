//! Kubernetes service registration on real nodes, against a fake pod API.

use std::collections::BTreeMap;
use std::fs;
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use tenure_tests::server_cluster::{
    ServerCluster, ServerOptions, TestCa, WAIT_TIMEOUT, can_create_networks, wait_until,
};

use crate::auth::kubernetes::POD_MOUNT_SCRIPT;
use crate::support::https_stub::{HttpsStub, header};
use crate::{ALL_NODES, TestResult, report_skipped, run};

/// The fake API's state: the token that it accepts, and the labels of each pod.
#[derive(Default)]
struct Pods {
    token: String,
    labels: BTreeMap<String, Value>,
}

impl Pods {
    fn patch(&mut self, head: &str, body: &str) -> &'static str {
        if header(head, "authorization") != format!("Bearer {}", self.token) {
            return "401 Unauthorized";
        }
        if header(head, "content-type") != "application/merge-patch+json" {
            return "415 Unsupported Media Type";
        }
        let target = head.strip_prefix("PATCH /api/v1/namespaces/secrets/pods/");
        let Some((pod, _)) = target.and_then(|target| target.split_once(' ')) else {
            return "404 Not Found";
        };
        let patch: Value = serde_json::from_str(body).unwrap();
        let labels = patch["metadata"]["labels"].clone();
        self.labels.insert(pod.to_owned(), labels);
        "200 OK"
    }

    /// Checks that a node's pod has exactly Vault's labels, and that those in `set` are true.
    fn check(&self, index: usize, set: &[&str]) -> TestResult {
        let mut expected = json!({ "vault-version": env!("CARGO_PKG_VERSION") });
        for name in ["active", "initialized", "perf-standby", "sealed"] {
            expected[format!("vault-{name}")] = set.contains(&name).to_string().into();
        }
        let found = self.labels.get(&format!("node-{}", index + 1));
        ensure!(found == Some(&expected), "node {index} has {found:?} instead of {set:?}");
        Ok(())
    }
}

/// Waits until the labels of `nodes` show which of them is active, and returns that node.
async fn wait_for_roles(
    cluster: &mut ServerCluster,
    pods: &Mutex<Pods>,
    nodes: &[usize],
) -> TestResult<usize> {
    Ok(wait_until("the labels match the roles", WAIT_TIMEOUT, async || {
        let [active] = cluster.active_nodes().await[..] else {
            bail!("no single node is active");
        };
        for &index in nodes {
            let role = if index == active { "active" } else { "perf-standby" };
            pods.lock().unwrap().check(index, &["initialized", role])?;
        }
        Ok(active)
    })
    .await?)
}

async fn wait_for_problem(cluster: &ServerCluster, index: usize, present: bool) -> TestResult {
    let client = cluster.root_at(index)?;
    let line =
        format!("tenure_problem{{kind=\"service_registration_failing\"}} {}", u8::from(present));
    wait_until(&line, WAIT_TIMEOUT, async || {
        let metrics = client.metrics().await?;
        ensure!(metrics.contains(&line), "it is missing");
        Ok(())
    })
    .await?;
    Ok(())
}

#[test]
#[ignore = "system: namespaces"]
fn pod_labels_follow_the_node_state() {
    if !can_create_networks() {
        return report_skipped("this user cannot create private mount namespaces");
    }
    run(async |scenario| {
        let (authority, pods) = (TestCa::new()?, Arc::new(Mutex::new(Pods::default())));
        let shared = Arc::clone(&pods);
        let handler =
            move |head: &str, body: &str| (shared.lock().unwrap().patch(head, body), json!({}));
        let api = HttpsStub::start(&authority, &scenario.dir().join("api"), handler).await?;
        let account = scenario.dir().join("serviceaccount");
        fs::create_dir_all(&account)?;
        fs::write(account.join("ca.crt"), authority.pem())?;
        fs::write(account.join("token"), "first")?;
        pods.lock().unwrap().token = "first".to_owned();

        // Each pod is named after the directory of its node's configuration file.
        let script = format!(
            "export KUBERNETES_SERVICE_HOST={} KUBERNETES_SERVICE_PORT={} \
             VAULT_K8S_POD_NAME=\"$(basename \"$(dirname \"${{2#-config=}}\")\")\" && {}",
            api.address.ip(),
            api.address.port(),
            POD_MOUNT_SCRIPT.replace("{dir}", &account.display().to_string()),
        );
        let options = ServerOptions {
            launcher: ["unshare", "-m", "sh", "-c", &script].map(str::to_owned).to_vec(),
            extra_config: "service_registration \"kubernetes\" { namespace = \"secrets\" }\n"
                .to_owned(),
            ..ServerOptions::new(3)?.with_elections()
        };
        let mut cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        wait_until("new pods are labelled", WAIT_TIMEOUT, async || {
            let pods = pods.lock().unwrap();
            ALL_NODES.iter().try_for_each(|&at| pods.check(at, &["sealed"]))
        })
        .await?;

        // The cluster forms and serves while the API rejects the mounted token.
        pods.lock().unwrap().token = "second".to_owned();
        cluster.init(5, 3).await?;
        cluster.unseal_all().await?;
        cluster.wait_converged().await?;
        wait_for_problem(&cluster, 0, true).await?;
        fs::write(account.join("token"), "second\n")?;
        let active = wait_for_roles(&mut cluster, &pods, &ALL_NODES).await?;
        wait_for_problem(&cluster, 0, false).await?;

        let process = cluster.node_mut(active)?.process()?;
        process.terminate();
        process.wait_exit(WAIT_TIMEOUT)?;
        wait_for_roles(&mut cluster, &pods, &crate::other_nodes_of(active)).await?;
        let pods = pods.lock().unwrap();
        pods.check(active, &["initialized", "sealed"])
    });
}
