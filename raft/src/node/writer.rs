//! Submits transactions to the active node's sequencer, and waits for their outcomes.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep_until};

use super::{Active, Core, Node};
use crate::{
    batch::{Outcome, Proposal, Rejection, SubmitError},
    limits::BACKLOG_WAIT_MS_MAX,
    txn::Txn,
    types::Revision,
    uncommitted::{Basis, Uncommitted, Visibility},
};

/// A handle for writing during one activation of a node. Uncommitted revisions have a meaning only
/// within that activation.
pub struct Writer<'a> {
    node: &'a Node,
    core: &'a Core,
    pub(super) active: Arc<Active>,
}

/// A transaction that has its place in the commit order. It may commit even if this is dropped.
#[must_use]
pub struct Sequenced<'a> {
    node: &'a Node,
    outcome: Outcome,
    deadline: Instant,
}

impl Node {
    /// Returns the writer of the current activation, if there is one.
    pub fn writer(&self) -> Option<Writer<'_>> {
        Some(Writer {
            node: self,
            core: self.core()?,
            active: self.shared.active.load_full()?,
        })
    }

    /// Returns whether this node is active, and writes arrive faster than they commit.
    pub fn has_write_backlog(&self) -> bool {
        let active = self.shared.active.load();
        active
            .as_ref()
            .is_some_and(|active| active.sequencer.is_congested())
            && self.is_active()
    }

    /// Sets whether this activation accepts only a few ordinary writes at a time.
    /// Background work that waits for each of its commits then gets a larger share of them.
    pub fn throttle_writes(&self, is_throttled: bool) {
        if let Some(active) = &*self.shared.active.load() {
            active.sequencer.throttle(is_throttled);
        }
    }

    /// Commits a transaction that was planned on the applied state, and waits until it is applied
    /// locally. On a conflict, waits until the conflicting write is applied, so that a new view
    /// includes it.
    ///
    /// # Errors
    /// See [`SubmitError`]. Every error except `MaybeApplied` guarantees that nothing was applied.
    pub async fn submit(&self, txn: Txn, deadline: Instant) -> Result<Revision, SubmitError> {
        let writer = self.writer().ok_or(SubmitError::NotActive)?;
        match writer
            .sequence(txn, None, Visibility::AfterCommit, deadline)
            .await
        {
            Ok(sequenced) => sequenced.committed().await,
            Err(Rejection::Conflict(conflict)) => {
                writer.wait_until_applied(conflict.newest, deadline).await?;
                Err(SubmitError::Conflict)
            }
            Err(rejection) => Err(rejection.into()),
        }
    }

    /// Waits until the deadline passes, and then returns true, or until this node is no longer
    /// active. The first check is after one leader lease period.
    async fn is_active_until(&self, deadline: Instant) -> bool {
        let lease = self.shared.config.timing.lease();
        let mut check_at = Instant::now() + lease;
        while check_at < deadline {
            sleep_until(check_at).await;
            if !self.is_sequencing() {
                return false;
            }
            check_at = Instant::now() + lease / 4;
        }
        sleep_until(deadline).await;
        true
    }
}

impl<'a> Writer<'a> {
    /// Returns the writes that are sequenced but not known to be applied, unless this activation
    /// has ended.
    pub fn uncommitted(&self) -> Option<Uncommitted> {
        self.active.sequencer.uncommitted()
    }

    /// Gives a transaction the next revision. If it was planned on a view with uncommitted writes,
    /// `basis` must be that view's, taken after the last read.
    ///
    /// While its lane of the queue is full, the transaction waits outside, where it is dropped with
    /// its caller. It waits for at most half of the remaining time, so that the caller can still be
    /// told that nothing was applied.
    ///
    /// # Errors
    /// See [`Rejection`].
    pub async fn sequence(
        &self,
        txn: Txn,
        basis: Option<Basis>,
        visibility: Visibility,
        deadline: Instant,
    ) -> Result<Sequenced<'a>, Rejection> {
        if txn.raise_cluster_version.is_none() && self.node.is_below_minimum_version() {
            return Err(SubmitError::NotActive.into());
        }

        let sequenced = self.active.sequencer.sequence(Proposal {
            txn,
            basis,
            visibility,
            restore: None,
            deadline,
        });

        let give_up = async {
            let now = Instant::now();
            let wait = Duration::from_millis(BACKLOG_WAIT_MS_MAX).min((deadline - now) / 2);
            if self.node.is_active_until(now + wait).await {
                SubmitError::Overloaded
            } else {
                SubmitError::NotActive
            }
        };

        let outcome = tokio::select! {
            biased;
            outcome = sequenced => outcome?,
            error = give_up => return Err(error.into()),
        };

        Ok(Sequenced {
            node: self.node,
            outcome,
            deadline,
        })
    }

    /// Waits until the state has reached a revision that this writer's sequencer assigned.
    ///
    /// # Errors
    /// The deadline passed, or the revision may never be reached because the activation ended or
    /// the leader lost its quorum.
    pub async fn wait_until_applied(
        &self,
        revision: Revision,
        deadline: Instant,
    ) -> Result<(), SubmitError> {
        let mut applied = self.core.state.watch_applied();
        tokio::select! {
            biased;
            _ = applied.wait_for(|position| position.revision >= revision) => Ok(()),
            () = self.active.sequencer.stopping() => Err(SubmitError::NotActive),
            is_active = self.node.is_active_until(deadline) => {
                if is_active {
                    Err(SubmitError::Expired)
                } else {
                    Err(SubmitError::NotActive)
                }
            }
        }
    }
}

impl Sequenced<'_> {
    /// Returns the transaction's revision once it is applied locally.
    ///
    /// # Errors
    /// See [`SubmitError`]. Every error except `MaybeApplied` guarantees that nothing was applied.
    pub async fn committed(self) -> Result<Revision, SubmitError> {
        tokio::select! {
            biased;
            outcome = self.outcome => outcome.unwrap_or(Err(SubmitError::MaybeApplied)),
            // The entry may be in the log, and a later leader may still commit it.
            _ = self.node.is_active_until(self.deadline) => Err(SubmitError::MaybeApplied),
        }
    }
}
