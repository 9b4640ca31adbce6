//! The state and callbacks that a process provides to its listeners' middleware.

use std::sync::Arc;

use http::{Extensions, HeaderMap, Request, Response};
use tonic::Status;
use tonic::body::Body;

use super::super::methods::Methods;
use super::bodies::BodyBudget;
use crate::telemetry::Metrics;

/// The dependencies that a listener needs from its process.
#[derive(Clone, Debug)]
pub struct Edge {
    /// The request and connection metrics.
    pub metrics: Arc<Metrics>,
    /// The known gRPC methods.
    pub methods: Arc<Methods>,
    /// The memory budget shared by all calls' bodies.
    pub bodies: BodyBudget,
    /// Recognizes requests that may use reserved capacity.
    pub operators: OperatorMatcher,
    /// Converts a gRPC status from the middleware to an error response for HTTP clients.
    pub http_error: fn(&Status) -> Response<Body>,
}

/// Recognizes operators' requests, which may use the reserved capacity of an overloaded node. The
/// default recognizes none.
#[derive(Clone, Default)]
pub struct OperatorMatcher(Option<Arc<OperatorPredicate>>);

type OperatorPredicate = dyn Fn(&HeaderMap, &Extensions) -> bool + Send + Sync;

impl OperatorMatcher {
    /// Creates a matcher from a predicate on a request's headers and connection. The predicate is
    /// called only when the node is at capacity, and must not block.
    pub fn new(
        predicate: impl Fn(&HeaderMap, &Extensions) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self(Some(Arc::new(predicate)))
    }

    pub(super) fn is_operator<T>(&self, request: &Request<T>) -> bool {
        let predicate = self.0.as_ref();
        predicate.is_some_and(|predicate| predicate(request.headers(), request.extensions()))
    }
}

impl std::fmt::Debug for OperatorMatcher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OperatorMatcher").finish_non_exhaustive()
    }
}
