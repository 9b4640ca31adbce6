//! Reports a standing backlog of writes, on the active node.

use crate::problems::Problems;

/// Problem kind: writes arrive faster than the cluster commits them.
const WRITE_BACKLOG: &str = "write_backlog";
/// The number of congested checks that begin the problem, and of clear ones that end it. A burst or
/// a single stall is no problem.
const CHECKS: u8 = 3;

#[derive(Default)]
pub(super) struct WriteBacklogCheck {
    /// Rises with each congested check, up to [`CHECKS`], and falls with each other one.
    level: u8,
}

impl WriteBacklogCheck {
    pub(super) fn check(&mut self, is_congested: bool, problems: &Problems) {
        self.level = if is_congested {
            CHECKS.min(self.level + 1)
        } else {
            self.level.saturating_sub(1)
        };
        match self.level {
            0 => problems.clear(WRITE_BACKLOG),
            CHECKS => problems.set(
                WRITE_BACKLOG,
                "Writes arrive faster than the cluster commits them, so they are delayed or \
                 rejected. Check the disks and the links between the nodes, and look for a client \
                 that retries large writes.",
            ),
            _ => {}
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
