//! The sequencer's task: proposes the queue's batches as log entries, in order, and replies to the
//! submitters. Each transaction is proposed at most once.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{StreamExt, future::BoxFuture, stream::FuturesOrdered};
use openraft::{Raft, impls::ProgressResponder};
use prost::Message;
use tenure_platform::{pause_point, reached};
use tenure_proto::internal as wire;
use tokio::{
    task::yield_now,
    time::{Instant, sleep_until},
};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    SharedProposedCounts, SharedQueue, SubmitError, lock,
    queue::{Batch, Step},
};
use crate::{
    clock::ClusterClock,
    limits::{BASELINE_CLUSTER_VERSION, RESTORE_REVISION_GAP},
    state::StateMachine,
    txn::Op,
    types::{Command, LeaderId, Revision, TypeConfig},
};

/// Limits of [`SequencerTask::gather`]. More rounds measured no faster.
const GATHER_ROUNDS_MAX: usize = 4;
const GATHER_TIME_MAX: Duration = Duration::from_millis(5);

pub(super) struct SequencerTask {
    pub(super) raft: Raft<TypeConfig, StateMachine>,
    pub(super) leader: LeaderId,
    pub(super) clock: Arc<ClusterClock>,
    pub(super) proposed: SharedProposedCounts,
    pub(super) queue: Arc<SharedQueue>,
    /// Each future replies to its entry's submitters, then yields whether the entry was applied.
    pub(super) in_flight: FuturesOrdered<BoxFuture<'static, bool>>,
}

impl SequencerTask {
    pub(super) async fn run(mut self, stop: CancellationToken, quiesced: DropGuard) {
        loop {
            self.gather().await;
            if stop.is_cancelled() {
                break;
            }

            let step = self.queue.lock().next_step(Instant::now());
            let due = match step {
                Step::Propose(batch) => {
                    self.queue.progress.notify_waiters();
                    pause_point("sequencer took a batch").await;
                    if !self.propose(batch).await {
                        stop.cancel();
                    }
                    continue;
                }
                Step::Wait(due) => due,
            };

            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                Some(applied) = self.in_flight.next(), if !self.in_flight.is_empty() => {
                    pause_point("sequencer sent replies").await;
                    if applied {
                        let rows = self.queue.lock().mark_applied();
                        self.queue.progress.notify_waiters();
                        drop(rows);
                        pause_point("sequencer released uncommitted rows").await;
                    } else {
                        // The next revision is unknown, and queued transactions may have read the
                        // entry's writes.
                        reached("proposed entry failed");
                        stop.cancel();
                    }
                }
                () = self.queue.wakeup.notified() => {}
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
            }
        }

        drop(quiesced);
        pause_point("sequencer stopped").await;
        self.queue.lock().close();
        self.queue.progress.notify_waiters();
        while self.in_flight.next().await.is_some() {}
    }

    /// Lets the requests that are ready to run add their transactions, for as long as some do. An
    /// entry costs far more than a transaction, and this takes no time on an idle node.
    async fn gather(&mut self) {
        let started = Instant::now();
        let mut before = 0;

        for _ in 0..GATHER_ROUNDS_MAX {
            let queued = self.queue.lock().queued();
            if queued == before || started.elapsed() > GATHER_TIME_MAX {
                return;
            }

            before = queued;
            yield_now().await;
        }
    }

    /// Proposes one entry. Returns `false` if this sequencer must propose no further entries,
    /// because Raft has stopped or the entry is a restore.
    async fn propose(&mut self, batch: Batch) -> bool {
        let mut command = wire::Command {
            format: BASELINE_CLUSTER_VERSION,
            time_ms: batch.time_ms,
            first_revision: batch.first_revision,
            transactions: Vec::with_capacity(batch.transactions.len()),
            swap_in: batch.restore.map(|message| *message),
            time_ahead_ms: self.clock.recorded_offset_ms(),
        };
        let restores = command.swap_in.is_some();

        let mut replies = Vec::with_capacity(batch.transactions.len());
        let now = Instant::now();
        {
            let mut proposed = lock(&self.proposed);
            proposed.entries += 1;
            for (queued, revision) in batch.transactions.into_iter().zip(batch.first_revision..) {
                if queued.is_abandoned(now) {
                    reached("abandoned transaction dropped");
                    let _ = queued.reply.send(Err(SubmitError::Expired));
                    // An empty transaction keeps the revisions of the following ones.
                    command.transactions.push(wire::Transaction::default());
                    command.swap_in = None;
                    continue;
                }

                proposed.add_transaction(&queued.ops);
                command.format = command
                    .format
                    .max(queued.raise_cluster_version.unwrap_or(0));
                command.transactions.push(encode(queued.ops));
                replies.push((queued.reply, revision));
            }
        }

        // If Raft has stopped, the replies are dropped, which submitters take as an unknown outcome.
        let Some(outcome) = propose(&self.raft, &self.leader, &command).await else {
            return false;
        };

        self.in_flight.push_back(Box::pin(async move {
            let applied = outcome.await;
            for (reply, revision) in replies {
                let _ = reply.send(applied.then_some(revision).ok_or(SubmitError::MaybeApplied));
            }
            applied
        }));

        !restores
    }
}

/// Returns the first revision of a restored state. It is above any revision that clients may have
/// seen since the backup, and differs between restores of one file. Returns `None` if the random
/// source fails.
pub(crate) fn first_restored_revision(revision: Revision) -> Option<Revision> {
    let mut random = [0; 8];
    tenure_platform::fill_random(&mut random).ok()?;
    let random_offset = u64::from_le_bytes(random) % RESTORE_REVISION_GAP;
    Some(revision.saturating_add(RESTORE_REVISION_GAP + random_offset))
}

/// Proposes an entry that Raft accepts only while this node leads in the term of `leader`. The
/// returned future yields whether it was applied. Returns `None` if Raft has stopped.
pub async fn propose(
    raft: &Raft<TypeConfig, StateMachine>,
    leader: &LeaderId,
    command: &wire::Command,
) -> Option<impl Future<Output = bool> + Send + 'static> {
    let bytes = Bytes::from(command.encode_to_vec());
    let (responder, outcome) = ProgressResponder::complete_only();
    raft.write(Command(bytes))
        .with_leader(*leader)
        .responder(responder)
        .await
        .ok()?;
    Some(async move {
        match outcome.await {
            Ok(Ok(_)) => true,
            Ok(Err(error)) => {
                tracing::debug!(%error, "log entry was not applied");
                false
            }
            // Raft has stopped.
            Err(_) => false,
        }
    })
}

pub(crate) fn encode(ops: Vec<Op>) -> wire::Transaction {
    use wire::operation::Operation;

    let operations = ops
        .into_iter()
        .map(|op| wire::Operation {
            operation: Some(match op {
                Op::Put {
                    key,
                    value,
                    create_revision,
                } => Operation::Put(wire::Put {
                    key,
                    value,
                    create_revision,
                }),
                Op::Delete(key) => Operation::Delete(key),
                Op::DeleteRange(start, end) => {
                    Operation::DeleteRange(wire::KeyRange { start, end })
                }
            }),
        })
        .collect();

    wire::Transaction { operations }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_restores_of_a_file_share_revisions() {
        let [one, other] = [first_restored_revision(7), first_restored_revision(7)];
        assert_ne!(one, other);
        let gap = 7 + RESTORE_REVISION_GAP..7 + 2 * RESTORE_REVISION_GAP;
        for first in [one, other] {
            assert!(first.is_some_and(|first| gap.contains(&first)));
        }
    }
}
