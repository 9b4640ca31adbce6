//! Health problems and metrics. `tests/monitoring/run` covers the alert rules and the dashboard.

mod counts;
mod problems;
mod storage;
mod traces;

use tenure_client::Health;
use tenure_tests::server_cluster::{ServerNode, WAIT_TIMEOUT, wait_until};

pub use self::counts::wait_for_exact_counts;
use crate::http_client::Http;
use crate::{TestResult, run, single_node};

/// Returns the value of a series, or `None` if the node does not export it.
pub async fn metric(node: &ServerNode, series: &str) -> TestResult<Option<u64>> {
    let mut http = Http::plain(node.metrics, "").await?;
    let response = http.send("GET", "/metrics", "", "").await?.must_be(200)?;
    let mut lines = response.body.lines();
    Ok(lines.find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok()))
}

/// Waits until a series has this value, or is absent.
pub async fn wait_for_metric(node: &ServerNode, series: &str, expected: Option<u64>) -> TestResult {
    let description = format!("{series} is {expected:?} on {}", node.name);
    wait_until(&description, WAIT_TIMEOUT, async || {
        let found = metric(node, series).await?;
        ensure!(found == expected, "{found:?}");
        Ok(())
    })
    .await?;
    Ok(())
}

/// Waits until the node reports a problem whose text contains `part`, in its status and its
/// metrics.
pub async fn wait_for_problem(node: &ServerNode, kind: &str, part: &str) -> TestResult {
    wait_until(&format!("{kind}: {part}"), WAIT_TIMEOUT, async || {
        let problems = node.status().await?.problems;
        let mut all = problems.iter();
        let is_reported = all.any(|problem| problem.kind == kind && problem.text.contains(part));
        ensure!(is_reported, "{problems:?}");
        Ok(())
    })
    .await?;
    wait_for_metric(node, &problem_series(kind), Some(1)).await
}

/// Like [`wait_for_problem`], and checks that the node is ready nevertheless.
pub async fn wait_ready_with_problem(node: &ServerNode, kind: &str, part: &str) -> TestResult {
    wait_for_problem(node, kind, part).await?;
    node.wait_health("tenure.ready", Health::Serving).await?;
    Ok(())
}

/// Waits until a problem that the node reported is resolved.
pub async fn wait_until_resolved(node: &ServerNode, kind: &str) -> TestResult {
    wait_for_metric(node, &problem_series(kind), Some(0)).await
}

fn problem_series(kind: &str) -> String {
    format!("tenure_problem{{kind=\"{kind}\"}}")
}

#[test]
fn accept_header_selects_the_metrics_format() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let (mut http, root) = (Http::connect(&cluster, 0, "").await?, cluster.root());
        let prometheus = "application/openmetrics-text;version=1.0.0,text/plain;q=0.5,*/*;q=0.1";
        let protobuf_first = format!("application/vnd.google.protobuf,{prometheus}");
        let json_first = format!("application/json,{prometheus}");
        for (query, accept, is_text) in [
            ("", prometheus, true),
            ("", &protobuf_first, true),
            ("", "application/json; schema=\"prometheus/telemetry\"", true),
            ("", &json_first, false),
            ("", "*/*", false),
            ("", "application/json, text/plain, */*", false),
            ("?format=json", prometheus, false),
            ("?format=prometheus", "application/json", true),
        ] {
            let token = root.expose();
            let headers = format!("authorization: Bearer {token}\r\naccept: {accept}\r\n");
            let target = format!("/v1/sys/metrics{query}");
            let response = http.send("GET", &target, &headers, "").await?;
            let is_expected = if is_text {
                response.head.contains("openmetrics") && response.body.ends_with("# EOF\n")
            } else {
                response.json()["Gauges"].is_array()
            };
            ensure!(is_expected, "{query} {accept}: {response:?}");
        }
        Ok(())
    });
}
