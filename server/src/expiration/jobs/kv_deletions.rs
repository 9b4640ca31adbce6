//! Emits the events for kv versions that `delete_version_after` has deleted.

use tenure_core::{
    event::{self, BackfillCursor},
    token::Context,
    types::UnixMillis,
};

use crate::{
    error::Error,
    expiration::job::{Job, JobKind, RunCondition, Shared, Step},
    limits::KV_DELETIONS_RESCAN_MS,
};

// The versions become unreadable on time even while expiration is suspended after a restore, so
// their events must be emitted then too.
pub(super) const JOB: JobKind = JobKind::new::<KvDeletions>("KvDeletions", RunCondition::Always);

#[derive(Default)]
struct KvDeletions {
    /// The time at which the next scan of the deletion-time index starts, so that it need not skip
    /// over the rows already deleted.
    from: UnixMillis,
    /// When to scan from the start again, to find rows that were committed after `from` had passed
    /// their deletion time.
    next_rescan: UnixMillis,
    backfill: Option<BackfillCursor>,
}

impl Job for KvDeletions {
    fn plan(
        &mut self,
        context: Context<'_>,
        _shared: &Shared,
        rows: usize,
    ) -> Result<Option<Step<'_>>, Error> {
        let now = context.now;
        if now >= self.next_rescan {
            self.from = UnixMillis::default();
            self.next_rescan = now.saturating_add_ms(KV_DELETIONS_RESCAN_MS);
        }
        let due = event::report_due_deletions(context, self.from, rows)?;
        if let Some(last) = due.response {
            return Ok(Some(Step::new(due.txn, move |_| self.from = last)));
        }
        self.from = now;
        let Some(plan) = event::backfill_deletions(context, self.backfill.as_ref(), rows)? else {
            return Ok(None);
        };
        let cursor = plan.response;
        Ok(Some(Step::new(plan.txn, move |_| self.backfill = cursor)))
    }
}
