//! A lease count quota: it is never exceeded, and it rejects a lease only when it is full.

use std::collections::BTreeMap;

use super::{Effect, Moment, Span, Violation};

/// One lease that may have been granted.
struct Slot {
    /// It was not held before this.
    requested: Moment,
    /// It was held from this until `releasing`.
    granted: Option<Moment>,
    releasing: Option<Moment>,
    /// It was not held after this.
    released: Option<Moment>,
}

/// The history of the leases under one quota. They outlast the run unless they are revoked.
#[derive(Default)]
pub struct Quota {
    pub limit: usize,
    slots: BTreeMap<u64, Slot>,
    rejections: Vec<(u64, Span)>,
}

impl Quota {
    /// Records an attempt to get the lease with this number.
    pub fn requested(&mut self, lease: u64, span: Span, effect: Effect) {
        if effect == Effect::NotApplied {
            return;
        }
        let slot = self.slots.entry(lease).or_insert(Slot {
            requested: span.start,
            granted: None,
            releasing: None,
            released: None,
        });
        slot.requested = slot.requested.min(span.start);
        if effect == Effect::Applied {
            slot.granted.get_or_insert(span.end);
        }
    }

    pub fn rejected(&mut self, lease: u64, span: Span) {
        self.rejections.push((lease, span));
    }

    /// Records an attempt to revoke a lease.
    pub fn released(&mut self, lease: u64, span: Span, effect: Effect) {
        let Some(slot) = self.slots.get_mut(&lease) else {
            return;
        };
        if effect != Effect::NotApplied {
            slot.releasing.get_or_insert(span.start);
        }
        if effect == Effect::Applied {
            slot.released.get_or_insert(span.end);
        }
    }

    /// Checks the numbers of the existing leases. No call may be in progress.
    pub fn check_list(&self, leases: &[u64]) -> Result<(), Violation> {
        for lease in self.slots.keys().chain(leases) {
            let possible = match self.slots.get(lease) {
                Some(slot) if slot.granted.is_some() && slot.releasing.is_none() => 1..=1,
                Some(slot) if slot.released.is_none() => 0..=1,
                _ => 0..=0,
            };
            let count = leases.iter().filter(|one| *one == lease).count();
            if !possible.contains(&count) {
                return Err(format!(
                    "lease {lease} of the quota is listed {count} times instead of {possible:?}"
                ));
            }
        }
        if leases.len() > self.limit {
            Err(format!("a quota of {} has {leases:?}", self.limit))
        } else {
            Ok(())
        }
    }

    pub fn check(&self) -> Result<(), Violation> {
        let (slots, limit) = (|| self.slots.values(), self.limit);
        for now in slots().filter_map(|slot| slot.granted) {
            let is_held = |slot: &&Slot| {
                slot.granted.is_some_and(|at| at <= now) && slot.releasing.is_none_or(|at| at > now)
            };
            let held = slots().filter(is_held).count();
            if held > limit {
                let ms = now.ms;
                return Err(format!("a quota of {limit} had {held} leases at {ms} ms"));
            }
        }
        for (lease, span) in &self.rejections {
            // If an earlier attempt had got this lease, the repetition would have returned it.
            let others = self.slots.iter().filter(|(other, _)| *other != lease);
            let may_be_held = |slot: &&Slot| {
                slot.requested < span.end && slot.released.is_none_or(|at| at > span.start)
            };
            let held = others.map(|(_, slot)| slot).filter(may_be_held).count();
            if held < limit {
                return Err(format!(
                    "a quota of {limit} was full with {held} leases in {span}"
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_one_lease() -> Quota {
        let mut quota = Quota {
            limit: 1,
            ..Quota::default()
        };
        quota.requested(1, Span::ms(1, 2), Effect::Applied);
        quota
    }

    #[test]
    fn a_second_lease_needs_a_revocation() {
        for (effect, is_valid) in [(Effect::NotApplied, false), (Effect::Unknown, true)] {
            let mut quota = with_one_lease();
            quota.released(1, Span::ms(3, 4), effect);
            quota.requested(2, Span::ms(5, 6), Effect::Applied);
            assert_eq!(quota.check().is_ok(), is_valid);
        }
    }

    #[test]
    fn the_list_has_exactly_the_leases_that_are_held() {
        let mut quota = with_one_lease();
        assert_eq!(quota.check_list(&[1]), Ok(()));
        for leases in [&[][..], &[1, 1], &[1, 2]] {
            assert!(quota.check_list(leases).is_err());
        }
        quota.released(1, Span::ms(3, 4), Effect::Applied);
        assert!(quota.check_list(&[1]).is_err());
    }

    #[test]
    fn a_rejection_needs_a_full_quota() {
        for (effect, is_valid) in [(Effect::Applied, false), (Effect::Unknown, true)] {
            let mut quota = with_one_lease();
            quota.released(1, Span::ms(3, 4), effect);
            quota.rejected(2, Span::ms(5, 6));
            assert_eq!(quota.check().is_ok(), is_valid);
        }
    }
}
