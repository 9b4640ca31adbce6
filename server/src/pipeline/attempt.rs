//! Chooses the state that each attempt of a call is planned on.
//!
//! A successful commit proves that a call was planned on the current state, so a call that is
//! expected to commit needs no quorum read. Any response without a commit, including an error, must
//! instead be computed on a state that a quorum has confirmed. A wrong expectation costs another
//! attempt, and never changes the result.

use super::Access;

/// How a call's next attempt is expected to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expectation {
    /// In a commit: the call is a write, and no attempt has suggested otherwise.
    Commit,
    /// In a response without a commit.
    Response,
    /// Probably in a commit, although the call is a read or has planned a response before.
    LikelyCommit,
}

/// The state that an attempt is planned on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StateSource {
    /// The applied state and the uncommitted writes of earlier calls, in the call's turn.
    Latest,
    /// This node's applied state, which may be stale.
    Applied,
    /// A state with every acknowledged write. Only this one can be used to respond without a commit.
    Confirmed,
}

/// Why a call is planned again.
#[derive(Clone, Copy, Debug)]
pub(super) enum Replan {
    /// The plan committed nothing, and its state was unconfirmed or had uncommitted rows.
    Unconfirmed,
    /// A row that the plan read has changed, or other calls are queued for a row that it writes.
    Conflict,
    /// The result of an external call has arrived.
    ExternalResult,
    /// The call has waited for an expiry, or for an earlier request with its request ID.
    Waited,
}

impl Expectation {
    /// Returns the expectation for a call's first attempt. A read is contended if similar reads have
    /// recently conflicted, for example by spending uses of one token.
    pub(super) fn new(access: Access, is_contended: bool) -> Self {
        match access {
            Access::Write => Self::Commit,
            _ if is_contended => Self::LikelyCommit,
            _ => Self::Response,
        }
    }

    /// Returns the expectation for the next attempt.
    pub(super) fn after(self, cause: Replan, access: Access) -> Self {
        match (self, cause) {
            (_, Replan::Unconfirmed) => Self::Response,
            (Self::Response, Replan::Conflict) => Self::LikelyCommit,
            (Self::Response, Replan::ExternalResult) if access == Access::Write => {
                Self::LikelyCommit
            }
            (_, Replan::Conflict | Replan::ExternalResult | Replan::Waited) => self,
        }
    }

    /// Returns the state to plan on. A call whose audit record is still to be written does not use
    /// the latest state: the record describes committed state, and is not written during a turn that
    /// other calls are waiting for.
    pub(super) fn state_source(self, needs_request_record: impl FnOnce() -> bool) -> StateSource {
        match self {
            Self::Response => StateSource::Confirmed,
            _ if !needs_request_record() => StateSource::Latest,
            Self::Commit => StateSource::Applied,
            Self::LikelyCommit => StateSource::Confirmed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Replan::*, StateSource::*, *};

    /// Returns the state of a call's attempt after `causes`, without and with an audit record to
    /// write.
    fn sources(access: Access, is_contended: bool, causes: &[Replan]) -> [StateSource; 2] {
        let first = Expectation::new(access, is_contended);
        let expectation = (causes.iter()).fold(first, |last, cause| last.after(*cause, access));
        [false, true].map(|needs_record| expectation.state_source(|| needs_record))
    }

    #[test]
    fn write_needs_no_quorum_read_until_it_plans_no_commit() {
        let write = |causes| sources(Access::Write, false, causes);
        assert_eq!(write(&[]), [Latest, Applied]);
        assert_eq!(
            write(&[Conflict, ExternalResult, Waited]),
            [Latest, Applied]
        );
        assert_eq!(write(&[Unconfirmed]), [Confirmed, Confirmed]);
        assert_eq!(write(&[Unconfirmed, Waited]), [Confirmed, Confirmed]);
        assert_eq!(write(&[Unconfirmed, Conflict]), [Latest, Confirmed]);
        assert_eq!(write(&[Unconfirmed, ExternalResult]), [Latest, Confirmed]);
    }

    #[test]
    fn read_uses_the_latest_state_only_under_contention() {
        for access in [Access::Read, Access::Local] {
            let read = |is_contended, causes| sources(access, is_contended, causes);
            assert_eq!(read(false, &[]), [Confirmed, Confirmed]);
            assert_eq!(
                read(false, &[ExternalResult, Waited]),
                [Confirmed, Confirmed]
            );
            assert_eq!(read(false, &[Conflict]), [Latest, Confirmed]);
            assert_eq!(read(true, &[]), [Latest, Confirmed]);
            assert_eq!(read(true, &[ExternalResult, Waited]), [Latest, Confirmed]);
            assert_eq!(read(true, &[Unconfirmed]), [Confirmed, Confirmed]);
        }
    }
}
