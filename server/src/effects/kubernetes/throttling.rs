//! Repeats the requests that a busy API server rejects with 429. Such a request had no effect, so even
//! a creation can be repeated, but never after its time to start has passed.

use std::time::Duration;

use serde_json::Value;
use tenure_backends::kubernetes::ApiResponse;
use tenure_outbound::{
    https::{Delivery, SendError},
    retry::{RetryPolicy, Verdict},
};
use tokio::time::Instant;

use super::Api;
use crate::{
    effects::driver::IsInTime,
    limits::{KUBERNETES_RETRY_MS_MIN, KUBERNETES_THROTTLED_MS_MAX},
};

/// Returns the policy for the throttled requests of an operation that starts now.
pub(super) fn policy<'a>(deadline: Instant) -> RetryPolicy<'a> {
    let limit = Instant::now() + Duration::from_millis(KUBERNETES_THROTTLED_MS_MAX);
    RetryPolicy::new(Delivery::AtMostOnce, u32::MAX, deadline.min(limit))
}

/// Returns the verdict on a throttled request.
pub(super) fn verdict(retry_after: Option<Duration>) -> Verdict {
    Verdict::NoEffect(retry_after.max(Some(Duration::from_millis(KUBERNETES_RETRY_MS_MIN))))
}

/// Sends the requests of one lease, and repeats the throttled ones.
pub(super) struct Patient<'a> {
    api: &'a dyn Api,
    policy: RetryPolicy<'a>,
}

impl<'a> Patient<'a> {
    pub(super) fn new(api: &'a dyn Api, is_in_time: IsInTime<'a>, deadline: Instant) -> Self {
        Self {
            api,
            policy: policy(deadline).only_while(is_in_time),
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
        let attempt = || async {
            let sent = self.api.send(method, path, body).await;
            let verdict = match &sent {
                Ok(response) if response.is_throttled() => verdict(response.retry_after),
                _ => Verdict::Final,
            };
            (sent, verdict)
        };

        self.policy.run(attempt).await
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
