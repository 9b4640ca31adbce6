//! Slows the deletion of many revoked tokens while clients need the node. Those tokens are already
//! invalid, so only disk space, quota slots and their events wait.
//!
//! Nothing else may be delayed. A rest therefore skips only the cleanups that have taken many steps,
//! and only once the external credentials that they would reach are queued for revocation.

use std::time::Duration;

use tenure_platform::limit;
use tokio::time::Instant;

/// A cleanup is a bulk cleanup after this many steps, which delete a few thousand tokens.
const BULK_AFTER_STEPS: usize = 8;
/// The rest after a step, for each request that was served during it.
const REST_PER_REQUEST: Duration = Duration::from_millis(1);
/// A rest lasts at most this many times as long as its step.
const REST_FACTOR_MAX: u32 = 3;
const REST_MAX: Duration = Duration::from_secs(1);

/// A cleanup's cursor, and the number of steps that have led to it.
#[derive(Default)]
pub(super) struct Progress<Cursor> {
    pub(super) cursor: Cursor,
    pub(super) steps: usize,
    /// Whether the tokens have expired. Expiry is never paced.
    pub(super) is_expiry: bool,
}

/// The state that all bulk cleanups share.
#[derive(Default)]
pub(super) struct BulkCleanups {
    /// The revision of the latest revocation that has led to a bulk cleanup.
    latest_revision: u64,
    /// The credentials of all tokens that were revoked up to this revision are queued.
    credentials_revision: u64,
    /// Whether the step that has just committed calls for a rest.
    needs_rest: bool,
    resting_until: Option<Instant>,
}

impl BulkCleanups {
    pub(super) fn is_resting(&self) -> bool {
        self.resting_until.is_some()
    }

    /// Returns whether the cleanup of the revocation at `revision` has to wait, after `steps` steps.
    pub(super) fn must_wait(&self, revision: u64, steps: usize) -> bool {
        self.is_resting() && is_bulk(steps) && revision <= self.credentials_revision
    }

    /// Records a step of the cleanup of the revocation at `revision`, which continues at `cursor`.
    pub(super) fn advance<Cursor>(
        &mut self,
        progress: &mut Progress<Cursor>,
        cursor: Cursor,
        revision: u64,
    ) {
        progress.cursor = cursor;
        progress.steps += 1;

        if is_bulk(progress.steps) {
            self.latest_revision = self.latest_revision.max(revision);
            self.needs_rest |= !progress.is_expiry && revision <= self.credentials_revision;
        }
    }

    /// Returns whether a bulk cleanup may still have to reach credentials.
    pub(super) fn has_unqueued_credentials(&self) -> bool {
        self.credentials_revision < self.latest_revision
    }

    /// Records the end of a pass over all credentials that began at `revision`.
    pub(super) fn record_credentials_queued(&mut self, revision: u64) {
        self.credentials_revision = revision;
    }

    /// Begins a rest if the last step was of a bulk cleanup, and `requests` were served during it.
    pub(super) fn rest_after_step(&mut self, took: Duration, requests: u32) {
        if !std::mem::take(&mut self.needs_rest) || requests == 0 {
            return;
        }

        let rest = (REST_PER_REQUEST * requests).min(took * REST_FACTOR_MAX);
        self.resting_until = Some(Instant::now() + rest.min(REST_MAX));
        tenure_platform::reached("bulk cleanup paced");
    }

    /// Ends the rest if its time has passed. Called before each step, so that all jobs of that step
    /// and the sleep after it agree.
    pub(super) fn end_rest_if_due(&mut self) {
        self.resting_until.take_if(|until| *until <= Instant::now());
    }

    /// Shortens the manager's sleep to the end of the rest.
    pub(super) fn limit_sleep(&self, sleep: Duration) -> Duration {
        self.resting_until.map_or(sleep, |until| {
            sleep.min(until.saturating_duration_since(Instant::now()))
        })
    }
}

fn is_bulk(steps: usize) -> bool {
    steps >= limit!(BULK_AFTER_STEPS)
}

#[cfg(test)]
mod tests {
    use super::*;

    const REVISION: u64 = 50;
    const STEP: Duration = Duration::from_millis(10);

    /// Returns the state after a step of a bulk cleanup.
    fn after_step(credentials_revision: u64, requests: u32) -> BulkCleanups {
        let mut cleanups = BulkCleanups::default();
        cleanups.record_credentials_queued(credentials_revision);

        let mut progress = Progress {
            cursor: (),
            steps: BULK_AFTER_STEPS,
            is_expiry: false,
        };
        cleanups.advance(&mut progress, (), REVISION);
        cleanups.rest_after_step(STEP, requests);

        cleanups
    }

    #[tokio::test(start_paused = true)]
    async fn the_rest_follows_the_load_up_to_a_limit() {
        assert_eq!(
            after_step(REVISION, 2).limit_sleep(REST_MAX),
            Duration::from_millis(2)
        );
        assert_eq!(after_step(REVISION, 900).limit_sleep(REST_MAX), STEP * 3);
    }

    #[tokio::test(start_paused = true)]
    async fn a_bulk_cleanup_resumes_after_its_rest() {
        let mut cleanups = after_step(REVISION, 900);
        cleanups.end_rest_if_due();
        assert!(cleanups.must_wait(REVISION, BULK_AFTER_STEPS));

        tokio::time::advance(STEP * 3).await;
        cleanups.end_rest_if_due();
        assert!(!cleanups.must_wait(REVISION, BULK_AFTER_STEPS));
    }

    #[test]
    fn an_idle_node_does_not_rest() {
        assert!(!after_step(REVISION, 0).must_wait(REVISION, BULK_AFTER_STEPS));
    }

    #[test]
    fn a_small_cleanup_does_not_wait() {
        assert!(!after_step(REVISION, 900).must_wait(REVISION, 2));
    }

    #[test]
    fn no_cleanup_waits_until_its_credentials_are_queued() {
        let cleanups = after_step(REVISION - 1, 900);

        assert!(cleanups.has_unqueued_credentials());
        assert!(!cleanups.must_wait(REVISION, BULK_AFTER_STEPS));
    }

    #[test]
    fn a_repeated_revocation_ends_the_wait() {
        assert!(!after_step(REVISION, 900).must_wait(REVISION + 1, BULK_AFTER_STEPS));
    }
}
