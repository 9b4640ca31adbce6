//! The sequencer's task: batches proposals into log entries, in order, and replies to the
//! submitters. Each transaction is proposed at most once.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use openraft::{Raft, impls::ProgressResponder};
use prost::Message;
use tenure_proto::internal as wire;
use tokio::{sync::mpsc, time::Instant};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    ENTRIES_IN_FLIGHT_MAX, Proposal, Rejection, Reply, SharedProposedCounts, SubmitError, lock,
};
use crate::{
    clock::ClusterClock,
    limits::{
        BASELINE_CLUSTER_VERSION, ENTRY_BYTES_MAX, ENTRY_TRANSACTIONS_MAX, RESTORE_REVISION_GAP,
        TRANSACTION_BYTES_MAX,
    },
    resolver::Resolver,
    state::StateMachine,
    txn::Op,
    types::{Command, LeaderId, Revision, TypeConfig},
};

pub(super) struct SequencerTask {
    pub(super) raft: Raft<TypeConfig, StateMachine>,
    pub(super) leader: LeaderId,
    pub(super) clock: Arc<ClusterClock>,
    pub(super) proposed: SharedProposedCounts,
    pub(super) resolver: Resolver,
    pub(super) next_revision: Revision,
    /// Each future replies to its entry's submitters, then yields whether the entry was applied.
    pub(super) in_flight: FuturesUnordered<BoxFuture<'static, bool>>,
}

impl SequencerTask {
    pub(super) async fn run(
        mut self,
        mut proposals: mpsc::Receiver<Proposal>,
        stop: CancellationToken,
        quiesced: DropGuard,
    ) {
        let mut deferred = None;
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                Some(applied) = self.in_flight.next(), if !self.in_flight.is_empty() => {
                    // After a failure the next revision is unknown, so stop this sequencer.
                    if !applied {
                        stop.cancel();
                    }
                }
                proposal = next_proposal(&mut deferred, &mut proposals),
                    if self.in_flight.len() < ENTRIES_IN_FLIGHT_MAX =>
                {
                    let Some(proposal) = proposal else { break };
                    if !self.propose(proposal, &mut deferred, &mut proposals).await {
                        stop.cancel();
                    }
                }
            }
        }
        drop(quiesced);
        proposals.close();
        while let Some(proposal) = next_proposal(&mut deferred, &mut proposals).await {
            let _ = proposal.reply.send(Err(SubmitError::NotActive.into()));
        }
        while self.in_flight.next().await.is_some() {}
    }

    /// Proposes one entry with `first` and the proposals queued behind it. Returns `false` if this
    /// sequencer must propose no further entries, because Raft has stopped or the entry is a
    /// restore.
    async fn propose(
        &mut self,
        first: Proposal,
        deferred: &mut Option<Proposal>,
        proposals: &mut mpsc::Receiver<Proposal>,
    ) -> bool {
        let mut batch = Batch::default();
        self.admit(first, &mut batch);
        while batch.restore.is_none()
            && batch.transactions.len() < ENTRY_TRANSACTIONS_MAX
            && batch.bytes + TRANSACTION_BYTES_MAX <= ENTRY_BYTES_MAX
            && let Ok(next) = proposals.try_recv()
        {
            if next.restore.is_some() && !batch.transactions.is_empty() {
                *deferred = Some(next);
                break;
            }
            self.admit(next, &mut batch);
        }
        if batch.transactions.is_empty() {
            return true;
        }
        lock(&self.proposed).add_batch(&batch);
        let command = wire::Command {
            format: batch
                .raise_cluster_version
                .unwrap_or(BASELINE_CLUSTER_VERSION),
            time_ms: self.clock.now_ms(),
            first_revision: self.next_revision - batch.transactions.len() as u64,
            transactions: batch.transactions,
            swap_in: batch.restore,
            time_ahead_ms: self.clock.recorded_offset_ms(),
        };
        let restores = command.swap_in.is_some();
        let replies = batch.replies;
        match propose(&self.raft, &self.leader, &command).await {
            Some(outcome) => {
                self.in_flight.push(Box::pin(async move {
                    let applied = outcome.await;
                    for (reply, revision) in replies {
                        let result = if applied {
                            Ok(revision)
                        } else {
                            Err(SubmitError::MaybeApplied.into())
                        };
                        let _ = reply.send(result);
                    }
                    applied
                }));
                !restores
            }
            None => {
                for (reply, _) in replies {
                    let _ = reply.send(Err(SubmitError::MaybeApplied.into()));
                }
                false
            }
        }
    }

    /// Assigns a revision to a transaction and adds it to the batch, or rejects it.
    fn admit(&mut self, proposal: Proposal, batch: &mut Batch) {
        let Proposal {
            txn,
            restore,
            deadline,
            reply,
        } = proposal;
        if reply.is_closed() {
            return;
        }
        if deadline <= Instant::now() {
            let _ = reply.send(Err(SubmitError::Expired.into()));
            return;
        }
        let staged = restore.as_ref().map(|restore| &restore.staged);
        let staged = staged.and_then(|(at, chunks)| self.resolver.newest_conflict(*at, chunks));
        let read_conflict = self.resolver.newest_conflict(txn.read_revision, &txn.reads);
        if let Some(changed) = read_conflict.max(staged) {
            let staged = staged.is_some();
            let _ = reply.send(Err(Rejection::Conflict { changed, staged }));
            return;
        }
        if let Some(restore) = restore {
            // Revisions only grow, so continue above those of the restored records.
            let Some(first) = first_restored_revision(self.next_revision.max(restore.revision))
            else {
                let _ = reply.send(Err(SubmitError::NotActive.into()));
                return;
            };
            self.next_revision = first;
            batch.restore = Some(restore.message);
        }
        let revision = self.next_revision;
        self.next_revision += 1;
        batch.bytes += txn.size_bytes();
        batch.raise_cluster_version = batch.raise_cluster_version.max(txn.raise_cluster_version);
        let mut ops = txn.ops;
        // The state machine assigns the same revision when it applies the entry, because the entry
        // carries its first revision.
        ops.extend(txn.at_revision.into_iter().map(|row| row.put(revision)));
        self.resolver.record(revision, &ops);
        batch.replies.push((reply, revision));
        batch.transactions.push(encode(ops));
    }
}

/// Returns the first revision of a restored state. It is above any revision that clients may have
/// seen since the backup, and differs between restores of one file. Returns `None` if the random
/// source fails.
pub(crate) fn first_restored_revision(revision: Revision) -> Option<Revision> {
    let mut random = [0; 8];
    aws_lc_rs::rand::fill(&mut random).ok()?;
    let random_offset = u64::from_le_bytes(random) % RESTORE_REVISION_GAP;
    Some(revision.saturating_add(RESTORE_REVISION_GAP + random_offset))
}

#[derive(Default)]
pub(super) struct Batch {
    pub(super) transactions: Vec<wire::Transaction>,
    replies: Vec<(Reply, Revision)>,
    pub(super) bytes: usize,
    restore: Option<wire::SwapIn>,
    raise_cluster_version: Option<u32>,
}

/// Returns the deferred proposal, or else the next queued one.
async fn next_proposal(
    deferred: &mut Option<Proposal>,
    proposals: &mut mpsc::Receiver<Proposal>,
) -> Option<Proposal> {
    match deferred.take() {
        Some(proposal) => Some(proposal),
        None => proposals.recv().await,
    }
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
