//! Reports a standing backlog of writes, on the active node.

use super::sustained::SustainedCondition;
use crate::problems::Problems;

/// Problem kind: writes arrive faster than the cluster commits them.
const WRITE_BACKLOG: &str = "write_backlog";

#[derive(Default)]
pub(super) struct WriteBacklogCheck {
    congestion: SustainedCondition,
}

impl WriteBacklogCheck {
    pub(super) fn check(&mut self, is_congested: bool, problems: &Problems) {
        if self.congestion.update(is_congested) {
            problems.set(
                WRITE_BACKLOG,
                "Writes arrive faster than the cluster commits them, so they are delayed or \
                 rejected. Check the disks and the links between the nodes, and look for a client \
                 that retries large writes.",
            );
        } else {
            problems.clear(WRITE_BACKLOG);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_standing_backlog_is_a_problem() {
        let (mut check, problems) = (WriteBacklogCheck::default(), Problems::default());
        let reported = "x.xx..xxx.x...".chars().map(|sample| {
            check.check(sample == 'x', &problems);
            if problems.all().is_empty() { '.' } else { '!' }
        });
        assert_eq!(reported.collect::<String>(), "........!!!!!.");
    }
}
