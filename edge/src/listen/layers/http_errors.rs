//! Converts gRPC errors from the layers and services below to an HTTP status and JSON body for HTTP
//! clients.

use http::{Request, Response};
use tonic::Status;
use tonic::body::Body;

use super::super::protocol::Protocol;
use super::middleware::{Middleware, Next};

/// Holds the function that converts a gRPC status to an HTTP response.
#[derive(Clone, Debug)]
pub(in crate::listen) struct HttpErrors(pub fn(&Status) -> Response<Body>);

impl Middleware for HttpErrors {
    async fn run<N: Next>(&self, request: Request<Body>, next: &N) -> Response<Body> {
        let protocol = Protocol::from_request(&request);
        let response = next.handle(request).await;
        if protocol == Protocol::Grpc {
            return response;
        }
        match Status::from_header_map(response.headers()) {
            Some(status) => (self.0)(&status),
            None => response,
        }
    }
}
