//! Scrapes node metrics, and derives write volume and request counts from them.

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

/// The average write volume of one request.
#[derive(Clone, Copy, Debug, Default)]
pub struct WriteStats {
    /// Keys written.
    pub keys: f64,
    /// Bytes of keys and values.
    pub bytes: f64,
    /// Transactions per log entry.
    pub transactions_per_entry: f64,
}

impl WriteStats {
    /// Computes the averages from two scrapes of the active node.
    ///
    /// # Errors
    /// Fails if a metric is missing or nothing was written.
    pub fn between(before: &MetricValues, after: &MetricValues) -> Outcome<Self> {
        let increase = |what: &str| {
            let name = format!("tenure_raft_proposed_{what}_total");
            Ok::<_, String>(value(after, &name)? - value(before, &name)?)
        };
        let (transactions, entries) = (increase("transactions")?, increase("entries")?);
        if transactions <= 0.0 || entries <= 0.0 {
            return Err("the active node's metrics show no transactions".to_owned());
        }
        Ok(Self {
            keys: increase("operations")? / transactions,
            bytes: increase("bytes")? / transactions,
            transactions_per_entry: transactions / entries,
        })
    }
}

/// Returns the value of one metric.
///
/// # Errors
/// Fails if the metric is missing.
pub fn value(values: &MetricValues, name: &str) -> Outcome<f64> {
    let found = values.get(name).copied();
    found.ok_or_else(|| format!("the metric {name} is missing"))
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
    let nodes = before.iter().zip(after);
    nodes
        .map(|(before, after)| (served(after) - served(before)) as u64)
        .collect()
}
