//! Deletes the oldest events from the event log that watches read.

use tenure_core::{event::EventTidy, token::Context};

use crate::{
    error::Error,
    expiration::job::{Job, JobKind, RunCondition, Shared, Step},
    random::SystemRandom,
};

pub(super) const JOB: JobKind = JobKind::new::<Events>("Events", RunCondition::Always);

#[derive(Default)]
struct Events(EventTidy);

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
