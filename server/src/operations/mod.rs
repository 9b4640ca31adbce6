//! The calls of the core, one file a service: what is asked of policies, what is planned, what it does on this
//! node. What the contract says of them (names, answers, which there are) is generated from it.

/// The pages of a plain list, for `Call`: which is the next one, how its rows come to those before, and
/// the name that a row is listed by.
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

/// How a method of the contract is served.
#[derive(Clone, Copy)]
pub enum Method {
    /// By the pipeline: this reads the message.
    Call(fn(Bytes) -> Result<Box<dyn AnyCall>, DecodeError>),
    /// By this node, for everybody, sealed or not.
    Open(fn(&Instance, Bytes, Option<SocketAddr>) -> Opened<'_>),
}

/// What a sealed node answers, too, under way.
pub type Opened<'a> = BoxFuture<'a, Result<Answer, Error>>;

/// A request that a method takes.
pub trait Served: Rpc {
    /// How it is served.
    fn method() -> Method;
}

impl<C: Call> Served for C {
    fn method() -> Method {
        Method::Call(|body| Ok(Box::new(C::decode(body)?)))
    }
}

/// A request that needs no token, and is answered by a node that is sealed, too.
pub trait UnauthenticatedCall: Rpc {
    /// Answers it; `remote` is where it comes from.
    fn answer(
        self,
        on: &Instance,
        remote: Option<SocketAddr>,
    ) -> impl Future<Output = Result<Self::Answer, Error>> + Send;
}

/// Serves a request that needs no token.
fn open<C: UnauthenticatedCall>(
    on: &Instance,
    body: Bytes,
    remote: Option<SocketAddr>,
) -> Opened<'_> {
    Box::pin(async move {
        let call =
            C::decode(body).map_err(|_| Error::invalid_argument("the message can't be decoded"))?;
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

/// The methods of these requests.
macro_rules! methods_of {
    ($($request:ty,)*) => {
        [$((<$request as Rpc>::METHOD, <$request as Served>::method())),*]
    };
}

/// The method of this path that clients call, unless it is a stream.
pub fn method(path: &str) -> Option<Method> {
    static METHODS: LazyLock<HashMap<&str, Method>> =
        LazyLock::new(|| tenure_proto::unary_requests!(methods_of).into());
    METHODS.get(path).copied()
}

/// The method of this path that standbys pass on. Beyond what clients call, that is each message of a
/// KeepAlive, what opens a file, and what can't be a call: none of them is open to clients under this name.
pub fn forwarded_method(path: &str) -> Option<Method> {
    let others = methods_of!(v1::KeepAliveRequest, v1::SaveSnapshotRequest, Refused,);
    let other = others.into_iter().find(|(name, _)| *name == path);
    other.map(|(_, method)| method).or_else(|| method(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nobody gets around a rate limit by a message that names nothing, or a duration that is none.
    #[test]
    fn what_cannot_be_read_is_counted_all_the_same() {
        // A duration below zero, in each of the first fields.
        let wrong: Vec<u8> = (2..8)
            .flat_map(|field| [field << 3 | 2, 2, 8, 0x7f])
            .collect();
        for (name, method) in tenure_proto::unary_requests!(methods_of) {
            // Where these count, their path says, whatever it is.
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
