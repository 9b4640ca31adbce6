//! The typed calls: `KvService`, `TransitService`, `CredentialService` and the typed logins.
//!
//! Each is translated into the generic call on its endpoint before it enters the pipeline, and the
//! response is translated back. Policies, audit records, wrapping, quotas, forwarding and request
//! IDs only ever see the generic call.

/// Implements `TypedCall::mount`, with the path to use if the request has none.
macro_rules! default_mount {
    ($default:expr) => {
        fn mount(&self) -> &str {
            match self.mount.as_str() {
                "" => $default,
                mount => mount.strip_suffix('/').unwrap_or(mount),
            }
        }
    };
}

mod credential;
mod json;
mod kv;
mod login;
mod transit;

use std::{collections::HashMap, sync::LazyLock};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tenure_edge::listen::Deadline;
use tenure_edge::listen::without_plain_trailers;
use tenure_proto::Rpc;
use tonic::{Request, Response, Status};

use crate::{
    error::Error,
    operations::Refused,
    pipeline::{AnyCall, CallResponse, ExpectedMount, Pipeline, RequestedNamespace},
};

/// The handler of a typed method.
pub(super) type Handler =
    fn(&Pipeline, Request<Bytes>) -> BoxFuture<'_, Result<Response<CallResponse>, Status>>;

/// A typed request.
trait TypedCall: Rpc {
    /// Whether the generic call depends on the kv version of the mount.
    const NEEDS_KV_VERSION: bool = false;

    /// Returns the mount path, without a trailing slash.
    fn mount(&self) -> &str;

    /// Returns the generic call. `kv_version` is meaningful only with [`Self::NEEDS_KV_VERSION`].
    fn translate(&self, kv_version: kv::Version) -> Result<GenericCall, Error>;

    /// Converts the generic call's response.
    fn respond(
        &self,
        response: CallResponse,
        kv_version: kv::Version,
    ) -> Result<Self::Answer, Error>;

    /// Returns the response that replaces an error of the generic call, if there is one.
    fn recover(_error: &Status) -> Option<Self::Answer> {
        None
    }
}

/// The generic form of a typed call.
struct GenericCall {
    call: Box<dyn AnyCall>,
    /// The secrets engine that the call is meant for. `None` for a login.
    mount: Option<ExpectedMount>,
}

impl GenericCall {
    /// Creates a call on a path of the secrets engine `backend` at `mount`.
    fn new(call: impl AnyCall + 'static, mount: &str, backend: &str) -> Self {
        Self {
            call: Box::new(call),
            mount: Some(ExpectedMount {
                path: mount.to_owned(),
                backend: backend.to_owned(),
                version: None,
            }),
        }
    }

    /// Creates a call that fails with `error` once the caller has been authenticated, as an invalid
    /// HTTP request does.
    fn rejected(error: &Error, mount: &str) -> Self {
        let call = Refused {
            path: mount.to_owned(),
            ..Refused::from_error(error)
        };
        Self {
            call: Box::new(call),
            mount: None,
        }
    }
}

/// Returns the handler for `path` if that is a typed method.
pub(super) fn handler(path: &str) -> Option<Handler> {
    macro_rules! handlers {
        ($($request:ty,)*) => {
            [$((<$request as Rpc>::METHOD, serve::<$request> as Handler)),*]
        };
    }
    static HANDLERS: LazyLock<HashMap<&str, Handler>> =
        LazyLock::new(|| tenure_proto::typed_requests!(handlers).into());
    HANDLERS.get(path).copied()
}

fn serve<C: TypedCall>(
    pipeline: &Pipeline,
    request: Request<Bytes>,
) -> BoxFuture<'_, Result<Response<CallResponse>, Status>> {
    Box::pin(async move {
        let (metadata, extensions, body) = request.into_parts();
        let call = C::decode(body)
            .map_err(|_| Error::invalid_argument("failed to decode the request message"))?;

        let kv_version = match extensions.get::<Deadline>().map(|deadline| deadline.0) {
            Some(deadline) if C::NEEDS_KV_VERSION => {
                let namespace = RequestedNamespace::from_headers(metadata.as_ref())?;
                kv::version(&pipeline.state, &namespace, call.mount(), deadline).await
            }
            _ => kv::Version::Two,
        };
        let generic = call
            .translate(kv_version)
            .unwrap_or_else(|error| GenericCall::rejected(&error, call.mount()));
        let generic = Request::from_parts(metadata, extensions, generic);

        let mut reply = match execute(pipeline, generic).await {
            Ok(reply) => reply,
            Err(status) => {
                let Some(response) = C::recover(&status) else {
                    return Err(status);
                };

                // The metadata holds the rate limit headers.
                let mut reply = Response::new(CallResponse::new(response));
                *reply.metadata_mut() = without_plain_trailers(status.metadata().clone());
                return Ok(reply);
            }
        };

        if reply.get_ref().wrap_info().is_none() {
            let response = std::mem::replace(reply.get_mut(), CallResponse::new(()));
            *reply.get_mut() = CallResponse::new(call.respond(response, kv_version)?);
        }

        Ok(reply)
    })
}

/// Takes a translated call through the pipeline.
fn execute(
    pipeline: &Pipeline,
    request: Request<GenericCall>,
) -> BoxFuture<'_, Result<Response<CallResponse>, Status>> {
    Box::pin(async move {
        let (metadata, mut extensions, GenericCall { call, mount }) = request.into_parts();
        if let Some(mount) = mount {
            extensions.insert(mount);
        }
        super::execute(pipeline, Request::from_parts(metadata, extensions, call)).await
    })
}

/// Checks a name that becomes one path segment. A slash in it would select another endpoint.
fn segment<'a>(field: &str, name: &'a str) -> Result<&'a str, Error> {
    match name {
        "" => Err(required(field)),
        name if name.contains('/') => Err(Error::invalid_argument(format!(
            "{field}: must not contain \"/\""
        ))),
        name => Ok(name),
    }
}

fn required(field: &str) -> Error {
    Error::invalid_argument(format!("{field}: this field is required"))
}
