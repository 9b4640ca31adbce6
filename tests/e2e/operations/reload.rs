//! Configuration reload on SIGHUP.

use tenure_tests::server_cluster::{ServerCluster, ServerOptions, WAIT_TIMEOUT, wait_until};

use crate::http_client::Http;
use crate::{TestResult, run, start};

/// The log level, TTL limits and listener limits change without a restart. Changes that need one
/// are logged, and an invalid file changes nothing.
#[test]
fn sighup_reloads_the_configuration() {
    run(async |scenario| {
        let options = ServerOptions {
            log_level: "info".to_owned(),
            listener: "  max_request_size = 1048576\n".to_owned(),
            ..ServerOptions::new(1)?
        };
        let mut cluster = start(scenario, options).await?;
        let large = format!(r#"{{"meta": {{"a": "{}"}}}}"#, "x".repeat(8 << 10));
        let create = async |cluster: &ServerCluster, body: &str| {
            let mut http = Http::connect(cluster, 0, cluster.root().expose()).await?;
            http.request("POST", "auth/token/create", body).await
        };
        ensure!(
            create(&cluster, &large).await?.status != 413,
            "the request was too large before the reload"
        );
        let path = cluster.node(0)?.config();
        let old = std::fs::read_to_string(&path)?;
        let new = old
            .replace("log_level = \"info\"", "log_level = \"debug\"")
            .replace("max_request_size = 1048576", "max_request_size = 4096")
            .replace("cluster_name = \"tenure-test\"", "cluster_name = \"other\"");
        let new = format!("max_lease_ttl = \"1h\"\n{new}");
        std::fs::write(&path, &new)?;
        cluster.node_mut(0)?.reload().await?;
        wait_for_log(&mut cluster, "key=\"cluster_name\"").await?;
        create(&cluster, &large).await?.must_be(413)?;
        let created = create(&cluster, r#"{"ttl": "9h"}"#).await?.must_be(200)?.json();
        let lease = &created["auth"]["lease_duration"];
        ensure!(lease.as_i64().is_some_and(|ttl| ttl <= 3_600), "{created}");
        wait_for_log(&mut cluster, "DEBUG").await?;

        std::fs::write(&path, new.replace("log_level", "log_levle"))?;
        cluster.node_mut(0)?.process()?.hang_up();
        wait_for_log(&mut cluster, "keeping the previous one").await?;
        create(&cluster, "{}").await?.must_be(200).map(drop)
    });
}

async fn wait_for_log(cluster: &mut ServerCluster, label: &str) -> TestResult {
    let path = cluster.node_mut(0)?.process()?.stderr().to_owned();
    wait_until(&format!("the log contains {label:?}"), WAIT_TIMEOUT, async || {
        let log = std::fs::read_to_string(&path)?;
        ensure!(log.contains(label), "not yet");
        Ok(())
    })
    .await?;
    Ok(())
}
