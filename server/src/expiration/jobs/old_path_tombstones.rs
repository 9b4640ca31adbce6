//! Queues the deletion of path tombstones that are past their retention period. A path tombstone
//! revokes all tokens that were issued from a path, such as an auth method's login path.

use tenure_core::{
    barrier::NameChain,
    token::{self, Context},
    types::UnixMillis,
};

use crate::{
    error::Error,
    expiration::job::{Job, JobKind, RunCondition, Shared, Step},
    limits::REVOKED_PATHS_SCAN_MS,
};

pub(super) const JOB: JobKind =
    JobKind::new::<OldPathTombstones>("OldPathTombstones", RunCondition::UnlessExpirationHeld);

#[derive(Default)]
struct OldPathTombstones {
    /// The tombstone that was scanned last, while a scan is in progress.
    last_scanned: Option<NameChain>,
    next_scan: UnixMillis,
}

impl Job for OldPathTombstones {
    fn plan(
        &mut self,
        context: Context<'_>,
        _shared: &Shared,
        rows: usize,
    ) -> Result<Option<Step<'_>>, Error> {
        let now = context.now;
        if now < self.next_scan {
            return Ok(None);
        }
        let plan = token::queue_old_path_tombstones(context, self.last_scanned.as_ref(), rows)?;
        Ok(Some(Step::new(plan.txn, move |_| {
            if plan.response.is_none() {
                self.next_scan = now.saturating_add_ms(REVOKED_PATHS_SCAN_MS);
            }
            self.last_scanned = plan.response;
        })))
    }
}
