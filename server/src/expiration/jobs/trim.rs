//! Covers a recently processed part of the time index with one range deletion, so that scans need
//! not skip over each individually deleted row.

use tenure_core::token::{self, Context};

use crate::{
    error::Error,
    expiration::job::{Job, JobKind, RunCondition, Shared, Step},
};

pub(super) const JOB: JobKind = JobKind::new::<Trim>("Trim", RunCondition::UnlessExpirationHeld);

#[derive(Default)]
struct Trim;

impl Job for Trim {
    fn plan(
        &mut self,
        context: Context<'_>,
        shared: &Shared,
        _rows: usize,
    ) -> Result<Option<Step<'_>>, Error> {
        let Some(end) = shared.time_index.trim_to() else {
            return Ok(None);
        };

        let start = shared.time_index.trim_from(end);
        let txn = token::trim_time_index(context.view, &start, end)?;
        Ok(Some(Step::new(txn, move |shared| {
            shared.time_index.record_trimmed(end);
        })))
    }
}
