//! Binds calls to HTTP: their routes, request parsing and response formatting.

use std::{future::Future, pin::Pin};

use tenure_backends::{fields::Field, unsupported::Unsupported};
use tonic::Status;

use super::{body::Input, reply::Reply, route::Route};
use crate::{
    error::Error,
    pipeline::{AnyCall, Call, CallResponse, UnauthenticatedEndpoint},
};

/// The HTTP form of a call.
pub trait HttpCall: Call {
    /// The routes that map to this call.
    const ROUTES: &'static [Route];
    /// The fields of all its routes: body fields in a write, and otherwise query parameters.
    /// The check for unknown fields, OpenAPI, path help and the reference page derive from them.
    const FIELDS: &'static [Field] = &[];
    /// Whether the call takes the raw body instead of parsed fields.
    const TAKES_BYTES: bool = false;
    /// The fields and query parameters that Vault or OpenBao accept here and that are not implemented.
    const UNSUPPORTED: &'static [Unsupported] = &[];

    /// Parses the call from a request. The pipeline validates and authorizes it later.
    ///
    /// # Errors
    /// Fails if a field is malformed. The error is reported after the caller has been
    /// authenticated.
    fn from_http(input: &mut Input) -> Result<Self, Error>;

    /// Converts the call's response to an HTTP reply. The default is 204.
    fn to_reply(_response: Self::Answer, _input: &Input) -> Reply {
        Reply::no_content()
    }
}

/// A future that resolves to a reply.
pub type ReplyFuture = Pin<Box<dyn Future<Output = Result<Reply, Status>> + Send>>;

/// The type-erased form of an [`HttpCall`].
#[derive(Clone, Copy)]
pub struct HttpBinding {
    /// The gRPC method path.
    pub method: &'static str,
    /// The listener setting, if any, that allows this call without a token.
    pub unauthenticated: Option<UnauthenticatedEndpoint>,
    /// See [`HttpCall::TAKES_BYTES`].
    pub takes_bytes: bool,
    /// See [`HttpCall::from_http`].
    pub parse: fn(&mut Input) -> Result<Box<dyn AnyCall>, Error>,
    /// See [`HttpCall::to_reply`].
    pub reply: fn(CallResponse, &Input) -> Result<Reply, Error>,
}

impl HttpBinding {
    pub(super) const fn for_call<C: HttpCall>() -> Self {
        Self {
            method: C::METHOD,
            unauthenticated: C::UNAUTHENTICATED,
            takes_bytes: C::TAKES_BYTES,
            parse: |input| Ok(Box::new(C::from_http(input)?)),
            reply: |response, input| {
                let response = response.into_message()?;
                let has_more = C::LIST
                    .is_some_and(|list| (list.next_page)(&C::default(), &response).is_some());
                let mut reply = C::to_reply(response, input);
                if has_more {
                    reply.set_has_more();
                }
                Ok(reply)
            },
        }
    }
}
