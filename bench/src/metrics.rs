//! Scrapes node metrics, and derives request counts from them.

use std::{collections::BTreeMap, net::SocketAddr};

use tenure_tests::server_cluster::Outcome;

use crate::http_client::HttpClient;

/// Metric values, keyed by name and labels as they appear in the exposition format.
pub type MetricValues = BTreeMap<String, f64>;

/// Reads a node's metrics.
///
/// # Errors
/// Fails if the node does not respond.
pub async fn scrape(address: SocketAddr) -> Outcome<MetricValues> {
    let text = HttpClient::connect(address).await?.get("/metrics").await?;
    let values = text.lines().filter_map(|line| {
        let (name, value) = line.split_once(' ')?;
        Some((name.to_owned(), value.parse().ok()?))
    });
    Ok(values.collect())
}

/// Returns the value of one metric.
///
/// # Errors
/// Fails if the metric is missing.
pub fn value(values: &MetricValues, name: &str) -> Outcome<f64> {
    values
        .get(name)
        .copied()
        .ok_or_else(|| format!("the metric {name} is missing"))
}

/// Returns the number of requests that all nodes forwarded to the active node between two scrapes.
pub fn forwarded(before: &[MetricValues], after: &[MetricValues], method: &str) -> u64 {
    let name = format!("tenure_requests_forwarded_total{{method=\"{method}\"}}");
    let total =
        |nodes: &[MetricValues]| -> f64 { nodes.iter().filter_map(|node| node.get(&name)).sum() };
    (total(after) - total(before)) as u64
}

/// Returns the number of requests that each node served itself, without forwarding, between two
/// scrapes.
pub fn served_locally(before: &[MetricValues], after: &[MetricValues], method: &str) -> Vec<u64> {
    let received_total = format!("tenure_requests_total{{method=\"{method}\",code=\"OK\"}}");
    let forwarded_total = format!("tenure_requests_forwarded_total{{method=\"{method}\"}}");
    let served = |values: &MetricValues| {
        let value = |name| values.get(name).copied().unwrap_or_default();
        value(&received_total) - value(&forwarded_total)
    };
    before
        .iter()
        .zip(after)
        .map(|(before, after)| (served(after) - served(before)) as u64)
        .collect()
}
