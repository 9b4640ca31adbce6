//! The pipeline calls, with one file per gRPC service. Each call defines the permission that it
//! needs, its plan (the writes to commit and the response), and its effect (work on the node after
//! the commit, such as sealing). Method names, response types and the list of calls are generated
//! from the proto definitions.

/// Implements `ListCall` for a simple list. `$rows` is the response's list field, and `$name`
/// returns the name of a row. `$details` is a map from names to details, which must never describe
/// a name that the list omits. Further methods follow in braces.
macro_rules! pagination {
    ($call:ty, $rows:ident, $name:expr $(, $details:ident)? $(; { $($methods:tt)* })?) => {
        // Without it, policies' constraints on the list would not be enforced.
        const _: () = assert!(<$call as $crate::pipeline::Call>::LIST.is_some());

        impl $crate::pipeline::ListCall for $call {
            fn next_page(&self, response: &Self::Answer) -> Option<Self> {
                let page_token = response.next_page_token.clone();
                (!page_token.is_empty()).then(|| Self {
                    page_token,
                    ..self.clone()
                })
            }

            fn append(response: &mut Self::Answer, page: Self::Answer) -> usize {
                response.$rows.extend(page.$rows);
                $(
                    response.$details.extend(page.$details);

                    // Details are complete or absent.
                    let mut warnings = response.warnings.iter().chain(&page.warnings);
                    if warnings.any(|warning| warning == $crate::operations::DETAILS_OMITTED) {
                        $crate::operations::omit_details(&mut response.$details, &mut response.warnings);
                    }
                )?
                response.next_page_token = page.next_page_token;
                response.$rows.len()
            }

            $(fn omit_details(&self, response: &mut Self::Answer) {
                // Elsewhere, as in `detailed-metadata/`, the details are the purpose of the list.
                if self.path.trim_start_matches('/').starts_with("identity/") {
                    $crate::operations::omit_details(&mut response.$details, &mut response.warnings);
                }
            })?

            fn retain_window(
                &self,
                response: &mut Self::Answer,
                window: &$crate::pipeline::ListWindow,
            ) {
                response.next_page_token = window.apply(&mut response.$rows, $name);
                $($crate::operations::retain_details(&response.$rows, &mut response.$details);)?
            }

            fn with_page_size(&self, rows: u32) -> Option<Self> {
                Some(Self {
                    page_size: $crate::operations::convert::capped_page_size(self.page_size, rows),
                    ..self.clone()
                })
            }

            fn filter_names(
                &self,
                response: &mut Self::Answer,
                is_visible: &dyn Fn(&str) -> bool,
            ) -> bool {
                $crate::pipeline::ListWindow::retain_visible(&mut response.$rows, $name, is_visible);
                $($crate::operations::retain_details(&response.$rows, &mut response.$details);)?
                true
            }

            $($($methods)*)?
        }
    };
}

/// Implements the methods of a call whose `path` may start with namespaces.
macro_rules! routed_path {
    () => {
        fn routed_path(&self) -> Option<&str> {
            Some(&self.path)
        }

        fn routed_path_mut(&mut self) -> Option<&mut String> {
            Some(&mut self.path)
        }
    };
}

mod audit;
mod auth;
mod backup;
mod cluster;
mod cluster_version;
pub(crate) mod convert;
mod descendants;
mod description;
mod events;
mod fence;
mod key;
mod kv_watch;
mod lease;
mod lease_list;
mod members;
mod mount;
mod namespace;
mod policy;
mod quota;
mod recovery_unseal;
mod refused;
mod seal;
pub(crate) mod secrets;
mod state_check;
mod streams;
mod token;
mod token_entity;
mod token_info;
mod token_list;
mod token_maintenance;
mod token_role;
mod wrapping;

use std::{
    collections::{BTreeMap, HashMap},
    net::SocketAddr,
    sync::LazyLock,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use prost::DecodeError;
use tenure_proto::{Rpc, v1};
use tonic::Request;

pub use self::{
    convert::timestamp,
    events::SubscribeRequest,
    kv_watch::kv_watch_request,
    lease_list::direct_child,
    mount::requested_backend,
    refused::Refused,
    streams::{event_to_proto, watch_action},
};
use crate::{
    error::Error,
    instance::Instance,
    pipeline::{AnyCall, Call, CallResponse, Pipeline},
};

/// How a gRPC method is served.
#[derive(Clone, Copy)]
pub enum MethodHandler {
    /// Through the pipeline. The function decodes the request.
    Call(fn(Bytes) -> Result<Box<dyn AnyCall>, DecodeError>),
    /// Directly by this node, without a token, even while it is sealed.
    Unauthenticated(fn(&Instance, Bytes, Option<SocketAddr>) -> ResponseFuture<'_>),
    /// Directly by this node, without a token, from the request's metadata.
    Probe(fn(&Pipeline, Request<Bytes>) -> ResponseFuture<'_>),
}

/// The pending response of an unauthenticated call.
pub type ResponseFuture<'a> = BoxFuture<'a, Result<CallResponse, Error>>;

/// A request type that has a handler.
pub trait Served: Rpc {
    /// Returns the handler.
    fn method() -> MethodHandler;
}

impl<C: Call> Served for C {
    fn method() -> MethodHandler {
        MethodHandler::Call(|body| Ok(Box::new(C::decode(body)?)))
    }
}

/// A request that needs no token and that a sealed node also serves.
pub trait UnauthenticatedCall: Rpc {
    /// Executes the request. `remote` is the client's address.
    fn execute(
        self,
        instance: &Instance,
        remote: Option<SocketAddr>,
    ) -> impl Future<Output = Result<Self::Answer, Error>> + Send;
}

/// Decodes and executes a request that needs no token.
fn open<C: UnauthenticatedCall>(
    instance: &Instance,
    body: Bytes,
    remote: Option<SocketAddr>,
) -> ResponseFuture<'_> {
    Box::pin(async move {
        let call: C = decode_request(body)?;
        call.execute(instance, remote).await.map(CallResponse::new)
    })
}

fn decode_request<C: Rpc>(body: Bytes) -> Result<C, Error> {
    C::decode(body).map_err(|_| Error::invalid_argument("failed to decode the request message"))
}

macro_rules! open_calls {
    ($($request:ident),*) => {$(
        impl Served for v1::$request {
            fn method() -> MethodHandler {
                MethodHandler::Unauthenticated(open::<Self>)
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
macro_rules! method_table {
    ($($request:ty,)*) => {
        [$((<$request as Rpc>::METHOD, <$request as Served>::method())),*]
    };
}

/// Returns the handler of a public unary method.
pub fn method(path: &str) -> Option<MethodHandler> {
    static METHODS: LazyLock<HashMap<&str, MethodHandler>> =
        LazyLock::new(|| tenure_proto::unary_requests!(method_table).into());
    METHODS.get(path).copied()
}

/// Returns the handler of a forwarded method. Besides the public unary methods, standbys forward
/// `KeepAlive` messages, the authorization of a snapshot, and rejected requests. Clients cannot
/// call those as unary methods.
pub fn forwarded_method(path: &str) -> Option<MethodHandler> {
    let others = method_table!(v1::KeepAliveRequest, v1::SaveSnapshotRequest, Refused,);
    others
        .into_iter()
        .find(|(name, _)| *name == path)
        .map(|(_, method)| method)
        .or_else(|| method(path))
}

/// The warning of a list that is returned without its details.
const DETAILS_OMITTED: &str =
    "key_info was omitted because the list is too large; request fewer names at a time";

fn omit_details(details: &mut BTreeMap<String, String>, warnings: &mut Vec<String>) {
    details.clear();
    warnings.retain(|warning| warning != DETAILS_OMITTED);
    warnings.push(DETAILS_OMITTED.to_owned());
}

/// Removes the details of the names that a list does not have.
fn retain_details(names: &[String], details: &mut BTreeMap<String, String>) {
    if !details.is_empty() {
        let retained = names.iter().filter_map(|name| details.remove_entry(name));
        *details = retained.collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An empty or invalid request must still have a path, or it would bypass rate limits.
    #[test]
    fn invalid_requests_still_have_a_rate_limit_path() {
        // An invalid duration in each of the first few fields.
        let invalid: Vec<u8> = (2..8)
            .flat_map(|field| [field << 3 | 2, 2, 8, 0x7f])
            .collect();
        for (name, method) in tenure_proto::unary_requests!(method_table) {
            // These calls are limited by their `path` field, whatever it contains.
            if name.contains("SecretsService") {
                continue;
            }
            let MethodHandler::Call(decode) = method else {
                continue;
            };
            for body in [&[][..], &invalid] {
                let Ok(call) = decode(Bytes::copy_from_slice(body)) else {
                    continue;
                };
                assert_ne!(call.path(), "", "{name}");
            }
        }
    }
}
