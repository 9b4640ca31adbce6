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

/// A figure of Tenure's, beside the one that it is divided by.
pub struct Ratio {
    /// What was measured, and what the baseline is.
    pub label: String,
    pub measured: Figure,
    pub baseline: Figure,
    /// The highest ratio that passes, if there is a target.
    pub at_most: Option<f64>,
}

impl Ratio {
    pub const COLUMNS: [&str; 5] = ["Work / baseline", "Work", "Baseline", "Ratio", "Target"];

    /// Adds the line to the report's table, and checks its target.
    pub fn add_to(self, report: &mut Report) {
        let ratio = self.measured.value() / self.baseline.value();

        let mut target = "–".to_owned();
        if let Some(limit) = self.at_most {
            target = format!("at most {limit}×");
            report.check_target(&self.label, &target, ratio <= limit);
        }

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
        let passes = |measured, baseline, at_most| {
            let ratio = Ratio {
                label: "work".to_owned(),
                measured: Figure::Millis(measured),
                baseline: Figure::Millis(baseline),
                at_most,
            };

            let mut report = Report::default();
            ratio.add_to(&mut report);
            report.finish(None).is_ok()
        };

        assert!(passes(4.0, 2.0, Some(2.0)));
        assert!(passes(5.0, 2.0, None));
        assert!(!passes(5.0, 2.0, Some(2.0)));
        assert!(!passes(0.0, 0.0, Some(2.0)));
    }
}
