//! The result of a throughput measurement.

use std::fmt;

use crate::{limits::GENERATOR_CPU_FRACTION_MAX, report::format_count};

/// The result of a measurement. It is displayed as a table cell.
#[derive(Clone, Debug, Default)]
pub struct Sample {
    /// Successful operations per second.
    pub rate: f64,
    /// Median latency in milliseconds.
    pub p50_ms: f64,
    /// 99th percentile latency in milliseconds.
    pub p99_ms: f64,
    /// Number of successful operations after the warm-up.
    pub successes: u64,
    /// Number of failed operations, including those of the warm-up.
    pub failures: u64,
    /// The error of the first failed operation.
    pub first_failure: Option<String>,
    /// The generator's CPU usage, where 1 is a full core.
    pub generator_cpu: f64,
    /// The CPU time of all nodes for one successful operation, in microseconds, if it was measured.
    pub cluster_cpu_us: Option<f64>,
    /// Number of requests that the operations sent, if they were counted.
    pub requests: Option<u64>,
}

impl Sample {
    /// Converts the rate of requests to a rate of items, with `items` in each request.
    pub fn times(self, items: usize) -> Self {
        let rate = self.rate * items as f64;
        Self { rate, ..self }
    }

    /// Returns the median of each figure, and the sum of each count.
    pub fn median(rounds: &[Self]) -> Self {
        let figure = |get: fn(&Self) -> f64| median(rounds.iter().map(get)).unwrap_or_default();

        Self {
            rate: figure(|round| round.rate),
            p50_ms: figure(|round| round.p50_ms),
            p99_ms: figure(|round| round.p99_ms),
            successes: rounds.iter().map(|round| round.successes).sum(),
            failures: rounds.iter().map(|round| round.failures).sum(),
            first_failure: rounds.iter().find_map(|round| round.first_failure.clone()),
            generator_cpu: figure(|round| round.generator_cpu),
            cluster_cpu_us: median(rounds.iter().filter_map(|round| round.cluster_cpu_us)),
            requests: rounds.iter().map(|round| round.requests).sum(),
        }
    }
}

/// Returns the median, or `None` if there are no values.
pub fn median(values: impl Iterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
}

impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} ({})",
            format_count(self.rate),
            format_count(self.p99_ms.ceil())
        )?;

        if let Some(micros) = self.cluster_cpu_us {
            write!(f, ", {} µs", format_count(micros))?;
        }
        if self.failures > 0 {
            write!(f, ", {} failed", format_count(self.failures as f64))?;
        }
        if self.generator_cpu > GENERATOR_CPU_FRACTION_MAX {
            f.write_str(", client-bound")?;
        }

        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_has_the_medians_and_the_failures_of_all_rounds() {
        let round = |rate, p99_ms, failures| Sample {
            rate,
            p99_ms,
            failures,
            cluster_cpu_us: Some(p99_ms * 10.0),
            generator_cpu: 0.9,
            ..Sample::default()
        };
        let rounds = [round(3e3, 5.0, 1), round(1e3, 9.0, 2), round(2e3, 1.0, 0)];

        assert_eq!(
            Sample::median(&rounds).to_string(),
            "2,000 (5), 50 µs, 3 failed, client-bound"
        );
    }
}
