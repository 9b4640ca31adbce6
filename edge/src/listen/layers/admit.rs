//! Load shedding. Requests above the limits are rejected immediately, because a queue would only
//! respond too late. Each client address and each token, valid or not, is limited to a share of the
//! capacity, and some capacity is reserved for operators.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use http::{HeaderMap, HeaderName, Method, Request, Response};
use tenure_admission::{
    AdmissionError, ClientNetwork, FairLimiter, Preemptible, Slot, SlotClass, SlotLimits,
};
use tonic::Code;
use tonic::body::Body;

use super::super::conn::ConnInfo;
use super::super::protocol::Protocol;
use super::super::status::{Applied, error_status};
use super::BodyBudget;
use super::client_address::client_address;
use super::dependencies::{Edge, OperatorMatcher};
use super::middleware::{Middleware, Next};
use super::responses::MeteredBody;
use super::write_slots::WriteSlots;
use crate::limits::{EdgeLimits, HEALTH_CALLS_MAX, streams_max};
use crate::telemetry::{Metrics, ShedReason};

/// Returns whether the request is a health check. Health checks have a separate limit, so that a
/// busy node does not look dead and health checks cannot crowd out other requests.
fn is_health(request: &Request<Body>) -> bool {
    let path = request.uri().path();
    match Protocol::from_request(request) {
        Protocol::Grpc => matches!(
            path,
            "/grpc.health.v1.Health/Check" | "/grpc.health.v1.Health/Watch"
        ),
        Protocol::Http => {
            path == "/v1/sys/health" && matches!(*request.method(), Method::GET | Method::HEAD)
        }
    }
}

/// Returns whether the request is one that holders of unseal keys need on a sealed node, and that
/// requires no token.
fn is_seal_request(request: &Request<Body>) -> bool {
    matches!(
        request.uri().path(),
        "/tenure.v1.SealService/GetSealStatus"
            | "/tenure.v1.SealService/Unseal"
            | "/v1/sys/seal-status"
            | "/v1/sys/unseal"
    )
}

/// A response extension that marks a long-lived stream, whose handler has authenticated the client
/// and applied the limits on streams. It does not use up the capacity for ordinary responses.
#[derive(Clone, Copy, Debug)]
pub struct LimitedStream;

#[derive(Clone, Debug)]
pub(in crate::listen) struct Admit {
    in_flight: FairLimiter<ClientNetwork>,
    /// The same calls by token hash, so that a token used from many addresses is still limited to
    /// one share.
    in_flight_by_token: FairLimiter<u64>,
    writes: Arc<WriteSlots>,
    open_calls: FairLimiter<ClientNetwork>,
    /// Counts each [`LimitedStream`] instead of `open_calls`, until its last byte is sent. That can
    /// be long after its handler has ended it.
    open_streams: FairLimiter<ClientNetwork>,
    bodies: BodyBudget,
    health: FairLimiter<ClientNetwork>,
    hasher: RandomState,
    operators: OperatorMatcher,
    metrics: Arc<Metrics>,
}

/// A call's slots, each of which counts it against one limit: the in-flight slots (by address and
/// by token), held until the response headers, and the open-call slot, held until the last byte.
type CallSlots = (
    (Slot<ClientNetwork>, Option<Slot<u64>>),
    Slot<ClientNetwork>,
);

impl Admit {
    pub fn new(limits: &EdgeLimits, edge: &Edge) -> Self {
        let in_flight = SlotLimits::with_total(limits.inflight_requests_max);
        Self {
            in_flight: FairLimiter::new(in_flight),
            in_flight_by_token: FairLimiter::new(in_flight),
            writes: WriteSlots::new(limits.inflight_requests_max),
            open_calls: FairLimiter::new(SlotLimits::with_total(limits.open_calls_max)),
            // There are two limits on streams: one for leases and one for secrets.
            open_streams: FairLimiter::new(SlotLimits::with_total(
                2 * streams_max(limits.connections_max),
            )),
            bodies: edge.bodies.clone(),
            health: FairLimiter::new(SlotLimits::with_total(HEALTH_CALLS_MAX)),
            hasher: RandomState::new(),
            operators: edge.operators.clone(),
            metrics: edge.metrics.clone(),
        }
    }

    fn acquire(
        &self,
        request: &Request<Body>,
        network: ClientNetwork,
    ) -> Result<CallSlots, AdmissionError> {
        let class = match client_address(request) {
            // Unix socket clients have no address to tell them apart, so no per-client limit
            // applies.
            None => SlotClass::Unrestricted,
            Some(_) if is_seal_request(request) => SlotClass::Reserved,
            Some(_) => SlotClass::Common,
        };
        match self.acquire_as(request, network, class) {
            // Check for an operator only after a rejection, because it costs a token lookup.
            Err(_) if self.operators.is_operator(request) => {
                self.acquire_as(request, network, SlotClass::Unrestricted)
            }
            slots => slots,
        }
    }

    fn acquire_as(
        &self,
        request: &Request<Body>,
        network: ClientNetwork,
        class: SlotClass,
    ) -> Result<CallSlots, AdmissionError> {
        let connection = request.extensions().get::<ConnInfo>();
        // A client that does not read its responses loses its connection when others need the slot.
        let open_calls = match connection.map(ConnInfo::holder) {
            Some(holder) => {
                self.open_calls
                    .acquire_preemptible(network, class, holder as Arc<dyn Preemptible>)
            }
            None => self.open_calls.acquire(network, class),
        }?;
        let in_flight = self.in_flight.acquire(network, class)?;
        let token = raw_token(request.headers()).map(|token| self.hasher.hash_one(token));
        let token_slot = token.map(|token| self.in_flight_by_token.acquire(token, class));
        Ok(((in_flight, token_slot.transpose()?), open_calls))
    }
}

/// Returns the raw value of the request's token header.
fn raw_token(headers: &HeaderMap) -> Option<&[u8]> {
    static TOKEN: HeaderName = HeaderName::from_static("x-vault-token");
    headers
        .get(&TOKEN)
        .or_else(|| headers.get(http::header::AUTHORIZATION))
        .map(http::HeaderValue::as_bytes)
}

impl Middleware for Admit {
    async fn run<N: Next>(&self, mut request: Request<Body>, next: &N) -> Response<Body> {
        let network =
            ClientNetwork::from_address(client_address(&request).map(|client| client.ip()));
        if is_health(&request) {
            return match self.health.acquire(network, SlotClass::Common) {
                Ok(_slot) => next.handle(request).await,
                Err(error) => self.shed(error.into()),
            };
        }

        // The `in_flight` slot is released with the response headers, and the `open_calls` slot
        // with the last byte. A stream that waits for events therefore holds only the latter.
        let (in_flight, mut open_calls) = match self.acquire(&request, network) {
            Ok(slots) => slots,
            Err(error) => return self.shed(error.into()),
        };

        let protocol = Protocol::from_request(&request);
        let budget = self.bodies.responses(network, self.metrics.clone());
        request.extensions_mut().insert(budget.clone());
        let (ticket, write) = self.writes.ticket();
        request.extensions_mut().insert(ticket);

        let response = next.handle(request).await;
        drop((write, in_flight));
        if http_body::Body::is_end_stream(response.body()) {
            return response;
        }

        let (head, body) = response.into_parts();
        if head.extensions.get::<LimitedStream>().is_some()
            && let Ok(slot) = self.open_streams.acquire(network, SlotClass::Common)
        {
            open_calls = slot;
        }

        match MeteredBody::new(body, protocol, budget, open_calls).await {
            Ok(body) => Response::from_parts(head, Body::new(body)),
            Err(status) => status.into_http(),
        }
    }
}

impl Admit {
    fn shed(&self, reason: ShedReason) -> Response<Body> {
        self.metrics.shed(reason);
        let message = match reason {
            ShedReason::Share => {
                "this client has reached its share of the node's in-flight requests; wait \
                 for pending responses, or try another node"
            }
            _ => "the node is at its limit of requests; retry later, or try another node",
        };
        error_status(Code::ResourceExhausted, "OVERLOADED", message, Applied::No).into_http()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_health_checks_use_the_health_limit() {
        let is_health_check = |verb: &str, path: &str, kind: Option<&str>| {
            let mut request = Request::builder().method(verb).uri(path);
            if let Some(kind) = kind {
                request = request.header("content-type", kind);
            }
            is_health(&request.body(Body::empty()).unwrap())
        };
        let grpc = Some("application/grpc");
        assert!(is_health_check(
            "POST",
            "/grpc.health.v1.Health/Check",
            grpc
        ));
        assert!(is_health_check(
            "POST",
            "/grpc.health.v1.Health/Watch",
            grpc
        ));
        assert!(is_health_check("GET", "/v1/sys/health", None));
        assert!(is_health_check(
            "HEAD",
            "/v1/sys/health?standbyok=true",
            None
        ));
        // Anything that reads a body or reaches the pipeline is an ordinary request.
        for verb in ["POST", "PUT", "PATCH", "DELETE", "LIST"] {
            assert!(!is_health_check(verb, "/v1/sys/health", None), "{verb}");
        }
        assert!(!is_health_check(
            "POST",
            "/grpc.health.v1.Health/Other",
            grpc
        ));
        assert!(!is_health_check(
            "POST",
            "/grpc.health.v1.Health/Check",
            None
        ));
        assert!(!is_health_check("GET", "/v1/sys/health", grpc));
        assert!(!is_health_check("GET", "/v1/sys/health/", None));
    }
}
