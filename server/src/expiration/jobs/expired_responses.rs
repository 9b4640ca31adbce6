//! Deletes expired idempotency records, which store the responses to requests with a request ID.
//! This job runs only while expiration is suspended after a restore. At other times, the expiry job
//! deletes these records.

use tenure_core::{
    state::{Due, DueKind},
    token::{self, Context},
};

use super::due_rows;
use crate::{
    error::Error,
    expiration::job::{FirstRow, Job, JobKind, RunCondition, Shared, Step},
    random::SystemRandom,
};

pub(super) const JOB: JobKind =
    JobKind::new::<ExpiredResponses>("ExpiredResponses", RunCondition::WhileExpirationHeld);

#[derive(Default)]
struct ExpiredResponses;

impl Job for ExpiredResponses {
    fn plan(
        &mut self,
        context: Context<'_>,
        shared: &Shared,
        rows: usize,
    ) -> Result<Option<Step<'_>>, Error> {
        let mut due = due_rows::read(context, shared, &shared.time_index.idempotency_scan, rows)?;
        if due.all.is_empty() {
            return Ok(None);
        }
        due.eligible.retain(is_idempotency_record);
        let plan = token::expire(context, &due.eligible, &mut SystemRandom)?;
        Ok(Some(Step::new(plan.txn, move |shared| {
            let deleted = due.all.iter().filter(|row| is_idempotency_record(row));
            due_rows::record_lag(shared, deleted);
            shared.time_index.record_idempotency_scan(&due.all);
        })))
    }

    fn first_row(&self, context: Context<'_>, shared: &Shared) -> Result<Option<FirstRow>, Error> {
        due_rows::first(context, shared, &shared.time_index.idempotency_scan)
    }
}

fn is_idempotency_record(row: &Due) -> bool {
    matches!(row.kind, DueKind::Dedupe(_))
}
