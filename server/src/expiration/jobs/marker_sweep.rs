//! Cleans up after tokens that were revoked without their children, which stay valid as orphans. An
//! orphan marker records each such revocation. This job deletes the revoked token's leases, and
//! deletes the marker once the token has no leases or children left.

use tenure_core::{
    barrier::TokenHash,
    state::{OrphanMarkers, Txn, key_of},
    token::{self, Context, Revocations},
};

use crate::{
    error::Error,
    expiration::{
        job::{FirstRow, Job, JobKind, RunCondition, Shared, Step},
        retry_queue::RetryQueue,
    },
};

pub(super) const JOB: JobKind = JobKind::new::<MarkerSweep>("MarkerSweep", RunCondition::Always);

/// The number of orphan markers without work at which a step stops searching. A marker stays as long
/// as a child token is valid, which may be forever.
const IDLE_MARKERS_PER_STEP: usize = 8;

#[derive(Default)]
struct MarkerSweep {
    /// The marker that was checked last.
    last_marker: Option<TokenHash>,
}

impl MarkerSweep {
    /// Returns the next marker that is not waiting in the retry queue.
    fn next_marker(
        &self,
        revocations: &Revocations,
        retry_queue: &RetryQueue,
    ) -> Option<TokenHash> {
        let mut last = self.last_marker;
        let mut markers = (0..revocations.markers_len()).map_while(|_| {
            last = revocations.next_marker(last.as_ref()).copied();
            last
        });
        markers.find(|marker| !retry_queue.contains_row(|| key_of::<OrphanMarkers>(marker)))
    }
}

impl Job for MarkerSweep {
    fn plan(
        &mut self,
        context: Context<'_>,
        shared: &Shared,
        rows: usize,
    ) -> Result<Option<Step<'_>>, Error> {
        let mut txn = Txn::default();
        let mut first = None;
        let mut idle_markers = 0;
        while idle_markers < IDLE_MARKERS_PER_STEP && txn.ops().len() < rows {
            let next = self.next_marker(context.revocations, &shared.retry_queue);
            let Some(marker) = next.filter(|marker| first != Some(*marker)) else {
                break;
            };
            first.get_or_insert(marker);
            let plan = token::sweep_marker(context, &marker, rows - txn.ops().len())?;
            self.last_marker = Some(marker);
            // The response is whether there was anything to delete.
            idle_markers += usize::from(!plan.response);
            txn.append(plan.txn);
        }
        Ok((!txn.is_empty()).then(|| Step::new(txn, |_| {})))
    }

    fn first_row(&self, context: Context<'_>, shared: &Shared) -> Result<Option<FirstRow>, Error> {
        let marker = self.next_marker(context.revocations, &shared.retry_queue);
        Ok(marker.map(|marker| key_of::<OrphanMarkers>(&marker).into()))
    }
}
