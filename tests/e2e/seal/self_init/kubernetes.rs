//! A claim in a ConfigMap, against a fake Kubernetes API.

use std::sync::{Arc, Mutex};

use tenure_client::proto::InitRequest;
use tenure_tests::server_cluster::{TestCa, can_create_networks};

use super::*;
use crate::auth::kubernetes::POD_MOUNT_SCRIPT;
use crate::support::https_stub::{HttpsStub, header};
use crate::{report_skipped, run};

/// The fake API's only object, which is null if it does not exist.
#[derive(Default)]
struct ConfigMap {
    object: Value,
    version: u64,
    /// The number of reads after which another client changes the object.
    interruptions: usize,
}

impl ConfigMap {
    fn create(&mut self) {
        self.object = json!({ "metadata": { "annotations": { "owner": "helm" } } });
        self.version += 1;
    }

    fn handle(&mut self, head: &str, body: &str) -> (&'static str, Value) {
        let (method, target) = head.split_once(' ').unwrap();
        if header(head, "authorization") != "Bearer token" {
            return ("401 Unauthorized", json!({}));
        }
        let is_claim = target.starts_with("/api/v1/namespaces/secrets/configmaps/claim ");
        if !is_claim || self.object.is_null() {
            return ("404 Not Found", json!({}));
        }
        self.object["metadata"]["resourceVersion"] = self.version.to_string().into();
        if method == "GET" {
            self.version += u64::from(self.interruptions > 0);
            self.interruptions = self.interruptions.saturating_sub(1);
            return ("200 OK", self.object.clone());
        }
        if (method, header(head, "content-type")) != ("PATCH", "application/merge-patch+json") {
            return ("403 Forbidden", json!({}));
        }
        let patch: Value = serde_json::from_str(body).unwrap();
        let expected = &patch["metadata"]["resourceVersion"];
        if !expected.is_null() && *expected != self.object["metadata"]["resourceVersion"] {
            return ("409 Conflict", json!({}));
        }
        if self.object["immutable"] == true && !patch["data"].is_null() {
            return ("422 Unprocessable Entity", json!({}));
        }
        merge(&mut self.object, &patch);
        self.version += 1;
        ("200 OK", self.object.clone())
    }
}

fn merge(target: &mut Value, patch: &Value) {
    match patch.as_object() {
        Some(fields) => fields.iter().for_each(|(key, value)| merge(&mut target[key], value)),
        None => *target = patch.clone(),
    }
}

async fn wait_for_state(map: &Mutex<ConfigMap>, state: &str, cluster_id: &str) -> TestResult {
    Ok(wait_until(&format!("the claim is {state}"), WAIT_TIMEOUT, async || {
        let object = map.lock().unwrap().object.clone();
        let annotations = &object["metadata"]["annotations"];
        ensure!(annotations["tenure/state"] == state, "{object}");
        ensure!(annotations["tenure/cluster-id"] == cluster_id, "{object}");
        ensure!(annotations["owner"] == "helm" && object["immutable"] == true, "{object}");
        ensure!(object["data"] == json!({ "consumed": "true" }), "{object}");
        Ok(())
    })
    .await?)
}

#[test]
#[ignore = "system: namespaces"]
fn a_config_map_is_consumed_once_by_compare_and_swap() {
    if !can_create_networks() {
        return report_skipped("this user cannot create private mount namespaces");
    }
    run(async |scenario| {
        let site = Site::new(scenario)?;
        let (authority, map) = (TestCa::new()?, Arc::new(Mutex::new(ConfigMap::default())));
        let shared = Arc::clone(&map);
        let handler = move |head: &str, body: &str| shared.lock().unwrap().handle(head, body);
        let api = HttpsStub::start(&authority, &site.root.join("api"), handler).await?;
        let account = site.root.join("serviceaccount");
        fs::create_dir_all(&account)?;
        fs::write(account.join("ca.crt"), authority.pem())?;
        fs::write(account.join("token"), "token")?;
        fs::write(account.join("namespace"), "secrets")?;
        let script = format!(
            "export KUBERNETES_SERVICE_HOST={} KUBERNETES_SERVICE_PORT={} && {}",
            api.address.ip(),
            api.address.port(),
            POD_MOUNT_SCRIPT.replace("{dir}", &account.display().to_string()),
        );
        let keys = format!("{WAIVED}\nclaim \"kubernetes\" {{ name = \"claim\" }}");
        let options = ServerOptions {
            launcher: ["unshare", "-m", "sh", "-c", &script].map(str::to_owned).to_vec(),
            ..site.options_without_claim(1, &keys, "")?
        };
        let mut cluster = site.spawn(options.clone()).await?;
        wait_until_blocked(&cluster, "responded 404").await?;
        map.lock().unwrap().interruptions = usize::MAX;
        map.lock().unwrap().create();
        wait_until_blocked(&cluster, "has just changed the claim").await?;
        map.lock().unwrap().interruptions = 0;
        let cluster_id = wait_ready(&cluster, &[0]).await?;
        wait_for_state(&map, "initialized", &cluster_id).await?;

        // Without the stanza, the variable only records the cluster.
        cluster.node_mut(0)?.kill();
        map.lock().unwrap().create();
        cluster.options.extra_config = static_seal_options(&site.root, 1)?.extra_config;
        cluster.node_mut(0)?.environment.push(("TENURE_K8S_CLAIM".into(), "claim".into()));
        cluster.restart(0).await?;
        wait_for_state(&map, "recorded", &cluster_id).await?;

        lose_volume(&mut cluster, 0)?;
        cluster.options = options;
        cluster.restart(0).await?;
        wait_until_blocked(&cluster, CONSUMED).await?;

        let consent = "tenure/allow-manual-init";
        map.lock().unwrap().object["metadata"]["annotations"][consent] = "true".into();
        let request =
            InitRequest { recovery_shares: 1, recovery_threshold: 1, ..Default::default() };
        cluster.node(0)?.client().init_with(request).await?;
        wait_for_state(&map, "recorded", &wait_ready(&cluster, &[0]).await?).await?;
        ensure!(
            map.lock().unwrap().object["metadata"]["annotations"][consent].is_null(),
            "allowed"
        );
        Ok(())
    });
}
