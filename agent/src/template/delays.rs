//! The delays before a secret is fetched again, and before a failure is retried.

use std::time::Duration;

use super::config::Settings;
use super::response::Validity;
use crate::limits::{TEMPLATE_FILE_MS, TEMPLATE_RETRY_MS, TEMPLATE_RETRY_MS_MAX};
use crate::wait::{Backoff, backoff_between, jitter};

/// Longer TTLs are treated as this, so that they cannot overflow an `Instant`.
const TTL_MAX: Duration = Duration::from_secs(3_650 * 86_400);

/// Returns the delay until the next fetch, with jitter to spread out agents that started together.
pub(super) fn refresh_delay(validity: Validity, settings: &Settings) -> Duration {
    let with_jitter = |time: Duration| time - jitter(time / 10);
    let interval = with_jitter(settings.render_interval);
    let before_expiry =
        |ttl: Duration| with_jitter(ttl.min(TTL_MAX).mul_f64(settings.renewal_threshold));
    let wait = match validity {
        Validity::Static(ttl) => ttl.map_or(interval, |ttl| interval.min(before_expiry(ttl))),
        Validity::Leased(ttl) => before_expiry(ttl),
        Validity::Certificate(lifetime) => with_jitter(
            lifetime
                .until_renewal(settings.renewal_threshold)
                .min(TTL_MAX),
        ),
        Validity::KeptCertificate => interval,
        // Give the server time to complete the rotation.
        Validity::UntilRotation(time) => interval.min(time.saturating_add(Duration::from_secs(1))),
        Validity::File => Duration::from_millis(TEMPLATE_FILE_MS),
    };
    wait.max(Duration::from_secs(1))
}

/// Returns the backoff for failed secret reads and file writes.
pub(super) fn backoff() -> Backoff {
    backoff_between(
        Duration::from_millis(TEMPLATE_RETRY_MS),
        Duration::from_millis(TEMPLATE_RETRY_MS_MAX),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refresh_delay_depends_on_validity() {
        let settings = Settings::default();
        let seconds = |validity| refresh_delay(validity, &settings).as_secs_f64();
        for _ in 0..50 {
            let ttl = Duration::from_secs;
            for validity in [
                Validity::Static(None),
                Validity::Static(Some(Duration::MAX)),
                Validity::UntilRotation(ttl(86_400)),
            ] {
                assert!((270.0..=300.0).contains(&seconds(validity)), "{validity:?}");
            }
            assert!((81.0..=90.0).contains(&seconds(Validity::Static(Some(ttl(100))))));
            let leased = seconds(Validity::Leased(Duration::from_secs(1_000)));
            assert!((810.0..=900.0).contains(&leased), "{leased}");
        }
        assert_eq!(
            seconds(Validity::UntilRotation(Duration::from_secs(30))),
            31.0
        );
        assert_eq!(seconds(Validity::Leased(Duration::ZERO)), 1.0);
    }
}
