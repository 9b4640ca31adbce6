//! The retry policy for requests to external services. A caller classifies each attempt with a
//! [`Verdict`], and the policy decides whether and when to try again.
//!
//! **Invariants:** a request that may have taken effect is repeated only if it is
//! [`Delivery::Repeatable`]. No retry starts before the time in `Retry-After`, and the policy never
//! waits for a retry that would start too late.

use std::time::{Duration, SystemTime};

use http::{HeaderMap, Response, header::RETRY_AFTER};
use tenure_backoff::{Backoff, jitter};
use tokio::time::{Instant, sleep};

use crate::{
    https::{Delivery, SendError},
    limits::{RETRY_DELAY_MS_MAX, RETRY_DELAY_MS_MIN, RETRY_WINDOW_MS_MAX},
};

#[cfg(test)]
mod tests;

/// The average delays.
const STEPS: Backoff = Backoff::from_millis(RETRY_DELAY_MS_MIN, RETRY_DELAY_MS_MAX, 0);

/// The classification of one attempt. A transient failure holds the delay that the server asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The attempt succeeded, or another one would fail in the same way.
    Final,
    /// The failure is transient, and the request had no effect.
    NoEffect(Option<Duration>),
    /// The failure is transient, and the request may have taken effect.
    MayHaveEffect(Option<Duration>),
}

impl Verdict {
    /// Classifies a response, or the lack of one, by the rules that all services share.
    pub fn for_result<B>(result: &Result<Response<B>, SendError>) -> Self {
        Self::with_service_codes(result, |_| false)
    }

    /// Like [`Self::for_result`]. `is_transient` recognizes the service's own transient errors,
    /// which may have any status. Those with a 4xx status had no effect.
    pub fn with_service_codes<B>(
        result: &Result<Response<B>, SendError>,
        is_transient: impl FnOnce(&Response<B>) -> bool,
    ) -> Self {
        let response = match result {
            Ok(response) => response,
            Err(error) if error.is_too_large => return Self::Final,
            Err(error) if error.was_sent => return Self::MayHaveEffect(None),
            Err(_) => return Self::NoEffect(None),
        };

        let status = response.status().as_u16();
        if !is_transient_status(status) && !is_transient(response) {
            return Self::Final;
        }

        let delay = retry_after(response.headers());
        // A proxy may send 408 after it has forwarded the request.
        if response.status().is_client_error() && status != 408 {
            Self::NoEffect(delay)
        } else {
            Self::MayHaveEffect(delay)
        }
    }

    /// Returns whether a request with this delivery may be sent again.
    pub fn allows_retry(self, delivery: Delivery) -> bool {
        match self {
            Self::Final => false,
            Self::NoEffect(_) => true,
            Self::MayHaveEffect(_) => delivery == Delivery::Repeatable,
        }
    }

    /// Returns the delay that the server asked for.
    pub fn retry_after(self) -> Option<Duration> {
        match self {
            Self::Final => None,
            Self::NoEffect(delay) | Self::MayHaveEffect(delay) => delay,
        }
    }
}

/// Returns whether a status means that the server is overloaded or failing.
pub fn is_transient_status(status: u16) -> bool {
    matches!(status, 408 | 429 | 500..)
}

/// Returns the delay in a `Retry-After` header, which holds seconds or a date. It can be too long
/// to add to an `Instant`.
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    parse_retry_after(headers.get(RETRY_AFTER)?.to_str().ok()?, SystemTime::now())
}

fn parse_retry_after(text: &str, now: SystemTime) -> Option<Duration> {
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Some(text.parse().map_or(Duration::MAX, Duration::from_secs));
    }

    let date = httpdate::parse_http_date(text).ok()?;
    Some(date.duration_since(now).unwrap_or_default())
}

/// The latest time at which a retry may start.
#[derive(Clone, Copy)]
enum LastStart {
    At(Instant),
    AfterFirstFailure(Duration),
}

/// The limits on the retries of one request.
#[derive(Clone, Copy)]
pub struct RetryPolicy<'a> {
    delivery: Delivery,
    retries_max: u32,
    last_start: LastStart,
    condition: &'a (dyn Fn() -> bool + Sync),
}

impl<'a> RetryPolicy<'a> {
    /// Allows up to `retries_max` retries that start before `deadline`, and within
    /// [`RETRY_WINDOW_MS_MAX`] from now.
    pub fn new(delivery: Delivery, retries_max: u32, deadline: Instant) -> Self {
        let window = Duration::from_millis(RETRY_WINDOW_MS_MAX);

        Self {
            last_start: LastStart::At(deadline.min(Instant::now() + window)),
            ..Self::within(delivery, retries_max, window)
        }
    }

    /// Allows up to `retries_max` retries that start within `window` of the first failure. This is
    /// for work that has no deadline, such as a backup.
    pub fn within(delivery: Delivery, retries_max: u32, window: Duration) -> Self {
        Self {
            delivery,
            retries_max,
            last_start: LastStart::AfterFirstFailure(window),
            condition: &|| true,
        }
    }

    /// Starts a retry only if `condition` still holds after the delay.
    #[must_use]
    pub fn only_while(self, condition: &'a (dyn Fn() -> bool + Sync)) -> Self {
        Self { condition, ..self }
    }

    /// Calls `attempt` until its verdict is final or no retry is allowed. Returns the last result.
    pub async fn run<T, F>(self, mut attempt: impl FnMut() -> F) -> T
    where
        F: Future<Output = (T, Verdict)>,
    {
        let (mut result, mut verdict) = attempt().await;
        let last_start = match self.last_start {
            LastStart::At(time) => time,
            LastStart::AfterFirstFailure(window) => Instant::now() + window,
        };

        for earlier_retries in 0..self.retries_max {
            let remaining = last_start.saturating_duration_since(Instant::now());
            let Some(delay) = self.delay(verdict, earlier_retries, remaining) else {
                break;
            };

            sleep(delay).await;
            if !(self.condition)() {
                break;
            }
            (result, verdict) = attempt().await;
        }

        result
    }

    /// Returns the delay before the next attempt, if one may start within `remaining`.
    fn delay(
        &self,
        verdict: Verdict,
        earlier_retries: u32,
        remaining: Duration,
    ) -> Option<Duration> {
        if !verdict.allows_retry(self.delivery) {
            return None;
        }
        let requested = verdict.retry_after().unwrap_or_default();

        // Requests that failed together must not return together, even if each was given the same
        // time.
        let step = STEPS.step(earlier_retries);
        let backoff = step / 2 + jitter(step);
        let spread = jitter(Duration::from_millis(RETRY_DELAY_MS_MIN));

        let delay = backoff.max(requested.saturating_add(spread));
        (delay < remaining).then_some(delay)
    }
}
