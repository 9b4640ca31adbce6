//! The key shares submitted to unseal this node. Verified shares are kept apart from those that
//! cannot be verified yet, so that fake shares from unauthenticated clients never mix with real
//! ones.

use std::net::IpAddr;

use tenure_core::barrier::shamir::Share;

/// Whether a share is known to belong to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// Its digest matches one of the cluster's.
    Right,
    /// It cannot be verified: there are no digests, or they may predate a rekey.
    Unjudged,
}

/// The shares submitted so far.
#[derive(Default)]
pub(super) struct Attempt {
    right: Vec<Given>,
    unjudged: Vec<Given>,
}

struct Given {
    share: Share,
    by: Option<IpAddr>,
}

impl Attempt {
    /// Adds a share. Once its group reaches the threshold, returns that group's shares. Verified
    /// shares stay until they have been tried. Unverified ones are removed, so that later
    /// submissions do not mix with them.
    pub(super) fn add(
        &mut self,
        share: Share,
        standing: Standing,
        by: Option<IpAddr>,
        threshold: u8,
    ) -> Option<Vec<Share>> {
        let given = self.of(standing);
        // A duplicate share does not count.
        if !given.iter().any(|known| known.share == share) {
            given.push(Given { share, by });
        }
        if given.len() < usize::from(threshold) {
            return None;
        }
        let complete = given.iter().map(|given| given.share.clone()).collect();
        if standing == Standing::Unjudged {
            given.clear();
        }
        Some(complete)
    }

    /// Drops verified shares that a rekey has made invalid.
    pub(super) fn judge_again(&mut self, is_right: impl Fn(&Share) -> bool) {
        self.right.retain(|given| is_right(&given.share));
    }

    /// Drops shares that have been tried.
    pub(super) fn judged(&mut self, shares: &[Share]) {
        self.right.retain(|given| !shares.contains(&given.share));
        self.unjudged.retain(|given| !shares.contains(&given.share));
    }

    /// Drops all shares.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Drops the shares that were submitted from this address. A client cannot reset other clients'
    /// shares.
    pub(super) fn take_back(&mut self, by: Option<IpAddr>) {
        self.right.retain(|given| given.by != by);
        self.unjudged.retain(|given| given.by != by);
    }

    /// Returns the number of distinct shares in the larger group.
    pub(super) fn progress(&self) -> u8 {
        let counted = self.right.len().max(self.unjudged.len());
        u8::try_from(counted).unwrap_or(u8::MAX)
    }

    fn of(&mut self, standing: Standing) -> &mut Vec<Given> {
        match standing {
            Standing::Right => &mut self.right,
            Standing::Unjudged => &mut self.unjudged,
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_core::types::Secret;

    use super::*;

    fn share(of: u8) -> Share {
        Secret::new(vec![of; 33])
    }

    fn at(host: u8) -> Option<IpAddr> {
        Some([10, 0, 0, host].into())
    }

    #[test]
    fn right_shares_are_kept_apart() {
        let mut attempt = Attempt::default();
        let mut give = |of: u8, standing| attempt.add(share(of), standing, at(of), 3);
        assert!(give(1, Standing::Right).is_none());
        assert!(give(9, Standing::Unjudged).is_none());
        assert!(give(2, Standing::Right).is_none());
        assert!(
            give(2, Standing::Right).is_none(),
            "a duplicate must not count"
        );
        let complete = give(3, Standing::Right).unwrap();
        assert!(complete == [share(1), share(2), share(3)]);
        attempt.judge_again(|given| *given != share(2));
        assert_eq!(attempt.progress(), 2);
        attempt.judged(&[share(1), share(3)]);
        assert_eq!(attempt.progress(), 1);
    }

    #[test]
    fn what_nobody_can_judge_is_tried_alone() {
        let mut attempt = Attempt::default();
        let mut give = |of: u8| attempt.add(share(of), Standing::Unjudged, at(of), 2);
        assert!(give(1).is_none());
        assert!(give(2).unwrap() == [share(1), share(2)]);
        assert!(give(3).is_none(), "a new set must start");
        assert!(give(4).unwrap() == [share(3), share(4)]);
    }

    #[test]
    fn nobody_takes_back_what_others_gave() {
        let mut attempt = Attempt::default();
        attempt.add(share(1), Standing::Right, at(1), 3);
        attempt.add(share(2), Standing::Right, at(2), 3);
        attempt.take_back(at(9));
        assert_eq!(attempt.progress(), 2);
        attempt.take_back(at(1));
        assert_eq!(attempt.progress(), 1);
    }
}
