//! Finishes the deletion of namespaces. It passes over their queue and skips those that must wait, so
//! that none blocks another.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tenure_core::{
    namespace::{self, DeletionStep, DeletionWait},
    state::{DeletionQueue, PendingDeletion, Txn, key_of},
    token::Context,
    types::NamespaceId,
};
use tokio::time::Instant;

use crate::{
    error::Error,
    expiration::job::{FirstRow, Job, JobKind, RunCondition, Shared, Step},
    limits::REVOCATION_BACKLOG_MS,
    problems::Problems,
    random::SystemRandom,
};

pub(super) const JOB: JobKind =
    JobKind::new::<NamespaceDeletions>("NamespaceDeletions", RunCondition::Always);

/// Problem kind: a deletion has been waiting for too long.
const STUCK: &str = "namespace_deletion_stuck";
const STUCK_AFTER: Duration = Duration::from_millis(REVOCATION_BACKLOG_MS);

/// The maximum number of waiting namespaces that one step checks.
const STEP_CHECKS_MAX: usize = 32;
/// The pause after a pass, as a multiple of the time that it spent on waiting namespaces.
const PAUSE_FACTOR: u32 = 20;

#[derive(Default)]
struct NamespaceDeletions {
    /// The last namespace that this pass has skipped.
    cursor: Option<NamespaceId>,
    /// The time that this pass has spent on waiting namespaces.
    checking_time: Duration,
    next_pass: Option<Instant>,
    /// The revision at which the queue was last found empty.
    empty_at_revision: Option<u64>,
    /// Since when each namespace has been waiting, and the latest reason.
    waiting: BTreeMap<NamespaceId, (Instant, DeletionWait)>,
    /// Set while the problem is reported.
    report: Option<StuckReport>,
}

/// Clears the problem when it is dropped, as it is when the node stops being active.
struct StuckReport(Arc<Problems>);

impl Drop for StuckReport {
    fn drop(&mut self) {
        self.0.clear(STUCK);
    }
}

impl NamespaceDeletions {
    fn is_idle(&self, shared: &Shared) -> bool {
        let last_queued = shared.deps.wakeup.last_cleanup_revision();

        self.empty_at_revision
            .is_some_and(|revision| last_queued <= revision)
            || self.next_pass.is_some_and(|at| Instant::now() < at)
    }

    /// Returns the next transaction for a namespace, or records why it is waiting.
    fn plan_one(&mut self, context: Context<'_>, id: NamespaceId) -> Result<Option<Txn>, Error> {
        let started = Instant::now();
        let mark = context.view.mark_reads();

        match namespace::continue_deletion(context, id, &mut SystemRandom)? {
            DeletionStep::Commit(txn) => {
                self.waiting.remove(&id);
                Ok(Some(txn))
            }
            DeletionStep::Waiting(reason) => {
                // The next namespace's step must not conflict with changes in this one.
                context.view.forget_reads_since(mark);
                self.waiting.entry(id).or_insert((started, reason)).1 = reason;
                self.checking_time += started.elapsed();
                Ok(None)
            }
        }
    }

    fn finish_pass(&mut self, revision: u64, problems: &Arc<Problems>) {
        self.empty_at_revision = self.cursor.take().is_none().then_some(revision);
        self.next_pass =
            Some(Instant::now() + std::mem::take(&mut self.checking_time) * PAUSE_FACTOR);

        let mut stuck = self
            .waiting
            .iter()
            .filter(|(_, (since, _))| since.elapsed() >= STUCK_AFTER);
        let Some((id, (_, reason))) = stuck.next() else {
            self.report = None;
            return;
        };

        let count = 1 + stuck.count();
        problems.set(
            STUCK,
            format!(
                "Overdue namespace deletions: {count}. In the namespace with ID {id}, {reason}."
            ),
        );
        self.report
            .get_or_insert_with(|| StuckReport(Arc::clone(problems)));
    }
}

fn queue_key(id: NamespaceId) -> bytes::Bytes {
    key_of::<DeletionQueue>(&PendingDeletion::Namespace(id))
}

impl Job for NamespaceDeletions {
    fn plan(
        &mut self,
        context: Context<'_>,
        shared: &Shared,
        _rows: usize,
    ) -> Result<Option<Step<'_>>, Error> {
        if self.is_idle(shared) {
            return Ok(None);
        }

        for _ in 0..STEP_CHECKS_MAX {
            let Some(id) = namespace::next_deletion(context.view, self.cursor)? else {
                self.finish_pass(context.view.revision(), &shared.deps.problems);
                return Ok(None);
            };

            if !shared.retry_queue.contains_row(|| queue_key(id))
                && let Some(txn) = self.plan_one(context, id)?
            {
                return Ok(Some(Step::new(txn, |_| {})));
            }

            self.cursor = Some(id);
        }

        Ok(Some(Step::new(Txn::default(), |_| {})))
    }

    fn first_row(&self, context: Context<'_>, _shared: &Shared) -> Result<Option<FirstRow>, Error> {
        let next = namespace::next_deletion(context.view, self.cursor)?;
        Ok(next.map(|id| queue_key(id).into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_long_wait_is_a_problem_while_the_job_runs() {
        let problems = Arc::new(Problems::default());
        let id = NamespaceId::from_slice(&[1; 16]).unwrap();
        let mut job = NamespaceDeletions::default();
        job.waiting
            .insert(id, (Instant::now(), DeletionWait::Credentials));

        job.finish_pass(1, &problems);
        assert!(problems.all().is_empty());

        tokio::time::advance(STUCK_AFTER).await;
        job.finish_pass(1, &problems);
        assert!(problems.all()[0].text.contains(&id.to_string()));

        drop(job);
        assert!(problems.all().is_empty());
    }
}
