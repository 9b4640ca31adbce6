//! The pipeline calls, with one file per gRPC service. Each call defines the permission that it
//! needs, the transaction that it plans, and its effects on the node. Method names, response types
//! and the list of calls are generated from the proto definitions.

/// Implements the pagination methods of `Call` for a simple list. `$rows` is the response's list
/// field, and `$name` returns the name of a row.
macro_rules! pages_of {
    ($rows:ident, $name:expr) => {
        const IS_LIST: bool = true;

        fn next_page(&self, answer: &Self::Answer) -> Option<Self> {
            let page_token = answer.next_page_token.clone();
            (!page_token.is_empty()).then(|| Self {
                page_token,
                ..self.clone()
            })
        }

        fn append(answer: &mut Self::Answer, page: Self::Answer) -> usize {
            answer.$rows.extend(page.$rows);
            answer.next_page_token = page.next_page_token;
            answer.$rows.len()
        }

        fn keep(&self, answer: &mut Self::Answer, window: &$crate::pipeline::ListWindow) {
            answer.next_page_token = window.keep(&mut answer.$rows, $name);
        }

        fn with_page_size(&self, rows: u32) -> Option<Self> {
            Some(Self {
                page_size: $crate::operations::convert::at_most(self.page_size, rows),
                ..self.clone()
            })
        }

        fn show(&self, answer: &mut Self::Answer, shows: &dyn Fn(&str) -> bool) -> bool {
            $crate::pipeline::ListWindow::show(&mut answer.$rows, $name, shows);
            true
        }
    };
}

mod audit;
mod auth;
mod backup;
mod cluster;
mod cluster_version;
pub(crate) mod convert;
mod key;
mod lease;
mod mount;
mod policy;
mod quota;
mod refused;
mod seal;
mod secrets;
mod streams;
mod token;
mod token_care;
mod token_role;
mod wrapping;

use std::{collections::HashMap, net::SocketAddr, sync::LazyLock};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use prost::DecodeError;
use tenure_proto::{Rpc, v1};

pub use self::{
    convert::timestamp,
    lease::child,
    refused::Refused,
    streams::{event_on_wire, watch_action},
};
use crate::{
    error::Error,
    instance::Instance,
    pipeline::{Answer, AnyCall, Call},
};

/// How a gRPC method is served.
#[derive(Clone, Copy)]
pub enum Method {
    /// Through the pipeline. The function decodes the request.
    Call(fn(Bytes) -> Result<Box<dyn AnyCall>, DecodeError>),
    /// Directly by this node, without a token, even while it is sealed.
    Open(fn(&Instance, Bytes, Option<SocketAddr>) -> Opened<'_>),
}

/// The pending response of an unauthenticated call.
pub type Opened<'a> = BoxFuture<'a, Result<Answer, Error>>;

/// A request type that has a handler.
pub trait Served: Rpc {
    /// Returns the handler.
    fn method() -> Method;
}

impl<C: Call> Served for C {
    fn method() -> Method {
        Method::Call(|body| Ok(Box::new(C::decode(body)?)))
    }
}

/// A request that needs no token and that a sealed node also serves.
pub trait UnauthenticatedCall: Rpc {
    /// Executes the request. `remote` is the client's address.
    fn answer(
        self,
        on: &Instance,
        remote: Option<SocketAddr>,
    ) -> impl Future<Output = Result<Self::Answer, Error>> + Send;
}

/// Decodes and executes a request that needs no token.
fn open<C: UnauthenticatedCall>(
    on: &Instance,
    body: Bytes,
    remote: Option<SocketAddr>,
) -> Opened<'_> {
    Box::pin(async move {
        let call = C::decode(body)
            .map_err(|_| Error::invalid_argument("failed to decode the request message"))?;
        call.answer(on, remote).await.map(Answer::new)
    })
}

macro_rules! open_calls {
    ($($request:ident),*) => {$(
        impl Served for v1::$request {
            fn method() -> Method {
                Method::Open(open::<Self>)
            }
        }
    )*};
}

open_calls!(
    InitRequest,
    GetSealStatusRequest,
    UnsealRequest,
    JoinRequest
);

/// Pairs each request's method path with its handler.
macro_rules! methods_of {
    ($($request:ty,)*) => {
        [$((<$request as Rpc>::METHOD, <$request as Served>::method())),*]
    };
}

/// Returns the handler of a public unary method.
pub fn method(path: &str) -> Option<Method> {
    static METHODS: LazyLock<HashMap<&str, Method>> =
        LazyLock::new(|| tenure_proto::unary_requests!(methods_of).into());
    METHODS.get(path).copied()
}

/// Returns the handler of a forwarded method. Besides the public unary methods, standbys forward
/// `KeepAlive` messages, the authorization of a snapshot, and rejected requests. Clients cannot
/// call those as unary methods.
pub fn forwarded_method(path: &str) -> Option<Method> {
    let others = methods_of!(v1::KeepAliveRequest, v1::SaveSnapshotRequest, Refused,);
    let other = others.into_iter().find(|(name, _)| *name == path);
    other.map(|(_, method)| method).or_else(|| method(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An empty or invalid request must still have a path, or it would bypass rate limits.
    #[test]
    fn what_cannot_be_read_is_counted_all_the_same() {
        // An invalid duration in each of the first few fields.
        let wrong: Vec<u8> = (2..8)
            .flat_map(|field| [field << 3 | 2, 2, 8, 0x7f])
            .collect();
        for (name, method) in tenure_proto::unary_requests!(methods_of) {
            // These calls are limited by their `path` field, whatever it contains.
            if name.contains("SecretsService") {
                continue;
            }
            let Method::Call(read) = method else { continue };
            for body in [&[][..], &wrong] {
                let Ok(call) = read(Bytes::copy_from_slice(body)) else {
                    continue;
                };
                assert_ne!(call.path(), "", "{name}");
            }
        }
    }
}
