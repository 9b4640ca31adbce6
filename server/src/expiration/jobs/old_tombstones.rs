//! Deletes the path and entity tombstones that are past their retention period. They outlive the
//! stored tokens that they revoke, because batch tokens cannot be deleted.

use tenure_core::{
    barrier::NameChain,
    state::RevokedEntity,
    token::{self, Context, Plan, TokenError},
    types::UnixMillis,
};

use crate::{
    error::Error,
    expiration::job::{Job, JobKind, RunCondition, Shared, Step},
    limits::REVOKED_PATHS_SCAN_MS,
};

pub(super) const PATHS: JobKind = JobKind::new::<OldTombstones<NameChain>>(
    "OldPathTombstones",
    RunCondition::UnlessExpirationHeld,
);
pub(super) const ENTITIES: JobKind = JobKind::new::<OldTombstones<RevokedEntity>>(
    "OldEntityTombstones",
    RunCondition::UnlessExpirationHeld,
);

/// Checks a number of tombstones after a key, and responds with the last one checked.
type ScanStep<K> = fn(Context<'_>, Option<&K>, usize) -> Result<Plan<Option<K>>, TokenError>;

/// The key of a table of tombstones.
trait TombstoneKey: Sized + Send + Sync + 'static {
    const SCAN: ScanStep<Self>;
}

impl TombstoneKey for NameChain {
    const SCAN: ScanStep<Self> = token::queue_old_path_tombstones;
}

impl TombstoneKey for RevokedEntity {
    const SCAN: ScanStep<Self> = token::delete_old_entity_tombstones;
}

struct OldTombstones<K> {
    /// The tombstone that was scanned last, while a scan is in progress.
    last_scanned: Option<K>,
    next_scan: UnixMillis,
}

impl<K> Default for OldTombstones<K> {
    fn default() -> Self {
        Self {
            last_scanned: None,
            next_scan: UnixMillis::default(),
        }
    }
}

impl<K: TombstoneKey> Job for OldTombstones<K> {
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
        let plan = K::SCAN(context, self.last_scanned.as_ref(), rows)?;
        Ok(Some(Step::new(plan.txn, move |_| {
            if plan.response.is_none() {
                self.next_scan = now.saturating_add_ms(REVOKED_PATHS_SCAN_MS);
            }
            self.last_scanned = plan.response;
        })))
    }
}
