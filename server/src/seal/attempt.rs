//! The key shares submitted to unseal this node. Verified shares are kept apart from those that
//! cannot be verified yet, so that fake shares from unauthenticated clients never mix with real
//! ones.

use std::net::IpAddr;

use tenure_core::barrier::shamir::Share;
use tonic::Code;

use crate::error::Error;

/// Whether a share is known to belong to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ShareValidity {
    /// The share's digest matches one of the share digests that the cluster stores.
    Verified,
    /// The share cannot be verified: this node has no digests of the cluster's shares, or its
    /// digests may predate a rekey.
    Unverified,
}

/// The shares submitted so far.
#[derive(Default)]
pub(super) struct UnsealAttempt {
    verified: Vec<SubmittedShare>,
    unverified: Vec<SubmittedShare>,
}

struct SubmittedShare {
    share: Share,
    source: Option<IpAddr>,
}

impl UnsealAttempt {
    /// Adds a share. Once its group (verified or unverified) reaches the threshold, returns that
    /// group's shares. Verified shares stay until they have been tried. Unverified ones are
    /// removed, so that later submissions do not mix with them.
    pub(super) fn add(
        &mut self,
        share: Share,
        validity: ShareValidity,
        source: Option<IpAddr>,
        threshold: u8,
    ) -> Option<Vec<Share>> {
        let submitted = self.group_mut(validity);
        // A duplicate share does not count.
        if !submitted.iter().any(|known| known.share == share) {
            submitted.push(SubmittedShare { share, source });
        }
        if submitted.len() < usize::from(threshold) {
            return None;
        }
        let complete = submitted
            .iter()
            .map(|submitted| submitted.share.clone())
            .collect();
        if validity == ShareValidity::Unverified {
            submitted.clear();
        }
        Some(complete)
    }

    /// Drops verified shares that a rekey has made invalid.
    pub(super) fn retain_valid(&mut self, is_valid: impl Fn(&Share) -> bool) {
        self.verified.retain(|submitted| is_valid(&submitted.share));
    }

    /// Records the result of trying `shares`. Verified shares are kept if it is worth retrying.
    pub(super) fn finish(
        &mut self,
        shares: &[Share],
        validity: ShareValidity,
        result: &Result<(), Error>,
    ) {
        match result {
            Ok(()) => self.clear(),
            Err(error)
                if validity == ShareValidity::Verified && error.code == Code::Unavailable => {}
            Err(_) => self.discard(shares),
        }
    }

    /// Drops shares that have been tried.
    fn discard(&mut self, shares: &[Share]) {
        self.verified
            .retain(|submitted| !shares.contains(&submitted.share));
        self.unverified
            .retain(|submitted| !shares.contains(&submitted.share));
    }

    /// Drops all shares.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Drops the shares that were submitted from this address. A client cannot reset other clients'
    /// shares.
    pub(super) fn reset_from(&mut self, source: Option<IpAddr>) {
        self.verified.retain(|submitted| submitted.source != source);
        self.unverified
            .retain(|submitted| submitted.source != source);
    }

    /// Returns the number of distinct shares in the larger group, verified or unverified.
    pub(super) fn progress(&self) -> u8 {
        let counted = self.verified.len().max(self.unverified.len());
        u8::try_from(counted).unwrap_or(u8::MAX)
    }

    fn group_mut(&mut self, validity: ShareValidity) -> &mut Vec<SubmittedShare> {
        match validity {
            ShareValidity::Verified => &mut self.verified,
            ShareValidity::Unverified => &mut self.unverified,
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_core::types::Secret;

    use super::*;

    fn share(byte: u8) -> Share {
        Secret::new(vec![byte; 33])
    }

    fn address(host: u8) -> Option<IpAddr> {
        Some([10, 0, 0, host].into())
    }

    #[test]
    fn verified_shares_are_kept_apart() {
        let mut attempt = UnsealAttempt::default();
        let mut submit = |byte: u8, validity| attempt.add(share(byte), validity, address(byte), 3);
        assert!(submit(1, ShareValidity::Verified).is_none());
        assert!(submit(9, ShareValidity::Unverified).is_none());
        assert!(submit(2, ShareValidity::Verified).is_none());
        assert!(
            submit(2, ShareValidity::Verified).is_none(),
            "a duplicate must not count"
        );
        let complete = submit(3, ShareValidity::Verified).unwrap();
        assert!(complete == [share(1), share(2), share(3)]);
        attempt.retain_valid(|submitted| *submitted != share(2));
        assert_eq!(attempt.progress(), 2);
        attempt.discard(&[share(1), share(3)]);
        assert_eq!(attempt.progress(), 1);
    }

    #[test]
    fn unverified_shares_are_tried_in_separate_sets() {
        let mut attempt = UnsealAttempt::default();
        let mut submit =
            |byte: u8| attempt.add(share(byte), ShareValidity::Unverified, address(byte), 2);
        assert!(submit(1).is_none());
        assert!(submit(2).unwrap() == [share(1), share(2)]);
        assert!(submit(3).is_none(), "a new set must start");
        assert!(submit(4).unwrap() == [share(3), share(4)]);
    }

    #[test]
    fn reset_drops_only_the_callers_shares() {
        let mut attempt = UnsealAttempt::default();
        attempt.add(share(1), ShareValidity::Verified, address(1), 3);
        attempt.add(share(2), ShareValidity::Verified, address(2), 3);
        attempt.reset_from(address(9));
        assert_eq!(attempt.progress(), 2);
        attempt.reset_from(address(1));
        assert_eq!(attempt.progress(), 1);
    }
}
