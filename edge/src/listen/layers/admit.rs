//! Load shedding. Requests above the limits are rejected immediately, because a queue would only
//! respond too late. Each client address and each token, valid or not, is limited to a share of the
//! capacity, and some capacity is reserved for operators.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use http::{HeaderMap, Method, Request, Response};
use tenure_places::{Bounds, Claim, Full, Network, Place, Places, Preemptible};
use tonic::Code;
use tonic::body::Body;

use super::super::conn::ConnInfo;
use super::super::protocol::Protocol;
use super::super::refusal::{Applied, refusal};
use super::super::{Edge, Operators};
use super::origin::client_of;
use super::responses::MeteredBody;
use super::{BodyBudget, Next, Step};
use crate::limits::{EdgeLimits, HEALTH_CALLS_MAX};
use crate::telemetry::{Metrics, Shed};

/// Returns whether the request is a health check. Health checks have a separate limit, so that a
/// busy node does not look dead and health checks cannot crowd out other requests.
fn is_health(request: &Request<Body>) -> bool {
    let path = request.uri().path();
    match Protocol::of(request) {
        Protocol::Grpc => matches!(
            path,
            "/grpc.health.v1.Health/Check" | "/grpc.health.v1.Health/Watch"
        ),
        Protocol::Http => {
            path == "/v1/sys/health" && matches!(*request.method(), Method::GET | Method::HEAD)
        }
    }
}

/// Returns whether the request is one that key holders need on a sealed node, and that requires no
/// token.
fn is_for_operators(request: &Request<Body>) -> bool {
    matches!(
        request.uri().path(),
        "/tenure.v1.SealService/GetSealStatus"
            | "/tenure.v1.SealService/Unseal"
            | "/v1/sys/seal-status"
            | "/v1/sys/unseal"
    )
}

#[derive(Clone, Debug)]
pub(in crate::listen) struct Admit {
    running: Places<Network>,
    /// The same calls by token hash, so that a token used from many addresses is still limited to
    /// one share.
    running_of_token: Places<u64>,
    open: Places<Network>,
    bodies: BodyBudget,
    health: Places<Network>,
    hasher: RandomState,
    operators: Operators,
    metrics: Arc<Metrics>,
}

/// A call's slots: those held until the response headers, and the one held until the last byte.
type Entered = ((Place<Network>, Option<Place<u64>>), Place<Network>);

impl Admit {
    pub fn new(limits: &EdgeLimits, edge: &Edge) -> Self {
        let running = Bounds::shared(limits.inflight_requests_max);
        Self {
            running: Places::new(running),
            running_of_token: Places::new(running),
            open: Places::new(Bounds::shared(limits.open_calls_max)),
            bodies: edge.bodies.clone(),
            health: Places::new(Bounds::shared(HEALTH_CALLS_MAX)),
            hasher: RandomState::new(),
            operators: edge.operators.clone(),
            metrics: edge.metrics.clone(),
        }
    }

    fn enter(&self, request: &Request<Body>, from: Network) -> Result<Entered, Full> {
        let claim = match client_of(request) {
            // Unix socket clients have no address to tell them apart, so no per-client limit
            // applies.
            None => Claim::Any,
            Some(_) if is_for_operators(request) => Claim::Kept,
            Some(_) => Claim::Common,
        };
        match self.enter_by(request, from, claim) {
            // Check for an operator only after a rejection, because it costs a token lookup.
            Err(_) if self.operators.sent(request) => self.enter_by(request, from, Claim::Any),
            entered => entered,
        }
    }

    fn enter_by(
        &self,
        request: &Request<Body>,
        from: Network,
        claim: Claim,
    ) -> Result<Entered, Full> {
        let connection = request.extensions().get::<ConnInfo>();
        // A client that does not read its responses loses its connection when others need the slot.
        let open = match connection.map(ConnInfo::holder) {
            Some(holder) => self
                .open
                .take_preemptible(from, claim, holder as Arc<dyn Preemptible>),
            None => self.open.take(from, claim),
        }?;
        let running = self.running.take(from, claim)?;
        let token = token_of(request.headers()).map(|token| self.hasher.hash_one(token));
        let of_token = token.map(|token| self.running_of_token.take(token, claim));
        Ok(((running, of_token.transpose()?), open))
    }
}

/// Returns the raw value of the request's token header.
fn token_of(headers: &HeaderMap) -> Option<&[u8]> {
    let token = headers.get("x-vault-token");
    let token = token.or_else(|| headers.get(http::header::AUTHORIZATION));
    token.map(http::HeaderValue::as_bytes)
}

impl Step for Admit {
    async fn run<N: Next>(&self, mut request: Request<Body>, next: &N) -> Response<Body> {
        let from = Network::of(client_of(&request).map(|client| client.ip()));
        if is_health(&request) {
            return match self.health.take(from, Claim::Common) {
                Ok(_asking) => next.take(request).await,
                Err(full) => self.shed(full.into()),
            };
        }
        // `running` is released with the response headers, and `open` with the last byte. A stream
        // that waits for events therefore holds only `open`.
        let (running, open) = match self.enter(&request, from) {
            Ok(entered) => entered,
            Err(full) => return self.shed(full.into()),
        };
        let protocol = Protocol::of(&request);
        let budget = self.bodies.responses(from, self.metrics.clone());
        request.extensions_mut().insert(budget.clone());
        let response = next.take(request).await;
        drop(running);
        if http_body::Body::is_end_stream(response.body()) {
            return response;
        }
        let (head, body) = response.into_parts();
        match MeteredBody::new(body, protocol, budget, open).await {
            Ok(body) => Response::from_parts(head, Body::new(body)),
            Err(status) => status.into_http(),
        }
    }
}

impl Admit {
    fn shed(&self, why: Shed) -> Response<Body> {
        self.metrics.shed(why);
        let message = match why {
            Shed::Share => {
                "this client has reached its share of the node's in-flight requests; wait \
                 for pending responses, or try another node"
            }
            _ => "the node is at its limit of requests; retry later, or try another node",
        };
        refusal(Code::ResourceExhausted, "OVERLOADED", message, Applied::No).into_http()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_questions_about_health_are_kept_apart() {
        let asks = |verb: &str, path: &str, kind: Option<&str>| {
            let mut request = Request::builder().method(verb).uri(path);
            if let Some(kind) = kind {
                request = request.header("content-type", kind);
            }
            is_health(&request.body(Body::empty()).unwrap())
        };
        let grpc = Some("application/grpc");
        assert!(asks("POST", "/grpc.health.v1.Health/Check", grpc));
        assert!(asks("POST", "/grpc.health.v1.Health/Watch", grpc));
        assert!(asks("GET", "/v1/sys/health", None));
        assert!(asks("HEAD", "/v1/sys/health?standbyok=true", None));
        // Anything that reads a body or reaches the pipeline is an ordinary request.
        for verb in ["POST", "PUT", "PATCH", "DELETE", "LIST"] {
            assert!(!asks(verb, "/v1/sys/health", None), "{verb}");
        }
        assert!(!asks("POST", "/grpc.health.v1.Health/Other", grpc));
        assert!(!asks("POST", "/grpc.health.v1.Health/Check", None));
        assert!(!asks("GET", "/v1/sys/health", grpc));
        assert!(!asks("GET", "/v1/sys/health/", None));
    }
}
