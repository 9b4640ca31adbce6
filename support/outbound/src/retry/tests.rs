use std::{cell::RefCell, collections::BTreeSet};

use super::{Delivery::*, Verdict::*, *};

const SECOND: Duration = Duration::from_secs(1);

fn policy(delivery: Delivery, retries_max: u32, seconds: u32) -> RetryPolicy<'static> {
    RetryPolicy::new(delivery, retries_max, Instant::now() + SECOND * seconds)
}

/// Runs attempts that all get `verdict`. Returns when each one started, and when the policy gave up.
async fn attempts(policy: RetryPolicy<'_>, verdict: Verdict) -> (Vec<Duration>, Duration) {
    let started = Instant::now();
    let times = RefCell::new(Vec::new());
    let attempt = || async { (times.borrow_mut().push(started.elapsed()), verdict) };

    policy.run(attempt).await;
    (times.into_inner(), started.elapsed())
}

#[tokio::test(start_paused = true)]
async fn only_a_repeatable_request_is_repeated_after_a_possible_effect() {
    for (delivery, verdict, count) in [
        (Repeatable, Final, 1),
        (Repeatable, NoEffect(None), 3),
        (Repeatable, MayHaveEffect(None), 3),
        (AtMostOnce, NoEffect(None), 3),
        (AtMostOnce, MayHaveEffect(None), 1),
        (AtMostOnce, MayHaveEffect(Some(SECOND)), 1),
    ] {
        let (times, _) = attempts(policy(delivery, 2, 60), verdict).await;
        assert_eq!(times.len(), count, "{verdict:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn retry_after_is_awaited_only_if_the_deadline_allows() {
    let throttled = NoEffect(Some(SECOND * 4));
    let (times, elapsed) = attempts(policy(Repeatable, 9, 10), throttled).await;
    let seconds = Vec::from_iter(times.iter().map(Duration::as_secs));
    assert_eq!(seconds, [0, 4, 8]);
    assert_eq!(elapsed, times[2]);

    for (delay, seconds) in [(SECOND * 4, 4), (SECOND * 20, 90), (Duration::MAX, 90)] {
        let outcome = attempts(policy(Repeatable, 9, seconds), NoEffect(Some(delay))).await;
        assert_eq!(outcome, (vec![Duration::ZERO], Duration::ZERO));
    }
}

#[tokio::test(start_paused = true)]
async fn a_window_starts_at_the_first_failure_and_a_condition_ends_it() {
    let policy = RetryPolicy::within(Repeatable, u32::MAX, SECOND * 60);
    let started = Instant::now();
    let slow = || async { (sleep(SECOND * 100).await, MayHaveEffect(None)) };
    policy.run(slow).await;
    assert_eq!(started.elapsed().as_secs(), 200);

    let (times, _) = attempts(policy.only_while(&|| false), NoEffect(None)).await;
    assert_eq!(times.len(), 1);
}

#[test]
fn delays_double_with_jitter() {
    let policy = policy(Repeatable, 9, 60);
    let delay = |retries, requested| policy.delay(NoEffect(requested), retries, Duration::MAX);

    for (retries, average) in (0..).zip([250, 500, 1_000, 2_000, 4_000, 4_000]) {
        let delay = delay(retries, None).unwrap().as_millis();
        assert!((average / 2..average * 3 / 2).contains(&delay), "{delay}");
    }
    for requested in [None, Some(SECOND)] {
        assert!(BTreeSet::from_iter((0..50).map(|_| delay(0, requested))).len() > 1);
    }
}

#[test]
fn status_and_service_codes_decide_the_verdict() {
    for (status, has_transient_code, expected) in [
        (200, false, Final),
        (403, false, Final),
        (403, true, NoEffect(Some(SECOND))),
        (429, false, NoEffect(Some(SECOND))),
        (200, true, MayHaveEffect(Some(SECOND))),
        (408, false, MayHaveEffect(Some(SECOND))),
        (503, false, MayHaveEffect(Some(SECOND))),
    ] {
        let response = Response::builder().status(status).header(RETRY_AFTER, "1");
        let result = Ok(response.body(()).unwrap());
        let verdict = Verdict::with_service_codes(&result, |_| has_transient_code);
        assert_eq!(verdict, expected, "{status}");
    }

    for (was_sent, is_too_large, expected) in [
        (false, false, NoEffect(None)),
        (true, false, MayHaveEffect(None)),
        (true, true, Final),
    ] {
        let error = SendError {
            problem: String::new(),
            was_sent,
            is_too_large,
        };
        assert_eq!(Verdict::for_result::<()>(&Err(error)), expected);
    }
}

#[test]
fn retry_after_is_seconds_or_a_date() {
    let now = SystemTime::UNIX_EPOCH + Duration::from_secs(784_111_770);

    for (text, expected) in [
        ("3", Some(SECOND * 3)),
        ("99999999999999999999999", Some(Duration::MAX)),
        ("Sun, 06 Nov 1994 08:49:37 GMT", Some(SECOND * 7)),
        ("Sunday, 06-Nov-94 08:49:37 GMT", Some(SECOND * 7)),
        ("Sun, 06 Nov 1994 08:00:00 GMT", Some(Duration::ZERO)),
        ("-1", None),
        ("", None),
        ("soon", None),
    ] {
        assert_eq!(parse_retry_after(text, now), expected, "{text}");
    }
}
