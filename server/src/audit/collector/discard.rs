//! Detects a peer that accepts connections and discards their records: a proxy without a backend,
//! or a collector that expects another format. This module does no I/O.
//!
//! The only sign is that the peer closes each connection. A restart and an idle timeout also close
//! one, so a close starts a trial: the device reconnects, and keeps the connection busy with test
//! records. A restarting collector refuses that connection or keeps it, and no idle timeout applies
//! to it. A peer that discards records closes it again.
//!
//! Another restart would close it too, so the device opens a silent witness connection slightly
//! later. A restart closes both at once, whereas a proxy gives up on each in turn.

#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use tenure_backoff::jitter;

/// The longest time for which a proxy is assumed to try its backends. HAProxy's usual settings
/// take 20 seconds for a backend that drops packets.
const GIVE_UP_TIME_MAX: Duration = Duration::from_secs(30);
/// The shortest trial. By default, HAProxy tries a closed port for three seconds.
const TRIAL_TIME_MIN: Duration = Duration::from_secs(5);
/// The shortest interval between test records.
const TEST_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// The shortest time from a trial's connection to its witness. It is varied, so that the witness
/// does not reach an idle timeout each time that a proxy gives up.
const WITNESS_DELAY: Duration = Duration::from_millis(200);
/// The number of consecutive failed trials at which the device fails.
const FAILED_TRIALS_MAX: u32 = 2;
/// The number of connection attempts in a trial. A proxy can pass the first one to a collector that
/// is still exiting, which resets it.
const TRIAL_ATTEMPTS_MAX: u32 = 3;
/// How long an idle timeout is trusted. A proxy could take equally long to give up.
const IDLE_TIMEOUT_VALIDITY: Duration = Duration::from_secs(300);
/// The error of a measured idle time.
const IDLE_TOLERANCE: Duration = Duration::from_millis(150);
/// The size above which a record may exceed a collector's default limit.
const LARGE_RECORD_BYTES: usize = 8 << 10;
/// A close within this time of a large record counts as the rejection of that record.
const REJECTION_TIME: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct DiscardDetector {
    connection: Option<Activity>,
    trial: Option<Trial>,
    /// The peer's apparent idle timeout, and when a trial confirmed it.
    idle_timeout: Option<(Duration, Instant)>,
    /// Whether the last close lost records, unless it turns out to be a restart.
    suspects_loss: bool,
    /// The trial's remaining connection attempts, or 0 once it has connected.
    attempts_left: u32,
}

/// The use of the open connection.
struct Activity {
    opened_at: Instant,
    written_at: Instant,
    longest_pause: Duration,
    /// Whether it carried more than a trial's test records.
    has_records: bool,
    /// When it last carried a large record that exceeded all earlier ones.
    large_record_at: Option<Instant>,
    largest_record_bytes: usize,
    witness_due_at: Option<Instant>,
}

struct Trial {
    /// How long a connection must stay open.
    duration: Duration,
    /// How long the closed connection had been idle. No idle timeout is shorter.
    idle_time: Duration,
    /// The number of trials that failed directly before this one.
    failures: u32,
    /// Whether the closed connection was short-lived, and carried records.
    has_doubtful_records: bool,
}

impl Trial {
    fn test_interval(&self) -> Duration {
        (self.idle_time / 3).clamp(TEST_INTERVAL_MIN, self.duration / 5)
    }

    /// Returns whether a close resembles the previous one, and cannot be due to an idle timeout.
    fn is_failed_by(&self, age: Duration, idle_time: Duration) -> bool {
        let is_similar = age < TRIAL_TIME_MIN || age >= self.duration / 2;
        is_similar && idle_time < self.test_interval() * 2
    }
}

impl DiscardDetector {
    /// Records a connection attempt that the peer did not refuse, so it is not restarting. Returns
    /// whether the close before it probably lost records.
    pub(super) fn note_attempt(&mut self) -> bool {
        self.attempts_left = self.attempts_left.saturating_sub(1);
        std::mem::take(&mut self.suspects_loss)
    }

    /// Ends the trial's attempts, because each further timeout would delay the queued records.
    pub(super) fn note_connect_timeout(&mut self) {
        self.attempts_left = 0;
    }

    pub(super) fn note_open(&mut self, now: Instant) {
        self.attempts_left = 0;
        self.connection = Some(Activity {
            opened_at: now,
            written_at: now,
            longest_pause: Duration::ZERO,
            has_records: false,
            large_record_at: None,
            largest_record_bytes: 0,
            witness_due_at: Some(now + WITNESS_DELAY + jitter(WITNESS_DELAY)),
        });
    }

    /// Records any write, including that of a test record.
    pub(super) fn note_write(&mut self, now: Instant) {
        if let Some(connection) = &mut self.connection {
            connection.longest_pause = connection.longest_pause.max(now - connection.written_at);
            connection.written_at = now;
        }
    }

    /// Records that the last write had a record of this size.
    pub(super) fn note_record(&mut self, bytes: usize) {
        let Some(connection) = &mut self.connection else {
            return;
        };

        connection.has_records = true;
        if bytes > LARGE_RECORD_BYTES.max(connection.largest_record_bytes) {
            connection.largest_record_bytes = bytes;
            connection.large_record_at = Some(connection.written_at);
        }
    }

    /// Completes the trial if the connection is old enough.
    pub(super) fn note_still_open(&mut self, now: Instant) {
        let Some(connection) = &self.connection else {
            return;
        };

        let age = now - connection.opened_at;
        if let Some(trial) = self.trial.take_if(|trial| age >= trial.duration) {
            self.idle_timeout = Some((trial.idle_time, now));
        }
    }

    /// Records that the peer closed the connection, and starts a trial unless it was idle.
    pub(super) fn note_close(&mut self, now: Instant) {
        let Some(connection) = self.connection.take() else {
            return;
        };
        if self.is_idle_close(&connection, now) {
            return;
        }

        let age = now - connection.opened_at;
        let idle_time = now - connection.written_at;
        let mut next = Trial {
            duration: TRIAL_TIME_MIN,
            idle_time,
            failures: 0,
            has_doubtful_records: false,
        };
        if age < GIVE_UP_TIME_MAX {
            next.duration = TRIAL_TIME_MIN.max(age * 3 / 2);
            next.has_doubtful_records = connection.has_records;
        }

        if let Some(trial) = &self.trial
            && trial.is_failed_by(age, idle_time)
        {
            self.suspects_loss = trial.has_doubtful_records || connection.has_records;
            next.failures = trial.failures.saturating_add(1);
        }

        // Some collectors close at a record over their size limit. Clients choose that size, so
        // it must not bring the device closer to failing.
        if connection
            .large_record_at
            .is_some_and(|at| now - at < REJECTION_TIME)
        {
            self.suspects_loss = true;
            next.failures = next.failures.saturating_sub(1);
        }

        self.trial = Some(next);
        self.idle_timeout = None;
        self.attempts_left = TRIAL_ATTEMPTS_MAX;
    }

    /// Cancels the trial, because the peer closed its connection together with the witness.
    pub(super) fn note_restart(&mut self) {
        // A failed device must still pass a trial.
        if !self.is_discarding() {
            self.trial = None;
        }
    }

    /// Returns true once in each trial, when the witness should be opened.
    pub(super) fn take_witness_request(&mut self, now: Instant) -> bool {
        match (&self.trial, &mut self.connection) {
            (Some(_), Some(open)) => open.witness_due_at.take_if(|at| *at <= now).is_some(),
            _ => false,
        }
    }

    fn is_idle_close(&self, connection: &Activity, now: Instant) -> bool {
        let idle_time = now - connection.written_at;
        let matches_timeout = self.idle_timeout.is_some_and(|(timeout, confirmed_at)| {
            now - confirmed_at < IDLE_TIMEOUT_VALIDITY
                && timeout.abs_diff(idle_time) < IDLE_TOLERANCE
        });
        let is_longest_pause = idle_time > connection.longest_pause + IDLE_TOLERANCE;

        idle_time >= GIVE_UP_TIME_MAX || (matches_timeout && is_longest_pause)
    }

    pub(super) fn has_trial(&self) -> bool {
        self.trial.is_some()
    }

    /// Returns whether the open connection carried records.
    pub(super) fn has_records(&self) -> bool {
        self.connection
            .as_ref()
            .is_some_and(|open| open.has_records)
    }

    /// Returns whether a close must be noticed without waiting for the next write.
    pub(super) fn needs_checks(&self, now: Instant) -> bool {
        match &self.connection {
            Some(connection) => now - connection.written_at < GIVE_UP_TIME_MAX,
            None => self.attempts_left > 0,
        }
    }

    pub(super) fn needs_test_record(&self, now: Instant) -> bool {
        match (&self.trial, &self.connection) {
            (Some(trial), Some(connection)) => now - connection.written_at >= trial.test_interval(),
            _ => self.attempts_left > 0,
        }
    }

    /// Returns whether writes must count as failed. That lasts until a trial passes.
    pub(super) fn is_discarding(&self) -> bool {
        self.trial
            .as_ref()
            .is_some_and(|trial| trial.failures >= FAILED_TRIALS_MAX)
    }
}
