//! Formats throughput results as a Markdown table of rates, latencies and ratios.

use std::fmt;

use crate::{
    closed_loop::Sample,
    metrics::WriteStats,
    operation::{Operation, TargetNode},
};

/// The results for one operation on one target node.
pub struct Row {
    /// The operation.
    pub operation: Operation,
    /// The node that received the requests.
    pub target_node: TargetNode,
    /// The average write volume of one request.
    pub written: WriteStats,
    /// Reads that each node of the non-TLS Tenure cluster served itself in the last round.
    pub served_locally: Vec<u64>,
    /// Tenure without TLS.
    pub tenure: Option<Sample>,
    /// Tenure with TLS.
    pub tls: Option<Sample>,
    /// The bare stack, writing the same number of keys and bytes.
    pub bare: Option<Sample>,
    /// OpenBao without TLS.
    pub openbao: Option<Sample>,
}

/// All results for one cluster size and client count.
pub struct Table {
    /// Number of nodes in each cluster.
    pub nodes: usize,
    /// Number of concurrent clients.
    pub clients: usize,
    /// The gRPC echo baseline.
    pub echo: Option<Sample>,
    /// One row for each operation and target node.
    pub rows: Vec<Row>,
}

/// Footnote marks for rates, and their explanations.
const FOOTNOTES: [(&str, &str); 2] = [
    (
        "†",
        "the load generator used nearly a full core, so the rate is a lower bound and its \
         ratios are in parentheses",
    ),
    (
        "‡",
        "the tokens to revoke ran out in the first half of the measurement",
    ),
];

fn format_rate(sample: Option<&Sample>) -> String {
    match sample {
        Some(sample) => format!(
            "{:.0}{} ({:.2} / {:.1}; {:.0} %){}",
            sample.rate,
            footnote_marks(sample),
            sample.p50_ms,
            sample.p99_ms,
            sample.generator_cpu * 100.0,
            format_failures(sample)
        ),
        None => "–".to_owned(),
    }
}

fn footnote_marks(sample: &Sample) -> String {
    let set = [
        sample.is_generator_bound(),
        sample.truncated_to_secs.is_some(),
    ];
    let marks = set.into_iter().zip(FOOTNOTES);
    marks
        .filter_map(|(set, (mark, _))| set.then_some(mark))
        .collect()
}

fn format_failures(sample: &Sample) -> String {
    match sample.failures {
        0 => String::new(),
        count => format!(
            " **{count} failed: {}**",
            sample.first_failure.as_deref().unwrap_or_default()
        ),
    }
}

/// Formats the ratio of two rates with `show`, in parentheses if either rate has a footnote.
fn ratio(
    numerator: Option<&Sample>,
    denominator: Option<&Sample>,
    show: impl Fn(f64) -> String,
) -> String {
    match (numerator, denominator) {
        (Some(numerator), Some(denominator)) => {
            let text = show(numerator.rate / denominator.rate);
            match footnote_marks(numerator).is_empty() && footnote_marks(denominator).is_empty() {
                true => text,
                false => format!("({text})"),
            }
        }
        _ => "–".to_owned(),
    }
}

fn format_percent(numerator: Option<&Sample>, denominator: Option<&Sample>) -> String {
    ratio(numerator, denominator, |ratio| {
        format!("{:.0} %", ratio * 100.0)
    })
}

fn format_multiple(numerator: Option<&Sample>, denominator: Option<&Sample>) -> String {
    ratio(numerator, denominator, |ratio| format!("{ratio:.1}×"))
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = |count: usize| if count == 1 { "" } else { "s" };
        writeln!(
            f,
            "**{} node{}, {} client{}** (bare echo {})\n",
            self.nodes,
            plural(self.nodes),
            self.clients,
            plural(self.clients),
            format_rate(self.echo.as_ref())
        )?;
        writeln!(
            f,
            "| operation | node | Tenure ops/s (ms) | bare stack ops/s (ms) | share of bare \
             stack | OpenBao ops/s (ms) | × OpenBao | with TLS: ops/s (ms) | share of \
             non-TLS | keys, bytes, requests per entry \
             |\n|---|---|---|---|---|---|---|---|---|---|"
        )?;
        for row in &self.rows {
            let (tenure, bare) = (row.tenure.as_ref(), row.bare.as_ref());
            let (openbao, tls) = (row.openbao.as_ref(), row.tls.as_ref());
            let written = match row.operation.is_read() {
                true => "–".to_owned(),
                false => format!(
                    "{:.1}, {:.0}, {:.1}",
                    row.written.keys, row.written.bytes, row.written.transactions_per_entry
                ),
            };
            writeln!(
                f,
                "| {} | {} | {} | {} | {} | {} | {} | {} | {} | {written} |",
                row.operation,
                row.target_node,
                format_rate(tenure),
                format_rate(bare),
                format_percent(tenure, bare),
                format_rate(openbao),
                format_multiple(tenure, openbao),
                format_rate(tls),
                format_percent(tls, tenure),
            )?;
        }
        for row in self
            .rows
            .iter()
            .filter(|row| !row.served_locally.is_empty())
        {
            let counts: Vec<String> = row.served_locally.iter().map(u64::to_string).collect();
            writeln!(
                f,
                "\n{} on the {} node: requests served by each node: {}; none were forwarded.",
                row.operation,
                row.target_node,
                counts.join(", ")
            )?;
        }
        let samples = self.rows.iter().flat_map(|row| {
            let all = [&row.tenure, &row.bare, &row.openbao, &row.tls];
            all.into_iter().flatten()
        });
        let used: Vec<String> = samples.chain(&self.echo).map(footnote_marks).collect();
        for (mark, meaning) in FOOTNOTES {
            if used.iter().any(|marks| marks.contains(mark)) {
                writeln!(f, "\n{mark} {meaning}.")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(generator_cpu: f64) -> Sample {
        Sample {
            rate: 100.0,
            p50_ms: 1.0,
            p99_ms: 2.0,
            failures: 0,
            first_failure: None,
            generator_cpu,
            truncated_to_secs: None,
        }
    }

    #[test]
    fn generator_bound_rates_are_marked_and_their_ratios_parenthesized() {
        let row = |tenure| Row {
            operation: Operation::Create,
            target_node: TargetNode::Active,
            written: WriteStats::default(),
            served_locally: Vec::new(),
            tenure: Some(tenure),
            tls: None,
            bare: Some(sample(0.5)),
            openbao: None,
        };
        let render = |tenure| {
            let table = Table {
                nodes: 1,
                clients: 1,
                echo: None,
                rows: vec![row(tenure)],
            };
            table.to_string()
        };
        let free = render(sample(0.84));
        assert!(free.contains("| 100 % |") && !free.contains('†'), "{free}");
        let bound = render(sample(0.86));
        assert!(bound.contains("| (100 %) |"), "{bound}");
        assert_eq!(bound.matches('†').count(), 2, "{bound}");
    }
}
