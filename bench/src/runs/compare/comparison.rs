//! Measures servers in turn, and builds a table of their results and Tenure's ratios.

use std::{fmt::Display, num::NonZeroUsize};

use tenure_tests::server_cluster::Outcome;

use crate::{report::Report, sample::Sample};

/// A column that compares Tenure with the peer that does best by the same measure.
#[derive(Clone, Copy)]
pub enum Ratio {
    /// Operations per second.
    Rate,
    /// Operations per unit of CPU time.
    Cpu,
}

impl Ratio {
    fn heading(self) -> &'static str {
        match self {
            Self::Rate => "Rate ratio",
            Self::Cpu => "CPU ratio",
        }
    }

    /// Returns the ratio of the first sample to the best other one.
    pub fn compute(self, samples: &[Sample]) -> Option<f64> {
        let mut scores = samples.iter().map(|sample| match self {
            Self::Rate => Some(sample.rate),
            Self::Cpu => sample.cluster_cpu_us.map(f64::recip),
        });

        let tenure = scores.next()??;
        let best_peer = scores.flatten().reduce(f64::max)?;
        Some(tenure / best_peer).filter(|ratio| ratio.is_finite())
    }
}

fn format_ratio(ratio: Option<f64>) -> String {
    match ratio {
        Some(ratio) if ratio < 2.0 => format!("{ratio:.2}×"),
        Some(ratio) => format!("{ratio:.1}×"),
        None => "–".to_owned(),
    }
}

/// The layout of a table.
pub struct Comparison {
    /// The table's name.
    pub name: &'static str,
    /// The servers' names. Tenure is the first.
    pub servers: Vec<&'static str>,
    /// The last columns.
    pub ratios: &'static [Ratio],
}

impl Comparison {
    /// Adds the table to the report, and then prints the failures and the rows that a peer wins.
    /// `measure` takes a row and the index of a server. Returns each row's samples, by server.
    pub async fn run<R: Copy + Display>(
        &self,
        rounds: NonZeroUsize,
        rows: &[R],
        report: &mut Report,
        mut measure: impl AsyncFnMut(R, usize) -> Outcome<Sample>,
    ) -> Outcome<Vec<Vec<Sample>>> {
        let mut columns = vec!["Workload"];
        columns.extend(&self.servers);
        columns.extend(self.ratios.iter().map(|ratio| ratio.heading()));
        report.start_table(self.name, &columns);

        let mut notes = Vec::new();
        let mut results = Vec::new();
        for row in rows {
            let label = row.to_string();
            let samples = self.take_turns(rounds.get(), async |server| measure(*row, server).await);
            let samples = samples.await.map_err(|error| format!("{label}: {error}"))?;

            report.check_target(&label, "no failures on Tenure", samples[0].failures == 0);
            report.add_row(&self.cells(&label, &samples));
            notes.extend(self.notes(&label, &samples));
            results.push(samples);
        }

        if !notes.is_empty() {
            println!("\n{}", notes.join("\n"));
        }
        Ok(results)
    }

    /// Measures each server once a round, and returns the medians. The order rotates, because a
    /// server inherits the disk activity of the one before it.
    async fn take_turns(
        &self,
        rounds: usize,
        mut measure: impl AsyncFnMut(usize) -> Outcome<Sample>,
    ) -> Outcome<Vec<Sample>> {
        let count = self.servers.len();
        let mut samples = vec![Vec::new(); count];
        for round in 0..rounds {
            for server in (0..count).map(|turn| (round + turn) % count) {
                let failed = |error| format!("{}: {error}", self.servers[server]);
                samples[server].push(measure(server).await.map_err(failed)?);
            }
        }

        Ok(samples
            .iter()
            .map(|rounds| Sample::median(rounds))
            .collect())
    }

    fn cells(&self, label: &str, samples: &[Sample]) -> Vec<String> {
        let ratios = self.ratios.iter().map(|ratio| ratio.compute(samples));

        let mut cells = vec![label.to_owned()];
        cells.extend(samples.iter().map(Sample::to_string));
        cells.extend(ratios.map(format_ratio));
        cells
    }

    fn notes(&self, label: &str, samples: &[Sample]) -> Vec<String> {
        let mut notes = Vec::new();
        for (server, sample) in self.servers.iter().zip(samples) {
            if sample.rate > samples[0].rate {
                notes.push(format!("- {label}: {server} is faster than Tenure."));
            }
            if let Some(error) = &sample.first_failure {
                notes.push(format!("- {label}: {server}'s first failure: `{error}`"));
            }
        }
        notes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(rate: f64, cpu_us: f64) -> Sample {
        Sample {
            rate,
            cluster_cpu_us: Some(cpu_us),
            ..Sample::default()
        }
    }

    #[test]
    fn each_ratio_is_to_the_best_peer_by_that_measure() {
        let table = Comparison {
            name: "test",
            servers: vec!["Tenure", "OpenBao", "Vault"],
            ratios: &[Ratio::Rate, Ratio::Cpu],
        };
        let samples = [sample(8.0, 1.0), sample(4.0, 3.0), sample(10.0, 5.0)];

        assert_eq!(table.cells("read", &samples)[4..], ["0.80×", "3.0×"]);
        assert_eq!(
            table.notes("read", &samples),
            ["- read: Vault is faster than Tenure."]
        );
    }

    #[test]
    fn there_is_no_ratio_without_a_working_peer() {
        for ratio in [Ratio::Rate, Ratio::Cpu] {
            assert_eq!(ratio.compute(&[sample(8.0, 1.0)]), None);
            assert_eq!(ratio.compute(&[sample(8.0, 1.0), Sample::default()]), None);
        }
    }
}
