//! Sends a seal provider's requests, with one time limit for all attempts. Every such request is
//! harmless to repeat.

use std::time::Duration;

use tenure_core::outbound::HttpsRequest;
use tenure_outbound::{
    https::{Delivery, FullResponse, HttpClient, SendError, request_timeout},
    limits::OUTBOUND_RESPONSE_BYTES_MAX,
    retry::{RetryPolicy, Verdict},
};
use tokio::time::Instant;

use crate::limits::{SEAL_REQUEST_MS_MAX, SEAL_REQUEST_RETRIES_MAX};

/// The time that must remain for a retry to start.
const RESPONSE_ALLOWANCE: Duration = Duration::from_secs(2);

/// The attempts of one request.
pub(super) struct Attempts<'a> {
    client: &'a HttpClient,
    request: &'a HttpsRequest,
    deadline: Instant,
}

impl<'a> Attempts<'a> {
    /// Starts the request's time limit.
    pub(super) fn new(client: &'a HttpClient, request: &'a HttpsRequest) -> Self {
        Self {
            client,
            request,
            deadline: Instant::now() + Duration::from_millis(SEAL_REQUEST_MS_MAX),
        }
    }

    /// Returns the latest time at which an attempt may start.
    pub(super) fn last_start(&self) -> Instant {
        self.deadline - RESPONSE_ALLOWANCE
    }

    pub(super) fn policy(&self) -> RetryPolicy<'static> {
        RetryPolicy::new(
            Delivery::Repeatable,
            SEAL_REQUEST_RETRIES_MAX,
            self.last_start(),
        )
    }

    pub(super) async fn send_once(&self) -> Result<FullResponse, SendError> {
        // No pooled connection may keep the root key in a buffer.
        let response = self.client.request_with_headers(
            self.request,
            Delivery::AtMostOnce,
            OUTBOUND_RESPONSE_BYTES_MAX,
            request_timeout(self.deadline),
        );
        response.await
    }

    /// Sends the request with retries. `is_transient` recognizes the service's own transient errors.
    pub(super) async fn send(
        &self,
        is_transient: fn(&FullResponse) -> bool,
    ) -> Result<FullResponse, SendError> {
        let attempt = || async {
            let sent = self.send_once().await;
            let verdict = Verdict::with_service_codes(&sent, is_transient);
            (sent, verdict)
        };

        self.policy().run(attempt).await
    }
}
