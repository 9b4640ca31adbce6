//! Deletes the oldest events from the event log that watches read.

use tenure_core::{
    event::EventTidy,
    token::Context,
    types::limits::{EVENT_BYTES_MAX, EVENT_SEGMENT_BYTES},
};
use tenure_platform::limit;

use crate::{
    error::Error,
    expiration::job::{Job, JobKind, RunCondition, Shared, Step},
    random::SystemRandom,
};

pub(super) const JOB: JobKind = JobKind::new::<Events>("Events", RunCondition::Always);

struct Events(EventTidy);

impl Default for Events {
    fn default() -> Self {
        let bytes_max = limit!(EVENT_BYTES_MAX);
        let segment_bytes = limit!(EVENT_SEGMENT_BYTES);
        Self(EventTidy::with_limits(bytes_max, segment_bytes))
    }
}

impl Job for Events {
    fn plan(
        &mut self,
        context: Context<'_>,
        _shared: &Shared,
        _rows: usize,
    ) -> Result<Option<Step<'_>>, Error> {
        let Some((txn, progress)) = self.0.step(context.view, context.now, &mut SystemRandom)?
        else {
            return Ok(None);
        };
        Ok(Some(Step::new(txn, move |_| {
            self.0.record_commit(progress)
        })))
    }
}
