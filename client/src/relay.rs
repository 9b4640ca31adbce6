//! Relays other clients' requests unchanged over this client's connections. A request that may have
//! been applied is never resent, unless the caller marks it as repeatable.

mod namespace;

use std::{
    collections::HashMap,
    pin::Pin,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Version, header,
};
use http_body::{Body as _, Frame};
use http_body_util::{BodyExt, Full};
use prost::bytes::{Bytes, BytesMut};
use tonic::{Code, Status, body::Body, metadata::MetadataMap};
use tonic_types::{ErrorDetails, StatusExt};

use self::namespace::namespace_to_check;
use crate::{
    call::{Client, Scope},
    error::{APPLIED, Applied, DOMAIN, Error, ErrorKind, was_rejected_by_go_away},
    limits::{RELAY_ATTEMPT_MS, RELAY_BYTES_MAX, SNAPSHOT_DEADLINE_MS},
    namespace::{NAMESPACE_HEADER, NamespacePath},
    retry::Idempotency,
    transport::{Transport, Unbuffered},
};

/// The HTTP response header that states whether a failed call may have been applied: "no" or
/// "maybe".
pub const APPLIED_HEADER: &str = "x-tenure-applied";
/// The HTTP request header for an idempotency key. A call is applied once per key, however often it
/// is sent.
pub const REQUEST_ID_HEADER: &str = "x-tenure-request-id";

const GRPC_TIMEOUT: &str = "grpc-timeout";
/// Headers that apply to a single connection.
const HOP_BY_HOP_HEADERS: [&str; 8] = [
    "connection",
    "content-length",
    "expect",
    "host",
    "keep-alive",
    "proxy-connection",
    "transfer-encoding",
    "upgrade",
];

/// The response to a relayed request.
#[derive(Debug)]
pub struct Relayed {
    /// The HTTP status.
    pub status: StatusCode,
    /// The response headers.
    pub headers: HeaderMap,
    /// The body, or the first part of a large body.
    pub body: Bytes,
    /// The response trailers.
    pub trailers: Option<HeaderMap>,
    /// The rest of a large body, as a stream.
    pub rest: Option<Body>,
}

impl Relayed {
    /// Returns the response to a gRPC call that was not sent.
    fn from_status(status: Status) -> Self {
        let (head, ()) = status.into_http::<()>().into_parts();

        Self {
            status: head.status,
            headers: head.headers,
            body: Bytes::new(),
            trailers: None,
            rest: None,
        }
    }

    /// Converts this into an HTTP response.
    pub fn into_response(self) -> Response<Body> {
        let body = match (self.rest, self.trailers) {
            (Some(rest), _) => Body::new(ChainedBody {
                first: Some(self.body),
                rest,
            }),
            (None, Some(trailers)) => {
                let trailers = std::future::ready(Some(Ok(trailers)));
                Body::new(Full::new(self.body).with_trailers(trailers))
            }
            (None, None) if self.body.is_empty() => Body::empty(),
            (None, None) => Body::new(Full::new(self.body)),
        };
        let mut response = Response::new(body);
        *response.status_mut() = self.status;
        *response.headers_mut() = self.headers;
        response
    }
}

impl Client {
    /// Relays a gRPC or HTTP request and reads its response, within `deadline`.
    ///
    /// The request carries its own token; the client's token is not sent. Set `repeatable` if the
    /// request is safe to send twice. If such a request is denied only after it was resent, the
    /// response has the [`APPLIED_HEADER`] "maybe".
    ///
    /// The request also carries its own namespace. A gRPC call that a server might run in another
    /// one is not sent, and gets an error response.
    ///
    /// # Errors
    /// Fails if no node responds. An error response from a node is returned as `Ok`, unless it would
    /// hide that an earlier attempt may have been applied.
    pub async fn relay(
        &self,
        request: &Request<Bytes>,
        repeatable: bool,
        deadline: Duration,
    ) -> Result<Relayed, Error> {
        let client = match namespace_to_check(request) {
            Ok(namespace) => self.for_relay(namespace, deadline),
            Err(status) => return Ok(Relayed::from_status(status)),
        };
        let idempotency = if repeatable {
            Idempotency::Repeatable
        } else {
            Idempotency::Once
        };

        // Save the last error response, to return it if no other node succeeds.
        let last_error_response = Mutex::new(None);
        let attempts = AtomicUsize::new(0);
        let send = |transport: Transport, call: tonic::Request<()>| {
            attempts.fetch_add(1, Ordering::Relaxed);
            let body = Body::new(Full::new(request.body().clone()));
            let outgoing = build_outgoing_request(request, call.into_parts().0, body);
            let last_error_response = &last_error_response;
            async move {
                drop(take_from_slot(last_error_response));
                let relayed = read_response(send_request(transport, outgoing).await?).await?;
                match error_status(&relayed) {
                    None => Ok(tonic::Response::new(relayed)),
                    Some(status) => {
                        store_in_slot(last_error_response, relayed);
                        Err(status)
                    }
                }
            }
        };

        let mut relayed = client
            .call(Scope::for_relay(request), idempotency, (), send)
            .await
            .or_else(|error| {
                if let Some(status) = error.support_check_status() {
                    return Ok(Relayed::from_status(status));
                }

                let relayed = saved_response(&last_error_response, error.clone())?;
                if hides_unknown_outcome(&relayed, &error) {
                    return Err(error);
                }

                Ok(relayed)
            })?;

        if repeatable && attempts.load(Ordering::Relaxed) > 1 && relayed.is_denial() {
            let maybe = HeaderValue::from_static("maybe");
            relayed.headers.insert(APPLIED_HEADER, maybe);
        }
        Ok(relayed)
    }

    /// Relays a request whose body or response is streamed, without buffering either. It fails over
    /// to another node only while none of the body has been read.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::relay`].
    pub async fn relay_stream(&self, request: Request<Body>) -> Result<Response<Body>, Error> {
        let mut client = match namespace_to_check(&request) {
            Ok(namespace) => self.for_relay(namespace, Duration::from_millis(SNAPSHOT_DEADLINE_MS)),
            Err(status) => return Ok(status.into_http()),
        };
        if request.uri().path().ends_with("/Watch") {
            client = client.for_watches();
        }

        let (head, body) = request.into_parts();
        let client_timeout = head.headers.get(GRPC_TIMEOUT).cloned();
        let head = Request::from_parts(head, ());
        let shared_body = RetryableBody::new(body);
        let last_error_response = Mutex::new(None);

        let send = |transport: Transport, call: tonic::Request<()>| {
            let body = shared_body.for_attempt();
            let head = &head;
            let last_error_response = &last_error_response;
            let client_timeout = client_timeout.clone();
            async move {
                let Some(body) = body else {
                    return Err(Status::unavailable(
                        "cannot retry the request because part of its body was already sent",
                    ));
                };

                drop(take_from_slot(last_error_response));
                let mut outgoing = build_outgoing_request(head, call.into_parts().0, body);
                outgoing.extensions_mut().insert(Unbuffered);
                // A stream is limited by its own client's timeout, not by the attempt's.
                outgoing.headers_mut().remove(GRPC_TIMEOUT);
                if let Some(client_timeout) = client_timeout {
                    outgoing.headers_mut().insert(GRPC_TIMEOUT, client_timeout);
                }

                let response = send_request(transport, outgoing).await?;
                match error_status_from_head(response.status(), response.headers()) {
                    None => Ok(tonic::Response::new(response)),
                    Some(status) => {
                        store_in_slot(last_error_response, response);
                        Err(status)
                    }
                }
            }
        };

        let result = client
            .call(Scope::Cluster, Idempotency::Once, (), send)
            .await;
        if let Err(error) = &result {
            // The next attempt goes to another node.
            client.fail_over_after(error);
        }

        result.or_else(|error| match error.support_check_status() {
            Some(status) => Ok(status.into_http()),
            None => saved_response(&last_error_response, error),
        })
    }

    fn for_relay(&self, namespace: NamespacePath, deadline: Duration) -> Self {
        let mut client = self.without_token().with_deadline(deadline);
        let window = self.settings.retry_window;
        client.settings.retry_window = Some(window.unwrap_or(self.settings.deadline));
        client.settings.read_attempt = Duration::from_millis(RELAY_ATTEMPT_MS);
        client.settings.namespace = namespace;
        client.settings.request_id = None;
        client.settings.wrapping = None;
        client
    }
}

/// Returns the error response that ended a call. After any other failure, a saved response is from
/// an earlier attempt, and does not give the call's outcome.
fn saved_response<T>(slot: &Mutex<Option<T>>, error: Error) -> Result<T, Error> {
    match take_from_slot(slot) {
        Some(response) if error.kind() == ErrorKind::Server && !error.is_from_support_check() => {
            Ok(response)
        }
        _ => Err(error),
    }
}

/// Returns whether a response invites a retry as "not applied", although an earlier attempt may
/// have been.
fn hides_unknown_outcome(relayed: &Relayed, error: &Error) -> bool {
    let reported = error_status(relayed).map(|status| Error::from_status(&status, "").applied());

    error.is_outage() && error.applied() == Applied::Maybe && reported == Some(Applied::No)
}

fn take_from_slot<T>(slot: &Mutex<Option<T>>) -> Option<T> {
    slot.lock().unwrap_or_else(PoisonError::into_inner).take()
}

fn store_in_slot<T>(slot: &Mutex<Option<T>>, value: T) {
    *slot.lock().unwrap_or_else(PoisonError::into_inner) = Some(value);
}

/// Builds the outgoing request, adding the client's common metadata.
fn build_outgoing_request<B>(
    request: &Request<B>,
    metadata: MetadataMap,
    body: Body,
) -> Request<Body> {
    let mut outgoing = Request::new(body);
    *outgoing.method_mut() = request.method().clone();
    *outgoing.uri_mut() = request.uri().clone();
    *outgoing.version_mut() = Version::HTTP_2;
    let headers = outgoing.headers_mut();
    *headers = request.headers().clone();
    remove_connection_headers(headers);
    for (name, value) in &metadata.into_headers() {
        headers.insert(name, value.clone());
    }
    outgoing
}

/// Removes the hop-by-hop headers, which a proxy must not forward.
pub fn remove_connection_headers(headers: &mut HeaderMap) {
    let listed_in_connection: Vec<HeaderName> = headers
        .get_all(header::CONNECTION)
        .iter()
        .filter_map(|names| names.to_str().ok())
        .flat_map(|names| names.split(','))
        .filter_map(|name| name.trim().parse::<HeaderName>().ok())
        // Without this header, the request would run in the root.
        .filter(|name| name.as_str() != NAMESPACE_HEADER)
        .collect();
    for name in listed_in_connection {
        headers.remove(name);
    }

    for name in HOP_BY_HOP_HEADERS {
        headers.remove(name);
    }
    if headers
        .get(header::TE)
        .is_some_and(|value| value != "trailers")
    {
        headers.remove(header::TE);
    }
}

async fn send_request(
    transport: Transport,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let needs_body = matches!(
        *request.method(),
        Method::POST | Method::PUT | Method::PATCH
    ) && !request.body().is_end_stream();
    transport
        .send(request)
        .await
        .map_err(|status| match status {
            // A request without a body may already have been started, because its headers may have
            // been sent before the GOAWAY. It must therefore not be reported as never sent.
            status if !needs_body && was_rejected_by_go_away(&status) => {
                Status::unavailable("the connection was closed while the request was being sent")
            }
            status => status,
        })
}

/// Buffers a response, up to [`RELAY_BYTES_MAX`].
async fn read_response(response: Response<Body>) -> Result<Relayed, Status> {
    let (mut head, mut body) = response.into_parts();
    // This also drops the content length, because the caller may change the body.
    remove_connection_headers(&mut head.headers);
    let mut relayed = Relayed {
        status: head.status,
        headers: head.headers,
        body: Bytes::new(),
        trailers: None,
        rest: None,
    };

    let mut buffer = BytesMut::new();
    while let Some(frame) = body.frame().await {
        // The response had started, so the request may have been applied.
        let interrupted =
            |_| Status::unavailable("the connection was lost while reading the response");
        match frame.map_err(interrupted)?.into_data() {
            Ok(data) if buffer.is_empty() && body.is_end_stream() => {
                relayed.body = data;
                return Ok(relayed);
            }
            Ok(data) => buffer.extend_from_slice(&data),
            Err(frame) => relayed.trailers = frame.into_trailers().ok(),
        }

        if buffer.len() > RELAY_BYTES_MAX {
            relayed.rest = Some(body);
            break;
        }
    }

    relayed.body = buffer.freeze();
    Ok(relayed)
}

impl Relayed {
    /// Returns whether the response may be due to an invalid token. Over HTTP, that includes a
    /// policy's denial, which has the same status.
    pub fn is_denial(&self) -> bool {
        self.status == StatusCode::FORBIDDEN
            || error_status(self).is_some_and(|status| status.code() == Code::Unauthenticated)
    }
}

fn error_status(relayed: &Relayed) -> Option<Status> {
    let trailers = relayed.trailers.as_ref();
    match trailers.and_then(Status::from_header_map) {
        Some(status) => Some(status).filter(|status| status.code() != Code::Ok),
        None => error_status_from_head(relayed.status, &relayed.headers),
    }
}

/// Returns the error in a response's head. An HTTP error counts only if it states whether the call
/// was applied. For example, a 503 from a sealed node is a valid response to a health check.
fn error_status_from_head(status: StatusCode, headers: &HeaderMap) -> Option<Status> {
    if let Some(status) = Status::from_header_map(headers) {
        return Some(status).filter(|status| status.code() != Code::Ok);
    }
    let applied = headers.get(APPLIED_HEADER)?.to_str().ok()?;
    let code = match status {
        StatusCode::SERVICE_UNAVAILABLE => Code::Unavailable,
        StatusCode::GATEWAY_TIMEOUT => Code::DeadlineExceeded,
        _ => return None,
    };
    let metadata = HashMap::from([(APPLIED.to_owned(), applied.to_owned())]);
    let details = ErrorDetails::with_error_info("HTTP", DOMAIN, metadata);
    Some(Status::with_error_details(code, status.as_str(), details))
}

/// A request body that is offered to successive attempts until one starts reading it.
#[derive(Clone)]
struct RetryableBody {
    body: Arc<Mutex<Option<Body>>>,
    is_empty: bool,
}

impl RetryableBody {
    fn new(body: Body) -> Self {
        Self {
            is_empty: body.is_end_stream(),
            body: Arc::new(Mutex::new(Some(body))),
        }
    }

    /// Returns the body for an attempt, or `None` if an earlier attempt has read from it.
    fn for_attempt(&self) -> Option<Body> {
        if self.is_empty {
            return Some(Body::empty());
        }
        let is_unread = self
            .body
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .is_some();
        is_unread.then(|| {
            Body::new(AttemptBody {
                shared_body: self.clone(),
                body: None,
            })
        })
    }
}

struct AttemptBody {
    shared_body: RetryableBody,
    body: Option<Body>,
}

impl http_body::Body for AttemptBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.body.is_none() {
            self.body = take_from_slot(&self.shared_body.body);
        }
        match &mut self.body {
            Some(body) => Pin::new(body).poll_frame(cx),
            None => Poll::Ready(None),
        }
    }
}

/// A body that consists of a buffered first part and a streamed rest.
struct ChainedBody {
    first: Option<Bytes>,
    rest: Body,
}

impl http_body::Body for ChainedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        match self.first.take() {
            Some(first) => Poll::Ready(Some(Ok(Frame::data(first)))),
            None => Pin::new(&mut self.rest).poll_frame(cx),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hop_by_hop_headers_are_removed() {
        let mut headers = HeaderMap::new();
        for (name, value) in [
            ("connection", "close, X-Mine"),
            ("x-mine", "1"),
            ("host", "a"),
            ("te", "gzip"),
            ("x-vault-token", "t"),
        ] {
            headers.insert(name, value.parse().unwrap());
        }
        remove_connection_headers(&mut headers);
        assert_eq!(headers.keys().collect::<Vec<_>>(), ["x-vault-token"]);
    }

    #[test]
    fn http_error_is_retryable_only_with_the_applied_header() {
        let applied_state = |status: u16, applied: Option<&str>| {
            let mut headers = HeaderMap::new();
            if let Some(applied) = applied {
                headers.insert(APPLIED_HEADER, applied.parse().unwrap());
            }
            error_status_from_head(StatusCode::from_u16(status).unwrap(), &headers)
                .map(|status| Error::from_status(&status, "a").applied())
        };
        assert_eq!(applied_state(503, None), None);
        assert_eq!(applied_state(403, Some("no")), None);
        assert_eq!(applied_state(503, Some("no")), Some(Applied::No));
        assert_eq!(applied_state(503, Some("maybe")), Some(Applied::Maybe));
    }
}
