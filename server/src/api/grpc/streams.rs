//! The streaming gRPC methods. Each stream is opened through the pipeline.

use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt, StreamExt, TryStreamExt, future::BoxFuture, stream};
use http::{Request, Response};
use tenure_edge::listen::{Applied, LimitedStream};
use tenure_proto::{
    Rpc,
    v1::{self, restore_snapshot_request::Part},
};
use tokio::time::timeout;
use tonic::{Status, body::Body};

use super::framing::{accepts_gzip, requests, response, single};
use crate::{
    api::Services,
    backup::{self, SnapshotUpload},
    error::Error,
    limits::RESTORE_IDLE_MS,
    pipeline::{CallOptions, Context},
};

/// The handler of a streaming method.
type Handler = fn(Arc<Services>, Request<Body>) -> BoxFuture<'static, StreamResult>;

/// The response of a stream, or the reason why it was not opened.
type StreamResult = Result<Response<Body>, Status>;

/// Returns the handler for `path` if that is a streaming method.
pub(super) fn handler(path: &str) -> Option<Handler> {
    Some(match path {
        v1::KeepAliveRequest::METHOD => |services, request| keep_alive(services, request).boxed(),
        v1::WatchRequest::METHOD => |services, request| watch(services, request).boxed(),
        v1::KvServiceWatchRequest::METHOD => {
            |services, request| kv_watch(services, request).boxed()
        }
        v1::SaveSnapshotRequest::METHOD => |services, request| save(services, request).boxed(),
        v1::RestoreSnapshotRequest::METHOD => {
            |services, request| restore(services, request).boxed()
        }
        _ => return None,
    })
}

async fn keep_alive(services: Arc<Services>, request: Request<Body>) -> StreamResult {
    let gzip = accepts_gzip(request.headers());
    let request = tonic::Request::from_http(request.map(requests));
    let messages = services.streams.keep_alive(&services.pipeline, request);
    Ok(limited(response(messages.await?, gzip)))
}

async fn watch(services: Arc<Services>, request: Request<Body>) -> StreamResult {
    let gzip = accepts_gzip(request.headers());
    let request = single(request).await?;
    let messages = services.streams.watch(&services.pipeline, request);
    Ok(limited(response(messages.await?, gzip)))
}

async fn kv_watch(services: Arc<Services>, request: Request<Body>) -> StreamResult {
    let request = single(request).await?;
    let messages = services.streams.kv_watch(&services.pipeline, request);
    // The length of a compressed message would reveal something about the secrets in it.
    Ok(limited(response(messages.await?, false)))
}

/// Marks the response of a stream that counts against the node's limits on streams.
fn limited(mut response: Response<Body>) -> Response<Body> {
    response.extensions_mut().insert(LimitedStream);
    response
}

async fn save(services: Arc<Services>, request: Request<Body>) -> StreamResult {
    let gzip = accepts_gzip(request.headers());
    let request = single::<v1::SaveSnapshotRequest>(request).await?;
    services.pipeline.admit(&request, request.get_ref())?;
    let context = Context::from_request(&request, CallOptions::default())?;
    let frames = services
        .snapshot_saver
        .save(&services.pipeline, &context)
        .await?;
    let messages = frames.map_ok(|data| v1::SaveSnapshotResponse { data });
    Ok(response(messages, gzip))
}

async fn restore(services: Arc<Services>, request: Request<Body>) -> StreamResult {
    let (head, body) = request.into_parts();
    let request = tonic::Request::from_http(Request::from_parts(head, ()));
    let context = Context::from_request(&request, CallOptions::default())?;

    let mut parts = requests::<v1::RestoreSnapshotRequest>(body);
    let idle_timeout = Duration::from_millis(RESTORE_IDLE_MS);
    let first = timeout(idle_timeout, parts.try_next())
        .await
        .map_err(|_| Error::deadline(Applied::No))??;

    // If the options are not first, report that only after the caller has been authenticated.
    let (options, file): (_, SnapshotUpload) = match first.and_then(|first| first.part) {
        Some(Part::Options(options)) => (options, Box::pin(parts.map(snapshot_chunk))),
        _ => {
            let error = Err(Status::from(out_of_order()));
            (
                v1::RestoreOptions::default(),
                Box::pin(stream::iter([error])),
            )
        }
    };

    services.pipeline.admit(&request, &options)?;
    let restored = backup::restore(&services.pipeline, options, &context, file).await?;
    Ok(response(stream::iter([Ok(restored)]), false))
}

fn snapshot_chunk(
    message: Result<v1::RestoreSnapshotRequest, Status>,
) -> Result<bytes::Bytes, Status> {
    match message?.part {
        Some(Part::Data(data)) => Ok(data),
        _ => Err(out_of_order().into()),
    }
}

fn out_of_order() -> Error {
    Error::invalid_argument("a restore must send the options once, followed by the snapshot data")
}
