//! Runs the detector against models of peers, on a simulated clock. Times are in milliseconds.

use super::*;

const STEP: usize = 50;
const RUN_TIME: u64 = 240_000;
/// Intervals between records, from a busy node to one with a single record.
const TRAFFIC: [u64; 6] = [50, 250, 1_500, 7_000, 45_000, RUN_TIME];

/// The state from which a peer decides to close a connection.
struct PeerView {
    time: u64,
    age: u64,
    idle: u64,
    has_new_record: bool,
}

#[derive(Debug, Default)]
struct Outcome {
    has_loss: bool,
    has_failed: bool,
    is_failing: bool,
    test_records: u32,
}

fn simulate(interval: u64, record_bytes: usize, closes: impl Fn(PeerView) -> bool) -> Outcome {
    let start = Instant::now();
    let mut detector = DiscardDetector::default();
    let mut outcome = Outcome::default();
    let mut opened_at = None;
    let mut written_at = 0;

    for time in (0..RUN_TIME).step_by(STEP) {
        let now = start + Duration::from_millis(time);
        let view = opened_at.map(|opened_at| PeerView {
            time,
            age: time - opened_at,
            idle: time - written_at,
            has_new_record: written_at % interval == 0,
        });
        if view.is_some_and(&closes) {
            opened_at = None;
            detector.note_close(now);
        }
        detector.note_still_open(now);

        let has_record = time % interval == 0;
        if has_record || detector.needs_test_record(now) {
            if opened_at.is_none() {
                opened_at = Some(time);
                outcome.has_loss |= detector.note_attempt();
                detector.note_open(now);
            }
            written_at = time;
            detector.note_write(now);
            outcome.test_records += u32::from(!has_record);
        }
        if has_record {
            detector.note_record(record_bytes);
        }

        outcome.is_failing = detector.is_discarding();
        outcome.has_failed |= outcome.is_failing;
    }

    outcome
}

#[test]
fn a_proxy_without_a_backend_fails_the_device() {
    for interval in TRAFFIC {
        for give_up in [50, 1_000, 3_000, 20_000] {
            let outcome = simulate(interval, 500, |peer| peer.age >= give_up);

            assert!(outcome.has_loss, "{interval}, {give_up}");
            assert!(outcome.is_failing, "{interval}, {give_up}");
        }
    }
}

#[test]
fn a_known_idle_timeout_hides_no_outage_and_the_device_recovers() {
    for interval in [50, 250, 1_500, 7_000, 45_000] {
        let outcome = simulate(interval, 500, |peer| {
            let is_down = (60_000..120_000).contains(&peer.time);
            peer.idle >= 5_000 || (is_down && peer.age >= 3_000)
        });

        assert!(outcome.has_failed, "{interval}");
        assert!(!outcome.is_failing, "{interval}");
    }
}

#[test]
fn an_idle_timeout_is_no_problem() {
    for interval in TRAFFIC {
        for timeout in [300, 1_000, 3_000, 20_000, 40_000] {
            let outcome = simulate(interval, 500, |peer| peer.idle >= timeout);

            assert!(!outcome.has_loss, "{interval}, {timeout}");
            assert!(!outcome.has_failed, "{interval}, {timeout}");
            assert!(
                outcome.test_records <= 60,
                "{interval}, {timeout}: {outcome:?}"
            );
        }
    }
}

#[test]
fn restarts_are_no_problem() {
    for interval in TRAFFIC {
        let restarts = [500, 20_000, 26_000, 100_000];
        let outcome = simulate(interval, 500, |peer| restarts.contains(&peer.time));

        assert!(!outcome.has_loss, "{interval}");
        assert!(!outcome.has_failed, "{interval}");
    }
}

#[test]
fn rejected_large_records_are_reported_but_do_not_fail_the_device() {
    for interval in TRAFFIC {
        let outcome = simulate(interval, 100_000, |peer| peer.has_new_record);

        assert!(outcome.has_loss, "{interval}");
        assert!(!outcome.has_failed, "{interval}");
    }
}

#[test]
fn large_records_hide_no_proxy_without_a_backend() {
    for interval in TRAFFIC {
        let outcome = simulate(interval, 9_000, |peer| peer.age >= 3_000);

        assert!(outcome.is_failing, "{interval}");
    }
}

/// Returns a detector whose peer has just closed a connection.
fn after_a_close(now: Instant) -> DiscardDetector {
    let mut detector = DiscardDetector::default();
    detector.note_open(now);
    detector.note_close(now);
    detector
}

#[test]
fn a_trial_connects_again_after_a_failed_attempt() {
    let now = Instant::now();
    let mut detector = after_a_close(now);

    detector.note_attempt();

    assert!(detector.needs_checks(now));
    assert!(detector.needs_test_record(now));
}

#[test]
fn a_trial_stops_connecting_if_every_attempt_fails() {
    let now = Instant::now();
    let mut detector = after_a_close(now);

    for _ in 0..TRIAL_ATTEMPTS_MAX {
        detector.note_attempt();
    }

    assert!(!detector.needs_checks(now));
}

#[test]
fn a_trial_does_not_repeat_an_attempt_that_timed_out() {
    let now = Instant::now();
    let mut detector = after_a_close(now);

    detector.note_connect_timeout();
    detector.note_attempt();

    assert!(!detector.needs_checks(now));
}
