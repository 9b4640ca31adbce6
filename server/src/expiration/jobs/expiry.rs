//! Deletes expired tokens, leases and idempotency records.

use tenure_core::token::{self, Context};

use super::due_rows;
use crate::{
    error::Error,
    expiration::job::{FirstRow, Job, JobKind, RunCondition, Shared, Step},
    limits::EXPIRY_OVERDUE_MS,
    pace,
    random::SystemRandom,
};

pub(in crate::expiration) const JOB: JobKind =
    JobKind::new::<Expiry>("Expiry", RunCondition::UnlessExpirationHeld);

#[derive(Default)]
struct Expiry {
    /// Whether to take small steps and pause after each. Set when the next due rows are mostly
    /// external credentials, whose revocation waits for an external system anyway.
    is_paced: bool,
    /// Whether the last step was late, and could not cover all due rows.
    is_overdue: bool,
}

impl Job for Expiry {
    fn plan(
        &mut self,
        context: Context<'_>,
        shared: &Shared,
        rows: usize,
    ) -> Result<Option<Step<'_>>, Error> {
        self.is_overdue = false;
        let due = due_rows::read(context, shared, &shared.time_index.due, rows)?;
        let Some(earliest_expiry) = due.all.first().map(|earliest_expiry| earliest_expiry.at)
        else {
            return Ok(None);
        };

        let plan = token::expire(context, &due.eligible, &mut SystemRandom)?;
        let pending_revocations =
            context.revocations.tombstones_len() + context.revocations.prefixes_len();
        self.is_paced = plan.response.credentials > rows / 2
            && pending_revocations == 0
            && pace::can_pause(earliest_expiry, context.now);

        let late_ms = context.now.get().saturating_sub(earliest_expiry.get());
        self.is_overdue = !self.is_paced && due.all.len() >= rows && late_ms > EXPIRY_OVERDUE_MS;
        tracing::debug!(
            leases = plan.response.leases,
            tokens = plan.response.tokens,
            late_ms,
            "deleting expired records"
        );

        Ok(Some(Step::new(plan.txn, move |shared| {
            due_rows::record_lag(shared, &due.all);
            shared.time_index.record_expired(&due.all);
        })))
    }

    fn first_row(&self, context: Context<'_>, shared: &Shared) -> Result<Option<FirstRow>, Error> {
        due_rows::first(context, shared, &shared.time_index.due)
    }

    fn is_paced(&self) -> bool {
        self.is_paced
    }

    fn is_overdue(&self) -> bool {
        self.is_overdue
    }
}
