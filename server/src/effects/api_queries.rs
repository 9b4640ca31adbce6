//! Sends queries to a rate-limited web API, such as Microsoft Graph: a few at a time, and again
//! after a delay if the API throttles them or fails.

use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::Value;
use tenure_backends::external_call::{HttpError, HttpResponse, HttpResult, HttpsRequest};
use tenure_outbound::{
    https::{Delivery, EgressPolicy, request_with_headers},
    limits::RETRY_WINDOW_MS_MAX,
    retry::Backoff,
};
use tokio::time::{Instant, sleep_until};

use super::https::request_timeout;
use crate::limits::{API_QUERIES_BYTES_MAX, API_QUERIES_CONCURRENT_MAX, API_QUERY_RETRIES};

/// The reasons with which Google's APIs throttle a request under the status 403.
const RATE_LIMIT_REASONS: [&str; 3] = [
    "quotaExceeded",
    "rateLimitExceeded",
    "userRateLimitExceeded",
];

/// Returns the response to each query, in order. Stops at the first query that gets no usable
/// response, and logs the cause.
pub async fn send(
    queries: &[HttpsRequest],
    deadline: Instant,
) -> Result<Vec<HttpResponse>, HttpError> {
    let sends = Vec::from_iter(queries.iter().map(|query| send_one(query, deadline)));
    let responses = stream::iter(sends).buffered(API_QUERIES_CONCURRENT_MAX);
    let mut bytes = 0;
    let responses = responses.map(move |result: HttpResult| {
        bytes += result.as_ref().map_or(0, |response| response.body.len());
        if bytes > API_QUERIES_BYTES_MAX {
            Err(HttpError::unusable(format!(
                "the responses exceed {API_QUERIES_BYTES_MAX} bytes in total"
            )))
        } else {
            result
        }
    });
    let result: Result<Vec<_>, _> = responses.try_collect().await;
    if let Err(HttpError { problem, .. }) = &result {
        tracing::warn!(problem, "query to an identity provider's API failed");
    }
    result
}

async fn send_one(query: &HttpsRequest, deadline: Instant) -> HttpResult {
    let last_start = deadline.min(Instant::now() + Duration::from_millis(RETRY_WINDOW_MS_MAX));
    let mut backoff = Backoff::new(API_QUERY_RETRIES, last_start);

    loop {
        let policy = EgressPolicy::AllowHttp;
        let time_limit = request_timeout(deadline);
        let sent = request_with_headers(query, policy, Delivery::Repeatable, time_limit).await;

        let (problem, retry_after) = match sent {
            Err(error) if error.is_too_large => return Err(HttpError::unusable(error.problem)),
            Err(error) => (error.problem, None),
            Ok(response) => {
                let (head, body) = response.into_parts();
                let status = head.status.as_u16();
                if !is_transient(status, &body) {
                    return Ok(HttpResponse::new(status, body));
                }

                let retry_after = head.headers.get("retry-after");
                let seconds = retry_after.and_then(|value| value.to_str().ok()?.parse().ok());
                let problem = format!("the API is throttling or failing: it responded {status}");
                (problem, seconds.map(Duration::from_secs))
            }
        };

        let not_before = Instant::now().checked_add(retry_after.unwrap_or_default());
        match not_before.filter(|time| *time < last_start) {
            Some(time) if backoff.wait().await => sleep_until(time).await,
            _ => return Err(HttpError::outage(problem)),
        }
    }
}

/// Returns whether the same query may get another response later.
fn is_transient(status: u16, body: &[u8]) -> bool {
    if status != 403 {
        return matches!(status, 408 | 429 | 500..);
    }
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let reason = body["error"]["errors"][0]["reason"].as_str();
    reason.is_some_and(|reason| RATE_LIMIT_REASONS.contains(&reason))
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::*;

    const OK: (&str, &str) = ("200 OK", "{}");
    const RATE_LIMITED: &str = r#"{"error":{"errors":[{"reason":"userRateLimitExceeded"}]}}"#;
    const FORBIDDEN: &str = r#"{"error":{"errors":[{"reason":"forbidden"}]}}"#;

    async fn query(responses: &'static [(&str, &str)]) -> (Result<u16, HttpError>, Vec<Instant>) {
        query_many(1, responses).await
    }

    /// Sends `count` queries to a server that has these responses, each a status line with headers
    /// and a body. Returns the first query's final status, and the time of each request.
    async fn query_many(
        count: usize,
        responses: &'static [(&str, &str)],
    ) -> (Result<u16, HttpError>, Vec<Instant>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let queries = Vec::from_iter((0..count).map(|_| HttpsRequest {
            method: "GET",
            url: format!("http://{}", listener.local_addr().unwrap()),
            headers: Vec::new(),
            body: Vec::new().into(),
            ca_certs: String::new(),
        }));
        let times: Arc<Mutex<Vec<Instant>>> = Arc::default();
        let recorded = Arc::clone(&times);
        tokio::spawn(async move {
            for (head, body) in responses {
                let (mut stream, _) = listener.accept().await.unwrap();
                assert_ne!(stream.read(&mut [0; 4_096]).await.unwrap(), 0);
                recorded.lock().unwrap().push(Instant::now());
                let response = format!("HTTP/1.1 {head}\r\nconnection: close\r\n\r\n{body}");
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        let deadline = Instant::now() + tenure_testing::time_limit(Duration::from_secs(60));
        let result = send(&queries, deadline).await;
        let times = times.lock().unwrap().clone();
        (result.map(|responses| responses[0].status), times)
    }

    #[tokio::test]
    async fn throttled_query_is_repeated_no_earlier_than_the_api_asks() {
        let (status, times) = query(&[("429 Slow\r\nretry-after: 1", ""), OK]).await;
        assert_eq!(status, Ok(200));
        assert!(times[1] - times[0] >= Duration::from_secs(1));
        let (status, times) = query(&[("403 No", RATE_LIMITED), ("503 Down", ""), OK]).await;
        assert_eq!((status, times.len()), (Ok(200), 3));
    }

    #[tokio::test]
    async fn responses_are_limited_in_total() {
        let body: &str = " ".repeat(API_QUERIES_BYTES_MAX / 16).leak();
        let responses: &[_] = vec![("200 OK", body); 17].leak();
        assert_eq!(query_many(16, responses).await.0, Ok(200));
        let error = query_many(17, responses).await.0.unwrap_err();
        assert!(error.problem.contains("in total"), "{}", error.problem);
    }

    #[tokio::test]
    async fn rejection_and_long_delay_end_the_query_at_once() {
        let (status, times) = query(&[("403 No", FORBIDDEN), OK]).await;
        assert_eq!((status, times.len()), (Ok(403), 1));
        let too_long: [&[_]; 2] = [
            &[("429 Slow\r\nretry-after: 20", ""), OK],
            &[("429 Slow\r\nretry-after: 18446744073709551615", ""), OK],
        ];
        for responses in too_long {
            let (status, times) = query(responses).await;
            assert!(status.unwrap_err().is_outage && times.len() == 1);
        }
    }
}
