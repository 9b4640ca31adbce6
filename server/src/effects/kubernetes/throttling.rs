//! Repeats the requests that a busy API server rejects with 429. Such a request had no effect, so even
//! a creation can be repeated, but never after its time to start has passed.

use std::time::Duration;

use http::{HeaderMap, header::RETRY_AFTER};
use serde_json::Value;
use tenure_backends::kubernetes::ApiResponse;
use tenure_core::random::array;
use tenure_outbound::https::SendError;
use tokio::time::{Instant, sleep_until};

use super::Api;
use crate::{
    effects::driver::IsInTime,
    limits::{KUBERNETES_RETRY_MS_MIN, KUBERNETES_THROTTLED_MS_MAX},
    random::SystemRandom,
};

/// Returns the delay in a `Retry-After` header. Kubernetes gives it in seconds.
pub(super) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let seconds: u32 = headers.get(RETRY_AFTER)?.to_str().ok()?.parse().ok()?;
    Some(Duration::from_secs(seconds.into()))
}

/// Paces the throttled requests of one operation.
pub(super) struct Throttling {
    /// No request is repeated after this time.
    deadline: Instant,
}

impl Throttling {
    pub(super) fn new(deadline: Instant) -> Self {
        let limit = Instant::now() + Duration::from_millis(KUBERNETES_THROTTLED_MS_MAX);

        Self {
            deadline: deadline.min(limit),
        }
    }

    /// Waits until a request can be repeated. Returns false, at once, if that would be too late.
    pub(super) async fn wait(&self, retry_after: Option<Duration>) -> bool {
        let delay = retry_after.unwrap_or_default();
        let delay = delay.max(Duration::from_millis(KUBERNETES_RETRY_MS_MIN));
        // Requests that were rejected together must not return together.
        let [jitter_ms] = array(&mut SystemRandom);

        let retry_at = Instant::now() + delay + Duration::from_millis(jitter_ms.into());
        if retry_at >= self.deadline {
            return false;
        }

        sleep_until(retry_at).await;
        true
    }
}

/// Sends the requests of one lease, and repeats the throttled ones.
pub(super) struct Patient<'a> {
    api: &'a dyn Api,
    is_in_time: IsInTime<'a>,
    throttling: Throttling,
}

impl<'a> Patient<'a> {
    pub(super) fn new(api: &'a dyn Api, is_in_time: IsInTime<'a>, deadline: Instant) -> Self {
        Self {
            api,
            is_in_time,
            throttling: Throttling::new(deadline),
        }
    }
}

#[tonic::async_trait]
impl Api for Patient<'_> {
    async fn send(
        &self,
        method: &'static str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<ApiResponse, SendError> {
        loop {
            let response = self.api.send(method, path, body).await?;

            let is_repeated = response.is_throttled()
                && self.throttling.wait(response.retry_after).await
                && (self.is_in_time)();
            if !is_repeated {
                return Ok(response);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    /// Throttles a number of requests, and then accepts one.
    struct Busy {
        throttled: u32,
        retry_after_seconds: u64,
        received: AtomicU32,
    }

    #[tonic::async_trait]
    impl Api for Busy {
        async fn send(
            &self,
            _method: &'static str,
            _path: &str,
            _body: Option<&Value>,
        ) -> Result<ApiResponse, SendError> {
            let is_throttled = self.received.fetch_add(1, Ordering::Relaxed) < self.throttled;

            Ok(ApiResponse {
                retry_after: Some(Duration::from_secs(self.retry_after_seconds)),
                ..ApiResponse::new(if is_throttled { 429 } else { 201 }, b"")
            })
        }
    }

    /// Returns the last status, the number of requests and the whole seconds that they took.
    async fn send(throttled: u32, retry_after_seconds: u64, is_in_time: bool) -> (u16, u32, u64) {
        let busy = Busy {
            throttled,
            retry_after_seconds,
            received: AtomicU32::new(0),
        };
        let started = Instant::now();
        let is_in_time = || is_in_time;

        let api = Patient::new(&busy, &is_in_time, started + Duration::from_secs(60));
        let status = api.send("POST", "/", None).await.unwrap().status;

        (
            status,
            busy.received.into_inner(),
            started.elapsed().as_secs(),
        )
    }

    #[tokio::test(start_paused = true)]
    async fn a_throttled_request_is_repeated_after_the_delay() {
        assert_eq!(send(2, 3, true).await, (201, 3, 6));
        assert_eq!(send(2, 0, true).await, (201, 3, 2));
    }

    #[tokio::test(start_paused = true)]
    async fn no_request_is_repeated_too_late() {
        assert_eq!(send(u32::MAX, 4, true).await, (429, 3, 8));
        assert_eq!(send(1, u32::MAX.into(), true).await, (429, 1, 0));
        assert_eq!(send(1, 1, false).await, (429, 1, 1));
    }
}
