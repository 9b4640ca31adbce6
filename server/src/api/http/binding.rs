//! How calls are spoken over HTTP: which requests they are, how those are read, and how answers are written.

use std::{future::Future, pin::Pin, sync::Arc};

use tenure_backends::unsupported::Unsupported;
use tenure_proto::v1;
use tonic::Status;

use super::{
    backup,
    body::Input,
    caller::Caller,
    envelope::Reply,
    route::{Entry, Route},
    sys,
};
use crate::{
    api::Services,
    error::Error,
    pipeline::{Answer, AnyCall, Call, UnauthenticatedEndpoint},
};

/// How a call is spoken over HTTP.
pub trait HttpCall: Call {
    /// The operations that are this call.
    const ROUTES: &'static [Route];
    /// Whether it takes the body as it is, and not field by field.
    const TAKES_BYTES: bool = false;
    /// The fields and query parameters that Vault or OpenBao accept here and that are not implemented.
    const UNSUPPORTED: &'static [Unsupported] = &[];

    /// Makes the call of a request. Only reads: what it means, and whether it may be, is decided
    /// in the pipeline.
    ///
    /// # Errors
    /// A field that can't be read; the caller learns it once it is known.
    fn from_http(input: &mut Input) -> Result<Self, Error>;

    /// Makes the reply of an answer.
    fn to_reply(_answer: Self::Answer, _input: &Input) -> Reply {
        Reply::done()
    }
}

/// A reply to come.
pub type Replying = Pin<Box<dyn Future<Output = Result<Reply, Status>> + Send>>;
/// What serves a route.
#[derive(Clone, Copy)]
pub enum Handler {
    /// A call of the pipeline.
    Call(HttpBinding),
    /// What needs no token.
    Open(fn(Arc<Services>, Caller, Input) -> Replying),
    /// What reads or answers with a file.
    Streamed(backup::Streamed),
}

/// A call as it is spoken over HTTP, whatever its message.
#[derive(Clone, Copy)]
pub struct HttpBinding {
    /// The path of its method.
    pub method: &'static str,
    /// Without a token it may be made where its listener says so.
    pub unauthenticated: Option<UnauthenticatedEndpoint>,
    /// See [`HttpCall::TAKES_BYTES`].
    pub takes_bytes: bool,
    /// See [`HttpCall::UNSUPPORTED`].
    pub unsupported: &'static [Unsupported],
    /// See [`HttpCall::from_http`].
    pub read: fn(&mut Input) -> Result<Box<dyn AnyCall>, Error>,
    /// See [`HttpCall::to_reply`].
    pub reply: fn(Answer, &Input) -> Result<Reply, Error>,
}

impl HttpBinding {
    const fn of<C: HttpCall>() -> Self {
        Self {
            method: C::METHOD,
            unauthenticated: C::UNAUTHENTICATED,
            takes_bytes: C::TAKES_BYTES,
            unsupported: C::UNSUPPORTED,
            read: |input| Ok(Box::new(C::from_http(input)?)),
            reply: |answer, input| {
                let answer = answer.into_message()?;
                let goes_on = C::default().next_page(&answer).is_some();
                let mut reply = C::to_reply(answer, input);
                if goes_on {
                    reply.goes_on();
                }
                Ok(reply)
            },
        }
    }
}

/// A unary method of the contract, as far as it is offered over HTTP.
trait Unary {
    /// Its routes.
    fn entries() -> Vec<Entry>;
}

impl<C: HttpCall> Unary for C {
    fn entries() -> Vec<Entry> {
        let handler = Handler::Call(HttpBinding::of::<C>());
        let entry = |route: &Route| Entry {
            route: *route,
            handler,
        };
        C::ROUTES.iter().map(entry).collect()
    }
}

/// What has no routes by its message: `sys::OPEN` has those of what a sealed node answers, and a login is a write on a
/// path of its mount.
macro_rules! served_elsewhere {
    ($($request:ident),*) => {$(
        impl Unary for v1::$request {
            fn entries() -> Vec<Entry> {
                Vec::new()
            }
        }
    )*};
}

served_elsewhere!(
    InitRequest,
    GetSealStatusRequest,
    UnsealRequest,
    JoinRequest,
    LoginRequest
);

macro_rules! entries_of {
    ($($request:ty,)*) => {
        [$(<$request as Unary>::entries()),*]
    };
}

/// All routes, also of what needs no token, and of files.
pub fn routes() -> Vec<Entry> {
    let calls = tenure_proto::unary_requests!(entries_of);
    let open = sys::OPEN.map(|(route, handler)| (route, Handler::Open(handler)));
    let files = backup::STREAMED.map(|(route, handler)| (route, Handler::Streamed(handler)));
    let others = open.into_iter().chain(files);
    let others = others.map(|(route, handler)| Entry { route, handler });
    calls.into_iter().flatten().chain(others).collect()
}
