//! The TOTP engine: single use of a code across the cluster.

use serde_json::json;
use tokio::task::JoinSet;

use crate::{http_client::Http, run, three_nodes};

/// Of many concurrent validations of one code, exactly one succeeds, and the code stays used after
/// failover.
#[test]
#[ignore = "system: elections"]
fn code_is_single_use_across_nodes_and_failover() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let (active, root) = (cluster.wait_active().await?, cluster.root());
        let mut admin = Http::connect(&cluster, active, root.expose()).await?;
        let mount = r#"{"type":"totp"}"#;
        let mounted = admin.request("POST", "sys/mounts/totp", mount).await?;
        mounted.must_be(204)?;
        // A one-day period keeps the code valid for the whole test.
        let key = json!({ "key": "GEZDGNBVGY3TQOJQ", "period": "24h" }).to_string();
        let written = admin.request("POST", "totp/keys/k", &key).await?;
        written.must_be(204)?;
        let code = admin.request("GET", "totp/code/k", "").await?.must_be(200)?;
        let body = json!({ "code": code.text("/data/code")? }).to_string();
        let mut checks = JoinSet::new();
        for index in 0..12 {
            let mut http = Http::connect(&cluster, index % 3, root.expose()).await?;
            let body = body.clone();
            checks.spawn(async move { http.request("POST", "totp/code/k", &body).await });
        }
        let mut statuses = Vec::new();
        while let Some(response) = checks.join_next().await {
            statuses.push(response??.status);
        }
        statuses.sort_unstable();
        ensure!(statuses[0] == 200 && statuses[1..] == [400; 11], "{statuses:?}");
        cluster.node_mut(active)?.kill();
        let next = cluster.wait_active().await?;
        let mut admin = Http::connect(&cluster, next, root.expose()).await?;
        let again = admin.request("POST", "totp/code/k", &body).await?;
        again.must_be(400).map(drop)
    });
}
