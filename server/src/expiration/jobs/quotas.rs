//! Counts the leases that already existed when a lease count quota was created.

use tenure_core::{quota, state::LeaseQuotas, token::Context};

use crate::{
    error::Error,
    expiration::job::{Job, JobKind, RunCondition, Shared, Step},
    random::SystemRandom,
};

pub(super) const JOB: JobKind = JobKind::new::<Quotas>("Quotas", RunCondition::Always);

#[derive(Default)]
struct Quotas {
    /// The revision of the lease count quotas at which none needed counting.
    counted_at_revision: Option<u64>,
}

impl Job for Quotas {
    fn plan(
        &mut self,
        context: Context<'_>,
        _shared: &Shared,
        rows: usize,
    ) -> Result<Option<Step<'_>>, Error> {
        let revision = context.view.mod_revision::<LeaseQuotas>(&())?;
        if revision.is_none() || revision == self.counted_at_revision {
            return Ok(None);
        }
        let plan = quota::count_existing(context, rows, &mut SystemRandom)?;
        // The response is false if no quota still has records to count.
        if !plan.response {
            self.counted_at_revision = revision;
            return Ok(None);
        }
        Ok(Some(Step::new(plan.txn, |_| {})))
    }
}
