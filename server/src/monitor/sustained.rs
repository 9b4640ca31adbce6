//! Filters brief changes out of a condition that is checked periodically.

/// The number of positive checks that begin a condition, and of negative ones that end it.
const CHECKS: u8 = 3;

#[derive(Default)]
pub(crate) struct SustainedCondition {
    /// Rises with each positive check, up to [`CHECKS`], and falls with each other one.
    level: u8,
    is_sustained: bool,
}

impl SustainedCondition {
    /// Records the result of a check, and returns whether the condition is sustained.
    pub(crate) fn update(&mut self, is_present: bool) -> bool {
        if is_present {
            self.level = CHECKS.min(self.level + 1);
            self.is_sustained |= self.level == CHECKS;
        } else {
            self.level = self.level.saturating_sub(1);
            self.is_sustained &= self.level > 0;
        }

        self.is_sustained
    }
}
