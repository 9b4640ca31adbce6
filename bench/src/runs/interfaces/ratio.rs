//! A line of the results: a figure, its baseline, and the target for their ratio.

use crate::report::{Report, format_count};

/// A measured figure.
#[derive(Clone, Copy)]
pub enum Figure {
    /// CPU time or latency.
    Millis(f64),
    /// Operations per second.
    Rate(f64),
    /// A number of round trips or objects.
    Count(usize),
}

impl Figure {
    fn value(self) -> f64 {
        match self {
            Self::Millis(value) | Self::Rate(value) => value,
            Self::Count(count) => count as f64,
        }
    }

    fn cell(self) -> String {
        match self {
            Self::Millis(millis) if millis < 10.0 => format!("{millis:.2} ms"),
            Self::Millis(millis) => format!("{} ms", format_count(millis)),
            Self::Rate(rate) => format!("{rate:.1}/s"),
            Self::Count(count) => format_count(count as f64),
        }
    }
}

/// The highest ratio that passes.
#[derive(Clone, Copy)]
pub enum Target {
    None,
    /// A miss fails the run.
    Required(f64),
    /// A miss is only marked in the table.
    Advisory(f64),
}

/// A figure of Tenure's, beside the one that it is divided by.
pub struct Ratio {
    /// What was measured, and what the baseline is.
    pub label: String,
    pub measured: Figure,
    pub baseline: Figure,
    pub target: Target,
}

impl Ratio {
    pub const COLUMNS: [&str; 5] = ["Work / baseline", "Work", "Baseline", "Ratio", "Target"];

    /// Adds the line to the report's table, and checks its target.
    pub fn add_to(self, report: &mut Report) {
        let ratio = self.measured.value() / self.baseline.value();

        let target = match self.target {
            Target::None => "–".to_owned(),
            Target::Required(limit) => {
                let target = format!("at most {limit}×");
                report.check_target(&self.label, &target, ratio <= limit);
                target
            }
            Target::Advisory(limit) if ratio <= limit => format!("at most {limit}× (advisory)"),
            Target::Advisory(limit) => format!("at most {limit}× (advisory, MISSED)"),
        };

        report.add_row(&[
            self.label,
            self.measured.cell(),
            self.baseline.cell(),
            format!("{ratio:.3}×"),
            target,
        ]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_high_or_undefined_ratio_fails_the_run() {
        let passes = |measured, baseline, target| {
            let ratio = Ratio {
                label: "work".to_owned(),
                measured: Figure::Millis(measured),
                baseline: Figure::Millis(baseline),
                target,
            };

            let mut report = Report::default();
            ratio.add_to(&mut report);
            report.finish(None).is_ok()
        };

        assert!(passes(4.0, 2.0, Target::Required(2.0)));
        assert!(passes(5.0, 2.0, Target::None));
        assert!(passes(5.0, 2.0, Target::Advisory(2.0)));
        assert!(!passes(5.0, 2.0, Target::Required(2.0)));
        assert!(!passes(0.0, 0.0, Target::Required(2.0)));
    }
}
