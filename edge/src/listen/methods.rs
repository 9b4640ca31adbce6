//! The registry of known methods and routes. Metrics and logs use only these names, so a client
//! cannot inject arbitrary paths into them. An HTTP request is named by its route pattern.

use std::collections::HashSet;

use http::Request;
use prost::Message;
use prost_types::FileDescriptorSet;

use super::protocol::Protocol;
use crate::telemetry::MethodName;

/// Maps an HTTP path to its route pattern, from a set that is fixed at build time.
pub type RouteMatcher = fn(&str) -> &'static str;

/// The gRPC methods and HTTP routes that a listener serves.
#[derive(Clone, Debug)]
pub struct Methods {
    known: HashSet<MethodName>,
    /// The client-streaming methods.
    streamed: HashSet<MethodName>,
    match_route: RouteMatcher,
    unknown: MethodName,
}

impl Default for Methods {
    fn default() -> Self {
        Self {
            known: HashSet::new(),
            streamed: HashSet::new(),
            match_route: |_| "",
            unknown: MethodName("unknown".into()),
        }
    }
}

impl Methods {
    /// Registers a method path or route pattern.
    pub fn add(&mut self, path: &str) {
        self.known.insert(MethodName(path.into()));
    }

    /// Registers a client-streaming gRPC method.
    pub fn add_streamed(&mut self, path: &str) {
        self.add(path);
        self.streamed.insert(MethodName(path.into()));
    }

    /// Registers the HTTP route patterns, and the function that maps a path to its pattern.
    pub fn add_patterns(
        &mut self,
        patterns: impl IntoIterator<Item = &'static str>,
        matcher: RouteMatcher,
    ) {
        patterns.into_iter().for_each(|pattern| self.add(pattern));
        self.match_route = matcher;
    }

    /// Registers every method in an encoded `FileDescriptorSet`, as used for gRPC reflection.
    pub fn add_descriptors(&mut self, encoded: &[u8]) -> Result<(), prost::DecodeError> {
        for file in FileDescriptorSet::decode(encoded)?.file {
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    self.add(&path);
                    if method.client_streaming() {
                        self.streamed.insert(MethodName(path.into()));
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns whether this gRPC path is a client-streaming method.
    pub fn is_client_streaming(&self, path: &str) -> bool {
        self.streamed.contains(path)
    }

    /// Returns the name of a request's method or route, or `unknown`.
    pub fn name_for_request<T>(&self, request: &Request<T>) -> MethodName {
        let path = request.uri().path();
        match Protocol::from_request(request) {
            Protocol::Grpc => self.name(path),
            Protocol::Http => self.name((self.match_route)(path)),
        }
    }

    /// Returns the registered name for `path`, or `unknown`.
    pub fn name(&self, path: &str) -> MethodName {
        self.known.get(path).unwrap_or(&self.unknown).clone()
    }
}
