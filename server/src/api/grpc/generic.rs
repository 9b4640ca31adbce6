//! Serves `SecretsService` calls on `sys/` and `auth/` paths through the HTTP routes, so that a
//! path means the same over both protocols. Mount paths go directly to the pipeline.

use std::sync::Arc;

use bytes::Bytes;
use tenure_proto::{Rpc, v1};
use tonic::{Extensions, Request, Response, Status};

use crate::{
    api::{
        Services,
        http::{
            Operation,
            generic::{self, GenericResponse as Found, Page},
        },
    },
    error::Error,
    operations::convert::{page_rows, page_start, page_token},
    pipeline::{CallResponse, ListWindow, wrap::WRAP_TTL},
};

/// A `SecretsService` request that can be translated to HTTP.
trait Generic: Rpc {
    const OPERATION: Operation;

    fn path(&self) -> &str;

    /// Takes the request's JSON data, and stores any pagination in the extensions.
    fn data(&mut self, extensions: &mut Extensions) -> Result<Vec<u8>, Error>;

    fn answer(found: Found) -> Self::Answer;
}

macro_rules! generic {
    ($($request:ident, $operation:ident, |$call:ident, $extensions:ident| $data:expr, |$found:ident| $response:expr;)*) => {$(
        impl Generic for v1::$request {
            const OPERATION: Operation = Operation::$operation;

            fn path(&self) -> &str {
                &self.path
            }

            fn data(&mut self, $extensions: &mut Extensions) -> Result<Vec<u8>, Error> {
                let $call = self;
                $data
            }

            fn answer($found: Found) -> Self::Answer {
                $response
            }
        }
    )*};
}

generic! {
    ReadRequest, Read, |call, _beside| Ok(std::mem::take(&mut call.data)), |found| {
        let (lease_id, renewable, seconds) = found.lease.unwrap_or_default();
        v1::ReadResponse {
            data: found.data,
            raw: None,
            deleted: false,
            lease_duration: lease_duration(&lease_id, seconds),
            lease_id,
            renewable,
            warnings: found.warnings,
            ..v1::ReadResponse::default()
        }
    };
    WriteRequest, Write, |call, _beside| {
        reject_request_id(&call.request_id).map(|()| std::mem::take(&mut call.data))
    }, |found| {
        let (lease_id, renewable, seconds) = found.lease.unwrap_or_default();
        v1::WriteResponse {
            data: found.data,
            lease_duration: lease_duration(&lease_id, seconds),
            lease_id,
            renewable,
            auth: found.auth,
            warnings: found.warnings,
            raw: None,
            partial_status: 0,
            accessor: String::new(),
            wrap_info: found.wrap_info,
            token_expire_time: None,
        }
    };
    PatchRequest, Patch, |call, _beside| {
        reject_request_id(&call.request_id).map(|()| std::mem::take(&mut call.data))
    }, |found| {
        v1::PatchResponse {
            data: found.data,
            warnings: found.warnings,
        }
    };
    ListRequest, List, |call, beside| {
        beside.insert(requested_page(call)?);
        Ok(Vec::new())
    }, |found| {
        let last = found.keys.last().filter(|_| found.has_more);
        v1::ListResponse {
            next_page_token: page_token(last.map(String::as_bytes)),
            keys: found.keys,
            warnings: found.warnings,
            ..v1::ListResponse::default()
        }
    };
    DeleteRequest, Delete, |call, _beside| {
        reject_request_id(&call.request_id).map(|()| Vec::new())
    }, |found| {
        v1::DeleteResponse {
            warnings: found.warnings,
        }
    };
}

fn reject_request_id(request_id: &str) -> Result<(), Error> {
    let message = "request_id: not supported for paths under sys/ and auth/; use the dedicated \
         service instead";
    if request_id.is_empty() {
        Ok(())
    } else {
        Err(Error::invalid_argument(message))
    }
}

/// Returns the requested page of a sorted list. The page token is the last name of the previous
/// page.
fn requested_page(call: &v1::ListRequest) -> Result<Page, Error> {
    let name = |name: &[u8]| String::from_utf8(name.to_vec()).ok();
    Ok(Page(ListWindow {
        after: page_start(&call.page_token, name)?,
        limit: Some(page_rows(call.page_size)),
    }))
}

fn lease_duration(lease_id: &str, seconds: i64) -> Option<prost_types::Duration> {
    (!lease_id.is_empty()).then_some(prost_types::Duration { seconds, nanos: 0 })
}

/// Serves the call if it is a `SecretsService` call on a path with an HTTP route.
///
/// # Errors
/// The outer error returns a request that is not served here. The inner error is the status for the
/// client.
pub(super) async fn serve(
    services: &Arc<Services>,
    method: &str,
    request: Request<Bytes>,
) -> Result<Result<Response<CallResponse>, Status>, Request<Bytes>> {
    match method {
        <v1::ReadRequest as Rpc>::METHOD => serve_as::<v1::ReadRequest>(services, request).await,
        <v1::WriteRequest as Rpc>::METHOD => serve_as::<v1::WriteRequest>(services, request).await,
        <v1::PatchRequest as Rpc>::METHOD => serve_as::<v1::PatchRequest>(services, request).await,
        <v1::ListRequest as Rpc>::METHOD => serve_as::<v1::ListRequest>(services, request).await,
        <v1::DeleteRequest as Rpc>::METHOD => {
            serve_as::<v1::DeleteRequest>(services, request).await
        }
        _ => Err(request),
    }
}

/// Returns whether an HTTP route serves `path`, which may start with namespaces.
fn has_route(
    services: &Services,
    request: &Request<Bytes>,
    operation: Operation,
    path: &str,
) -> bool {
    let may_have_prefix = path.contains("/sys/") || path.contains("/auth/");
    let split =
        may_have_prefix.then(|| services.pipeline.namespace_prefix(request, path, |_| true));

    generic::serves(operation, split.flatten().map_or(path, |(_, local)| local))
}

async fn serve_as<C: Generic>(
    services: &Arc<Services>,
    request: Request<Bytes>,
) -> Result<Result<Response<CallResponse>, Status>, Request<Bytes>> {
    let Ok(mut call) = C::decode(request.get_ref().clone()) else {
        return Err(request);
    };
    if !has_route(services, &request, C::OPERATION, call.path()) {
        return Err(request);
    }

    let (metadata, mut extensions, _) = request.into_parts();
    let data = match call.data(&mut extensions) {
        Ok(data) => data,
        Err(error) => return Ok(Err(error.into())),
    };

    let wrap_requested = metadata.as_ref().contains_key(&WRAP_TTL);
    let caller = (metadata, extensions);
    // Boxed, because this future is large and few calls need it.
    let result = Box::pin(generic::serve(
        services,
        caller,
        C::OPERATION,
        call.path(),
        data,
    ))
    .await;

    Ok(result.map(|result| {
        let Some(mut info) = result.wrap_info.clone() else {
            return Response::new(CallResponse::new(C::answer(result)));
        };

        info.warnings.clone_from(&result.warnings);
        let wrapped = super::attach_wrap_info(Response::new(CallResponse::wrapped(info)));
        if wrap_requested {
            wrapped
        } else {
            // The caller did not request wrapping, so this is a rewrap. The caller has no reason to
            // check the metadata, and its old token is spent, so the new token must be in the
            // message.
            wrapped.map(|_| CallResponse::new(C::answer(result)))
        }
    }))
}
