//! Processes the cleanup queue. It deletes the tokens that were issued from a revoked path, such as
//! an auth method's login path, those of revoked entities, and the cubbyholes of removed tokens.

use std::collections::BTreeMap;

use tenure_core::{
    barrier::NameChain,
    state::{CleanupQueue, CleanupTask, View, key_of},
    token::{self, Context, EntityCursor, PathCursor, PathProgress},
};

use crate::{
    error::Error,
    expiration::job::{FirstRow, Job, JobKind, RunCondition, Shared, Step},
    random::SystemRandom,
};

pub(super) const JOB: JobKind = JobKind::new::<QueuedTasks>("CleanupQueue", RunCondition::Always);

#[derive(Default)]
struct QueuedTasks {
    path_cursors: BTreeMap<NameChain, PathCursor>,
    entity_cursor: Option<EntityCursor>,
    /// The task that was processed last.
    last_task: Option<CleanupTask>,
    /// The revision at which the queue was last found empty. The queue is not scanned again until a
    /// new task is committed, or failed tasks are released from the retry queue.
    empty_at_revision: Option<u64>,
}

impl QueuedTasks {
    /// Returns the next task that is not waiting in the retry queue, wrapping around at the end of
    /// the cleanup queue.
    fn next_task(&self, view: &View<'_>, shared: &Shared) -> Result<Option<CleanupTask>, Error> {
        let mut after = self.last_task.clone();
        let mut wrapped = false;
        loop {
            match token::next_cleanup_task(view, after.as_ref())? {
                Some(task) if is_deferred(&task, shared) => after = Some(task),
                Some(task) => return Ok(Some(task)),
                None if wrapped || after.is_none() => return Ok(None),
                None => (after, wrapped) = (None, true),
            }
        }
    }

    fn record_path(&mut self, path: NameChain, progress: PathProgress) {
        match progress {
            PathProgress::More(cursor) => self.path_cursors.insert(path.clone(), cursor),
            PathProgress::Done => self.path_cursors.remove(&path),
        };
        self.last_task = Some(CleanupTask::Path(path));
    }
}

/// Returns whether a task is waiting in the retry queue.
fn is_deferred(task: &CleanupTask, shared: &Shared) -> bool {
    shared
        .retry_queue
        .contains_row(|| key_of::<CleanupQueue>(task))
}

impl Job for QueuedTasks {
    fn plan(
        &mut self,
        context: Context<'_>,
        shared: &Shared,
        rows: usize,
    ) -> Result<Option<Step<'_>>, Error> {
        let last_queued = shared.deps.wakeup.last_cleanup_revision();
        if self
            .empty_at_revision
            .is_some_and(|revision| last_queued <= revision)
        {
            return Ok(None);
        }

        Ok(match self.next_task(context.view, shared)? {
            None => {
                self.empty_at_revision = Some(context.view.revision());
                None
            }
            Some(CleanupTask::Path(path)) => {
                let cursor = self.path_cursors.get(&path).cloned().unwrap_or_default();
                let plan = token::clean_up_path(context, &path, cursor, rows, &mut SystemRandom)?;
                Some(Step::new(plan.txn, move |_| {
                    self.record_path(path, plan.response);
                }))
            }
            Some(CleanupTask::Entities) => {
                let cursor = self.entity_cursor.clone();
                let plan = token::clean_up_entities(context, cursor, rows, &mut SystemRandom)?;
                Some(Step::new(plan.txn, move |_| {
                    self.entity_cursor = plan.response;
                    self.last_task = Some(CleanupTask::Entities);
                }))
            }
            Some(CleanupTask::Cubbyhole(token)) => {
                let is_deferred = |task: &CleanupTask| is_deferred(task, shared);
                let plan = token::clean_up_cubbyholes(context, token, rows, is_deferred)?;
                Some(Step::new(plan.txn, move |_| {
                    self.last_task = Some(CleanupTask::Cubbyhole(plan.response));
                }))
            }
        })
    }

    fn first_row(&self, context: Context<'_>, shared: &Shared) -> Result<Option<FirstRow>, Error> {
        let task = self.next_task(context.view, shared)?;
        Ok(task.map(|task| key_of::<CleanupQueue>(&task).into()))
    }

    fn on_retry(&mut self) {
        self.empty_at_revision = None;
    }
}
