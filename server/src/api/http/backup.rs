//! HTTP routes for snapshots (`sys/storage/raft/snapshot`) and `sys/expiration/resume`. Snapshots
//! are streamed in both directions. Downloads are gzipped tar archives, as Vault's clients expect,
//! and uploads may be archived or raw.

use std::sync::Arc;

use futures_util::StreamExt;
use http_body::Frame;
use http_body_util::{BodyExt, BodyStream, StreamBody};
use serde_json::json;
use tenure_backends::fields::{Field, FieldKind};
use tenure_proto::v1;
use tonic::{Status, body::Body};

use super::{
    HttpCall, HttpCaller, ReplyFuture,
    body::Input,
    query::QueryParams,
    reply::Reply,
    route::{Route, read, write},
    time,
};
use crate::{
    api::Services,
    backup::{self, SnapshotUpload},
    error::Error,
    pipeline::{Context, ListWindow},
};

const SNAPSHOT: &str = "/v1/sys/storage/raft/snapshot";
const FORCE: &str = "/v1/sys/storage/raft/snapshot-force";
const RECOVER: &str = "/v1/sys/storage/raft/snapshot-recover";

const EXACT: Field = Field::new(
    "exact",
    FieldKind::Bool,
    "A query parameter. Restores the snapshot unchanged, so that credentials that were revoked \
     since it was saved become valid again.",
);

/// The handler of a route that streams its request or response body.
pub type StreamedHandler = fn(Arc<Services>, HttpCaller, QueryParams, Body) -> ReplyFuture;

/// The routes that stream their bodies.
pub const STREAMED: [(Route, StreamedHandler); 4] = [
    (
        read(SNAPSHOT).with_help("Downloads a snapshot file."),
        |services, caller, _, _| Box::pin(save(services, caller)),
    ),
    (
        write(SNAPSHOT)
            .with_fields(&[EXACT])
            .with_help("Restores the snapshot file in the request body."),
        |services, caller, query, body| {
            Box::pin(restore(services, caller, query, body, false, false))
        },
    ),
    (
        write(FORCE).with_fields(&[EXACT]).with_help(
            "Restores the snapshot file in the request body, even if it has other keys.",
        ),
        |services, caller, query, body| {
            Box::pin(restore(services, caller, query, body, true, false))
        },
    ),
    (
        write(RECOVER).with_fields(&[EXACT]).with_help(
            "Restores the snapshot file in the request body, even if only its recovery keys can \
             unseal it.",
        ),
        |services, caller, query, body| {
            Box::pin(restore(services, caller, query, body, true, true))
        },
    ),
];

async fn save(services: Arc<Services>, caller: HttpCaller) -> Result<Reply, Status> {
    let request = caller.request(());
    services
        .pipeline
        .admit(&request, &v1::SaveSnapshotRequest {})?;
    let context = Context::from_request(&request, caller.options(ListWindow::default()))?;
    let frames = backup::pack(
        services
            .snapshot_saver
            .save(&services.pipeline, &context)
            .await?,
    );
    let body = StreamBody::new(frames.map(|frame| frame.map(Frame::data)));
    Ok(Reply::file(Body::new(body)))
}

async fn restore(
    services: Arc<Services>,
    caller: HttpCaller,
    query: QueryParams,
    body: Body,
    force: bool,
    recover: bool,
) -> Result<Reply, Status> {
    let options = v1::RestoreOptions {
        force,
        recover,
        exact: query.boolean(&EXACT)?,
    };
    let request = caller.request(());
    services.pipeline.admit(&request, &options)?;
    let context = Context::from_request(&request, caller.options(ListWindow::default()))?;
    let frames = BodyStream::new(body.map_err(|error| match error.details() {
        [] => Error::invalid_argument("failed to read the snapshot from the request body").into(),
        _ => error,
    }));
    let data = frames.filter_map(|frame| async move {
        match frame {
            Ok(frame) => frame.into_data().ok().map(Ok),
            Err(status) => Some(Err(status)),
        }
    });
    let file: SnapshotUpload = Box::pin(data);
    backup::restore(&services.pipeline, options, &context, file).await?;
    Ok(Reply::no_content())
}

impl HttpCall for v1::ResumeExpirationRequest {
    /// Vault has no such route.
    const ROUTES: &'static [Route] = &[write("/v1/sys/expiration/resume")];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::data(json!({ "held_since": time(response.held_since.as_ref()) }))
    }
}
