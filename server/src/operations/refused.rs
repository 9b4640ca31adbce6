//! A request that was rejected before it became a call, because of an unknown path, an unsupported
//! operation or a malformed field.
//!
//! It still goes through the pipeline, so that a sealed node reports that it is sealed, an
//! unauthenticated caller gets only the uniform 403, and a use-limited token spends a use. It
//! changes nothing and always fails.

use prost::Message;
use tenure_proto::Rpc;
use tonic::Code;
use zeroize::Zeroizing;

use crate::{
    error::Error,
    operations::{MethodHandler, Served},
    pipeline::{Access, AnyCall, AuthorizedCall, CallKind, CallResponse, Scope},
};

/// The possible error reasons. A standby forwards the reason as a string.
const REASONS: [&str; 7] = [
    "INVALID_ARGUMENT",
    "NO_ROUTE",
    "UNSUPPORTED_OPERATION",
    "NOT_OFFERED",
    "SECRET_NOT_FOUND",
    "UNSUPPORTED_MEDIA_TYPE",
    "LEASE_NOT_FOUND",
];

/// A rejected request, with the error to return once the caller has been authenticated.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Refused {
    /// The gRPC status code.
    #[prost(int32, tag = "1")]
    pub code: i32,
    /// One of `REASONS`.
    #[prost(string, tag = "2")]
    pub reason: String,
    /// The human-readable error message.
    #[prost(string, tag = "3")]
    pub message: String,
    /// The request's logical path, if it has one.
    #[prost(string, tag = "4")]
    pub path: String,
}

impl Refused {
    /// Creates a request that fails with `error`.
    pub fn from_error(error: &Error) -> Self {
        Self {
            code: error.code.into(),
            reason: error.reason.to_owned(),
            message: error.message.clone(),
            path: String::new(),
        }
    }

    /// Creates a request for a path that has no route.
    pub fn no_route() -> Self {
        let message = "no handler for route: unsupported path";
        Self::from_error(&Error::new(Code::NotFound, "NO_ROUTE", message))
    }

    /// Creates a request for an operation that the path does not support.
    pub fn unsupported_operation() -> Self {
        let message = "unsupported operation";
        Self::from_error(&Error::new(
            Code::Unimplemented,
            "UNSUPPORTED_OPERATION",
            message,
        ))
    }
}

impl Rpc for Refused {
    const METHOD: &'static str = "/tenure.internal.v1.Http/Refuse";
    const MESSAGE: &'static str = "";
    type Answer = ();
}

impl AnyCall for Refused {
    fn kind(&self) -> CallKind {
        CallKind {
            in_namespaces: true,
            ..CallKind::new::<Self>(Access::Read)
        }
    }

    fn path(&self) -> String {
        self.path.clone()
    }

    routed_path!();

    fn encode(&self) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(self.encode_to_vec())
    }

    fn encoded_len(&self) -> usize {
        Message::encoded_len(self)
    }

    fn default_response(&self) -> CallResponse {
        CallResponse::new(())
    }

    fn authorize<'a>(&'a self, _scope: Scope<'a>) -> Result<Box<dyn AuthorizedCall + 'a>, Error> {
        let known = REASONS.into_iter().find(|known| *known == self.reason);
        Err(Error::new(
            Code::from_i32(self.code),
            known.unwrap_or(REASONS[0]),
            self.message.clone(),
        ))
    }
}

impl Served for Refused {
    fn method() -> MethodHandler {
        MethodHandler::Call(|body| Ok(Box::new(Self::decode(body)?)))
    }
}
