//! The results of planning a call. A plan returns everything that the pipeline must do for it, so a
//! discarded plan leaves nothing behind.

use tenure_backends::{
    LoginUser, Reply,
    follow_up::{AfterCommit, FollowUp},
};
use tenure_core::state::Txn;

use crate::error::Error;

/// A call's planned writes, and the response to return once they are committed.
pub struct Planned<A> {
    /// The writes, possibly none.
    pub txn: Txn,
    /// The response.
    pub response: A,
    /// The work that follows the commit.
    pub after_commit: AfterCommit,
}

impl<A> Planned<A> {
    /// Creates a plan that is complete once `txn` is committed.
    pub fn new(txn: Txn, response: A) -> Self {
        Self {
            txn,
            response,
            after_commit: AfterCommit::default(),
        }
    }

    /// Creates a plan without writes.
    pub fn read_only(response: A) -> Self {
        Self::new(Txn::default(), response)
    }

    /// Sets the work in an external system that the response waits for.
    pub fn with_follow_up(mut self, follow_up: Option<FollowUp>) -> Self {
        self.after_commit.follow_up = follow_up;
        self
    }

    /// Converts the response.
    pub fn map<B>(self, convert: impl FnOnce(A) -> B) -> Planned<B> {
        Planned {
            txn: self.txn,
            response: convert(self.response),
            after_commit: self.after_commit,
        }
    }
}

impl From<tenure_backends::Planned> for Planned<Reply> {
    fn from(planned: tenure_backends::Planned) -> Self {
        Self {
            txn: planned.txn,
            response: planned.reply,
            after_commit: planned.after_commit,
        }
    }
}

/// The plan of a call that needs no token. It may be a login, which can write although it fails.
pub struct UnauthenticatedPlan<A> {
    /// The plan, or the error for the caller.
    pub result: Result<Planned<A>, Error>,
    /// The writes to commit before the caller gets any error, including that of a later step.
    pub failure_writes: Txn,
    /// The user of a login that gets its token or waits for its codes.
    pub user: Option<LoginUser>,
}

impl<A> UnauthenticatedPlan<A> {
    /// Applies a further step to a successful plan. The failure writes survive the step's error.
    pub fn and_then<B>(
        self,
        step: impl FnOnce(Planned<A>) -> Result<Planned<B>, Error>,
    ) -> UnauthenticatedPlan<B> {
        UnauthenticatedPlan {
            result: self.result.and_then(step),
            failure_writes: self.failure_writes,
            user: self.user,
        }
    }

    /// Converts the response of a successful plan.
    pub fn map<B>(self, convert: impl FnOnce(A) -> B) -> UnauthenticatedPlan<B> {
        self.and_then(|planned| Ok(planned.map(convert)))
    }
}

/// Converts the result of a call that is not a login.
impl<A> From<Result<Planned<A>, Error>> for UnauthenticatedPlan<A> {
    fn from(result: Result<Planned<A>, Error>) -> Self {
        Self {
            result,
            failure_writes: Txn::default(),
            user: None,
        }
    }
}
