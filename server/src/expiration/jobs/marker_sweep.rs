//! Cleans up after tokens that were revoked without their children, which stay valid as orphans. An
//! orphan marker records each such revocation. This job deletes the revoked token's leases, and
//! deletes the marker once the token has no leases or children left.

use std::collections::BTreeMap;

use tenure_core::{
    barrier::TokenHash,
    state::{LeasesByToken, OrphanMarkers, TokenChildren, Txn, key_of, range_of},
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
    /// The markers that only wait for children, each with its revision and one child. Looking that
    /// child up avoids scanning the token's deleted leases and children again.
    waiting: BTreeMap<TokenHash, (Option<u64>, TokenHash)>,
}

impl MarkerSweep {
    /// Plans the deletions for one marker. The transaction is empty if there are none.
    fn sweep(
        &mut self,
        context: Context<'_>,
        marker: TokenHash,
        rows: usize,
    ) -> Result<Txn, Error> {
        let view = context.view;
        let revision = context.revocations.marker(&marker);
        if let Some(&(swept, child)) = self.waiting.get(&marker)
            && swept == revision
            && view
                .peek_revision::<TokenChildren>(&(marker, child))?
                .is_some()
        {
            return Ok(Txn::default());
        }

        self.waiting.remove(&marker);
        let txn = token::sweep_marker(context, &marker, rows)?.txn;
        if !txn.is_empty() || !view.is_committed(view.revision()) {
            return Ok(txn);
        }

        let leases = range_of::<LeasesByToken>(marker.as_bytes());
        let children = range_of::<TokenChildren>(marker.as_bytes());
        if view.peek_keys::<LeasesByToken>(leases, 1)?.is_empty()
            && let Some(((_, child), _)) = view.peek_keys::<TokenChildren>(children, 1)?.pop()
        {
            self.waiting.insert(marker, (revision, child));
        }

        Ok(txn)
    }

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
        // Bound the entries of markers that this job did not delete itself.
        if self.waiting.len() > context.revocations.markers_len() {
            self.waiting.clear();
        }

        let mut txn = Txn::default();
        let mut first = None;
        let mut idle_markers = 0;
        while idle_markers < IDLE_MARKERS_PER_STEP && txn.ops().len() < rows {
            let next = self.next_marker(context.revocations, &shared.retry_queue);
            let Some(marker) = next.filter(|marker| first != Some(*marker)) else {
                break;
            };
            first.get_or_insert(marker);
            let deletions = self.sweep(context, marker, rows - txn.ops().len())?;
            self.last_marker = Some(marker);
            idle_markers += usize::from(deletions.is_empty());
            txn.append(deletions);
        }
        Ok((!txn.is_empty()).then(|| Step::new(txn, |_| {})))
    }

    fn first_row(&self, context: Context<'_>, shared: &Shared) -> Result<Option<FirstRow>, Error> {
        let marker = self.next_marker(context.revocations, &shared.retry_queue);
        Ok(marker.map(|marker| key_of::<OrphanMarkers>(&marker).into()))
    }
}
