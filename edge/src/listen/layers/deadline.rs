//! Enforces call deadlines: the client's `grpc-timeout`, capped at the configured maximum. The cap
//! applies only until the response headers. A stream then lasts until the client's timeout or,
//! without one, until its connection reaches the maximum age.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response};
use http_body::{Frame, SizeHint};
use tokio::time::{Instant, Sleep};
use tonic::body::Body;
use tonic::{Code, Status};

use super::super::protocol::is_upload;
use super::super::status::{Applied, error_status};
use super::middleware::{Middleware, Next};
use crate::limits::{EdgeLimits, RESTORE_MS_MAX};

static TIMEOUT_HEADER: HeaderName = HeaderName::from_static("grpc-timeout");

/// The time by which a call must respond. Available in each request's extensions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Deadline(pub Instant);

#[derive(Clone, Debug)]
pub(in crate::listen) struct EnforceDeadline {
    duration_max: Duration,
}

impl EnforceDeadline {
    pub fn new(limits: &EdgeLimits) -> Self {
        Self {
            duration_max: limits.request_duration_max,
        }
    }
}

impl Middleware for EnforceDeadline {
    async fn run<N: Next>(&self, mut request: Request<Body>, next: &N) -> Response<Body> {
        let requested = match request.headers().get(&TIMEOUT_HEADER).map(parse_timeout) {
            None => None,
            Some(Some(timeout)) => Some(timeout),
            Some(None) => {
                let message =
                    "grpc-timeout must be 1 to 8 digits followed by one of H, M, S, m, u or n";
                return error_status(Code::InvalidArgument, "BAD_TIMEOUT", message, Applied::No)
                    .into_http();
            }
        };

        let now = Instant::now();
        if requested == Some(Duration::ZERO) {
            return expired(Applied::No).into_http();
        }

        let limit = if is_upload(&request) {
            Duration::from_millis(RESTORE_MS_MAX)
        } else {
            self.duration_max
        };
        let head_deadline = now + requested.unwrap_or(Duration::MAX).min(limit);
        request.extensions_mut().insert(Deadline(head_deadline));

        let Ok(response) = tokio::time::timeout_at(head_deadline, next.handle(request)).await
        else {
            // The handler had started, so the call may have taken effect.
            return expired(Applied::Maybe).into_http();
        };

        match requested {
            Some(requested) if !http_body::Body::is_end_stream(response.body()) => {
                // Cap the timer at about a year; a longer one serves no purpose.
                let deadline = now + requested.min(Duration::from_secs(366 * 24 * 3600));
                response.map(|inner| {
                    Body::new(DeadlineBody {
                        inner,
                        timer: Box::pin(tokio::time::sleep_until(deadline)),
                        is_expired: false,
                    })
                })
            }
            _ => response,
        }
    }
}

fn expired(applied: Applied) -> Status {
    let message = "the deadline passed before the call completed";
    error_status(
        Code::DeadlineExceeded,
        "DEADLINE_EXCEEDED",
        message,
        applied,
    )
}

/// Parses `grpc-timeout`: up to 8 digits followed by a unit.
pub(in crate::listen) fn parse_timeout(value: &HeaderValue) -> Option<Duration> {
    let text = value.to_str().ok()?;
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let n: u64 = digits.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(n * 3600)),
        "M" => Some(Duration::from_secs(n * 60)),
        "S" => Some(Duration::from_secs(n)),
        "m" => Some(Duration::from_millis(n)),
        "u" => Some(Duration::from_micros(n)),
        "n" => Some(Duration::from_nanos(n)),
        _ => None,
    }
}

/// A response body that ends with DEADLINE_EXCEEDED when its timer fires.
struct DeadlineBody {
    inner: Body,
    timer: Pin<Box<Sleep>>,
    is_expired: bool,
}

impl http_body::Body for DeadlineBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.is_expired {
            return Poll::Ready(None);
        }
        if let Poll::Ready(frame) = Pin::new(&mut self.inner).poll_frame(cx) {
            return Poll::Ready(frame);
        }
        ready!(self.timer.as_mut().poll(cx));
        self.is_expired = true;
        let mut trailers = HeaderMap::new();
        match expired(Applied::Maybe).add_header(&mut trailers) {
            Ok(()) => Poll::Ready(Some(Ok(Frame::trailers(trailers)))),
            Err(status) => Poll::Ready(Some(Err(status))),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.is_expired || self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_grpc_timeouts() {
        let read = |text: &str| parse_timeout(&HeaderValue::from_bytes(text.as_bytes()).unwrap());
        assert_eq!(read("1S"), Some(Duration::from_secs(1)));
        assert_eq!(read("250m"), Some(Duration::from_millis(250)));
        assert_eq!(
            read("99999999H"),
            Some(Duration::from_secs(99_999_999 * 3600))
        );
        assert_eq!(read("0n"), Some(Duration::ZERO));
        for bad in [
            "",
            "S",
            "1",
            "-1S",
            "+1S",
            "123456789S",
            "1s",
            "1.5S",
            "1 S",
            "1µ",
            "\u{e4}",
        ] {
            assert_eq!(read(bad), None, "{bad:?}");
        }
    }
}
