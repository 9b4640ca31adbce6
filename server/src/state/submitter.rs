//! Takes one request's transaction to the sequencer, over as many attempts as it needs.
//!
//! A request is planned on the latest state: the applied state and the uncommitted writes of
//! earlier requests. It then conflicts only with requests that are planned at the same moment, and
//! those [take turns](super::contention).

use std::{sync::LazyLock, time::Duration};

use bytes::Bytes;
use prometheus_client::metrics::counter::Counter;
use tenure_core::{
    barrier::Barrier,
    state::{Txn, ViewReadSet},
};
use tenure_platform::{pause_point, reached};
use tenure_raft::{
    batch::{Rejection, SubmitError},
    node::Writer,
    txn::{Lane, Op},
    types::Revision,
    uncommitted::{Basis, Visibility},
};
use tokio::time::Instant;

use super::{ConflictRetries, Pinned, State, StateView, contention::Turn, transaction};
use crate::error::Error;

/// How long a turn may last while its holder waits for a commit, unless the holder extends it.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(1);

/// Returns the counter of transactions that were discarded and planned again.
pub fn conflict_counter() -> &'static Counter {
    static COUNTER: LazyLock<Counter> = LazyLock::new(Counter::default);
    &COUNTER
}

/// A planned transaction in the sequencer's form.
pub(crate) struct Prepared {
    txn: tenure_raft::txn::Txn,
    basis: Option<Basis>,
    visibility: Visibility,
}

impl Prepared {
    /// Prepares a transaction. `basis` is that of the state it was planned on, after planning.
    pub fn new(
        reads: ViewReadSet,
        txn: Txn,
        basis: Option<Basis>,
        barrier: &Barrier,
    ) -> Result<Self, Error> {
        let visibility = if txn.is_readable_before_commit() {
            Visibility::Immediate
        } else {
            Visibility::AfterCommit
        };
        Ok(Self {
            txn: transaction(reads, txn, barrier)?,
            basis,
            visibility,
        })
    }

    /// Lets the transaction use the capacity that is reserved for revocations, whatever its size.
    pub fn into_revocation(mut self) -> Self {
        self.txn.lane = Lane::Revocation;
        self
    }

    /// Returns the total size of the written keys and values.
    pub fn size_bytes(&self) -> usize {
        self.txn.size_bytes()
    }
}

/// One request's attempts to commit.
pub(crate) struct Submitter<'a> {
    state: &'a State,
    deadline: Instant,
    /// The activation whose uncommitted writes the current attempt has seen.
    writer: Option<Writer<'a>>,
    /// The storage key of the row that this request contends for.
    contended: Option<Bytes>,
    turn: Option<Turn<'a>>,
    /// A conflicting write that the next attempt can read only once it is applied.
    must_be_applied: Option<Revision>,
    backoff: ConflictRetries,
}

impl<'a> Submitter<'a> {
    /// Starts a request, which is expected to contend for the row with key `contended`, if given.
    pub fn new(state: &'a State, contended: Option<Bytes>, deadline: Instant) -> Self {
        Self {
            state,
            deadline,
            writer: None,
            contended,
            turn: None,
            must_be_applied: None,
            backoff: ConflictRetries::default(),
        }
    }

    /// Returns the key of the row that this request contends for.
    pub fn contended_key(&self) -> Option<&Bytes> {
        self.contended.as_ref()
    }

    /// Waits for this request's turn, if it needs one, and pins the latest state. A plan on that
    /// state must be passed to [`Self::submit`] or [`Self::discard`].
    pub async fn pin_latest(&mut self) -> Result<Pinned, Error> {
        self.wait_for_turn().await;
        if let Some(revision) = self.must_be_applied.take() {
            // Requests that bypassed the queue would wait for this commit too, and then race.
            let applied = self.wait_until_applied(revision);
            match &self.turn {
                Some(turn) => Box::pin(turn.hold_during(applied, COMMIT_WAIT_MAX)).await,
                None => applied.await,
            }
        }

        self.writer = self.state.node.writer();
        let uncommitted = self.writer.as_ref().and_then(Writer::uncommitted);
        if self.turn.is_none() {
            pause_point("uncommitted rows taken").await;
        }

        let mut pinned = self.state.pin_local(self.deadline).await?;
        if let Some(uncommitted) = uncommitted {
            pinned.state = StateView(pinned.state.0.with(uncommitted));
        }
        Ok(pinned)
    }

    /// Prepares another attempt for a caller that plans only on the applied state. Waits for a turn
    /// and then for all earlier writes, while later writers of the contended row wait.
    pub async fn wait_for_earlier_writes(&mut self) {
        self.wait_for_turn().await;
        self.must_be_applied = None;
        self.writer = self.state.node.writer();
        if let Some(uncommitted) = self.writer.as_ref().and_then(Writer::uncommitted) {
            let revision = uncommitted.revision();
            drop(uncommitted);
            self.wait_until_applied(revision).await;
        }
    }

    /// Ends an attempt that commits nothing. If it read uncommitted rows, its result must not be
    /// used: this then waits until they are applied, and returns true.
    pub async fn discard(&mut self, basis: Option<Basis>) -> bool {
        self.turn = None;
        let Some(revision) = basis.and_then(|basis| basis.depends_on) else {
            return false;
        };
        reached("plan on uncommitted rows discarded");
        self.wait_until_applied(revision).await;
        pause_point("discarded plan woken by apply").await;
        true
    }

    /// Commits a transaction, and waits until it is applied locally.
    ///
    /// # Errors
    /// See [`SubmitError`]. After a conflict, plan again on [`Self::pin_latest`].
    pub async fn submit(&mut self, prepared: Prepared) -> Result<Revision, SubmitError> {
        let Prepared {
            txn,
            basis,
            visibility,
        } = prepared;

        // Requests that are queued for a row arrived earlier, so do not overtake them.
        let written = txn.ops.iter().filter_map(|op| match op {
            Op::Put { key, .. } | Op::Delete(key) => Some(key),
            Op::DeleteRange(..) => None,
        });
        if self.turn.is_none()
            && let Some(key) = self.state.contention.first_queued(written)
        {
            self.contended = Some(key);
            conflict_counter().inc();
            return Err(SubmitError::Conflict);
        }

        if basis.is_none() {
            self.writer = self.state.node.writer();
        }
        let writer = self.writer.as_ref().ok_or(SubmitError::NotActive)?;

        let conflict = match writer.sequence(txn, basis, visibility, self.deadline).await {
            Ok(sequenced) => {
                self.turn = None;
                pause_point("transaction sequenced").await;
                return sequenced.committed().await;
            }
            Err(Rejection::Conflict(conflict)) => conflict,
            Err(rejection) => {
                self.turn = None;
                return Err(rejection.into());
            }
        };

        reached("transaction conflicted");
        conflict_counter().inc();
        self.contended = conflict.key;
        self.must_be_applied = conflict.newest_hidden;

        // A request keeps its turn for the first retries, even if the conflict is on another row.
        if self.backoff.will_wait() {
            self.turn = None;
        }
        self.backoff.wait(self.deadline).await;
        Err(SubmitError::Conflict)
    }

    async fn wait_for_turn(&mut self) {
        if self.turn.is_none()
            && let Some(key) = self.contended.clone()
        {
            let state = self.state;
            self.turn = Some(state.contention.wait_for_turn(key, self.deadline).await);
        }
    }

    /// Waits until a revision is applied, or until this node cannot commit. The caller plans again
    /// in either case, until its deadline passes or the sequencer stops.
    async fn wait_until_applied(&self, revision: Revision) {
        if let Some(turn) = &self.turn {
            turn.extend(COMMIT_WAIT_MAX);
        }
        if let Some(writer) = &self.writer {
            let _ = writer.wait_until_applied(revision, self.deadline).await;
        }
    }
}
