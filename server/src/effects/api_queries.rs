//! Sends queries to a rate-limited web API, such as Microsoft Graph: a few at a time, and again
//! after a delay if the API throttles them or fails.

use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::Value;
use tenure_backends::external_call::{HttpError, HttpResponse, HttpResult, HttpsRequest};
use tenure_outbound::{
    https::{Delivery, EgressPolicy, FullResponse, request_with_headers},
    limits::OUTBOUND_RESPONSE_BYTES_MAX,
    retry::{RetryPolicy, Verdict},
};
use tokio::time::Instant;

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
    let attempt = || async {
        let sent = request_with_headers(
            query,
            EgressPolicy::AllowHttp,
            Delivery::Repeatable,
            OUTBOUND_RESPONSE_BYTES_MAX,
            request_timeout(deadline),
        )
        .await;
        let verdict = Verdict::with_service_codes(&sent, is_rate_limit);

        let result = match sent {
            Ok(response) if verdict == Verdict::Final => Ok(HttpResponse::new(
                response.status().as_u16(),
                response.into_body(),
            )),
            Ok(response) => Err(HttpError::outage(format!(
                "the API is throttling or failing: it responded {}",
                response.status().as_u16()
            ))),
            Err(error) if error.is_too_large => Err(HttpError::unusable(error.problem)),
            Err(error) => Err(HttpError::outage(error.problem)),
        };
        (result, verdict)
    };

    let policy = RetryPolicy::new(Delivery::Repeatable, API_QUERY_RETRIES, deadline);
    policy.run(attempt).await
}

/// Returns whether a response is Google's 403 for a rate limit.
fn is_rate_limit(response: &FullResponse) -> bool {
    if response.status() != 403 {
        return false;
    }
    let body: Value = serde_json::from_slice(response.body()).unwrap_or_default();
    let reason = body["error"]["errors"][0]["reason"].as_str();
    reason.is_some_and(|reason| RATE_LIMIT_REASONS.contains(&reason))
}

#[cfg(test)]
mod tests {
    use std::{
        sync::{Arc, Mutex},
        time::Duration,
    };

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
