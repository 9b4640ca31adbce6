//! Converts an HTTP client's headers and connection details into pipeline requests.

use http::HeaderName;
use tonic::{Extensions, metadata::MetadataMap};

use super::{Operation, has_own_route};
use crate::{
    error::Error,
    operations::Refused,
    pipeline::{
        AnyCall, CallOptions, Context, ListOptions, ListWindow, Pipeline, RawParameters,
        RequestedNamespace, UnauthenticatedEndpoint, token_from_metadata,
        wrap::{HttpPath, WRAP_TTL},
    },
};

static NO_FORWARDING: HeaderName = HeaderName::from_static("x-vault-no-request-forwarding");

/// The page that a gRPC `List` call requests when it is served through an HTTP route. It travels in
/// the request's extensions, so that policies do not treat it as a parameter.
#[derive(Clone)]
pub struct Page(pub ListWindow);

/// The sender of an HTTP request.
#[derive(Clone)]
pub struct HttpCaller {
    /// The request headers.
    pub metadata: MetadataMap,
    /// The connection details from the listener.
    pub extensions: Extensions,
    /// The request path below `/v1/`, or below its namespace once that has been entered.
    pub path: String,
    /// The fields as the client sent them. `None` if the call takes the raw body.
    pub raw_parameters: Option<RawParameters>,
}

impl HttpCaller {
    /// Moves the namespaces at the start of the path into the request.
    pub fn enter_namespace(mut self, pipeline: &Pipeline, operation: Operation) -> Self {
        let mut head = tonic::Request::from_parts(self.metadata, self.extensions, ());
        let local = pipeline.enter_namespace(&mut head, &self.path, |local| {
            operation == Operation::Help || has_own_route(local)
        });

        let prefix_bytes = self.path.len() - local.len();
        self.path.drain(..prefix_bytes);

        let (metadata, extensions, ()) = head.into_parts();
        Self {
            metadata,
            extensions,
            ..self
        }
    }

    /// Returns the namespace that the request names.
    pub fn namespace(&self) -> Result<RequestedNamespace, Error> {
        RequestedNamespace::from_parts(self.metadata.as_ref(), &self.extensions)
    }

    /// Returns whether this listener allows such a call without a token.
    pub fn allows_unauthenticated(&self, unauthenticated: Option<UnauthenticatedEndpoint>) -> bool {
        let context = Context::from_request(&self.request(()), CallOptions::default());
        context.is_ok_and(|context| context.allows_unauthenticated(unauthenticated))
    }

    /// Returns the call options. An HTTP list returns all pages, or a window of them, in one
    /// response. A gRPC `List` call that was translated to HTTP supplies its own page.
    pub fn options(&self, window: ListWindow) -> CallOptions {
        let page = self.extensions.get::<Page>();
        let no_forwarding = self.metadata.as_ref().get(&NO_FORWARDING);
        CallOptions {
            list: ListOptions {
                all_pages: page.is_none(),
                window: page.map_or(window, |page| page.0.clone()),
            },
            no_forwarding: no_forwarding.is_some_and(|value| !value.is_empty()),
        }
    }

    /// Wraps a call as a pipeline request, including the raw fields for parameter constraints.
    pub fn request<C>(&self, call: C) -> tonic::Request<C> {
        self.clone().into_request(call)
    }

    /// Like [`Self::request`], without copying the headers.
    pub fn into_request<C>(self, call: C) -> tonic::Request<C> {
        let mut extensions = self.extensions;
        if let Some(raw_parameters) = self.raw_parameters {
            extensions.insert(raw_parameters);
        }
        if self.metadata.as_ref().contains_key(&WRAP_TTL) {
            extensions.insert(HttpPath(self.path));
        }
        tonic::Request::from_parts(self.metadata, extensions, call)
    }

    /// Wraps a rejected request as a pipeline request. The raw fields are dropped, because no
    /// constraint checks them and a standby need not forward them.
    pub fn rejected_request(&self, call: Refused) -> tonic::Request<Box<dyn AnyCall>> {
        let caller = Self {
            raw_parameters: None,
            ..self.clone()
        };
        let path = self.path.clone();
        caller.into_request(Box::new(Refused { path, ..call }))
    }

    /// Returns the token in the headers, parsed as the pipeline does.
    pub fn own_token(&self) -> Option<String> {
        let token = token_from_metadata(&self.metadata).ok()??;
        Some(token.expose().to_owned())
    }
}
