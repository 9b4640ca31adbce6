//! The peer API through which the active node receives calls that standbys forward.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use prost::Message;
use tenure_core::types::Ttl;
use tenure_edge::limits::RESTORE_MS_MAX;
use tenure_proto::{
    internal::{
        ForwardBatchRequest, ForwardBatchResponse, ForwardRequest, ForwardResponse,
        ForwardRestoreRequest, forward_restore_request,
        forward_service_server::{ForwardService, ForwardServiceServer},
    },
    v1,
};
use tenure_raft::limits::PEER_MESSAGE_BYTES_MAX;
use tokio::{runtime::Handle, sync::mpsc, time::Instant};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Request, Response, Status, Streaming};
use tracing::Instrument;

use crate::{
    audit::{AuditCollector, AuditedHeader},
    backup::{self, SnapshotUpload},
    config::UnauthenticatedAccess,
    error::Error,
    limits::RESTORE_IDLE_MS,
    operations::{self, MethodHandler},
    pipeline::{
        Access, CallOptions, Context, ListOptions, ListWindow, Pipeline, RawParameters,
        RequestedNamespace, WrapSettings,
        forward::{message_format, serve_batches},
        older_leader::UNKNOWN_FORWARDED_METHOD,
    },
    telemetry::TraceContext,
};

/// Executes forwarded calls. They arrive on Raft's runtime, and must not run there.
pub struct ForwardReceiver {
    /// Set once the pipeline has been constructed.
    pipeline: Arc<OnceLock<Arc<Pipeline>>>,
    runtime: Handle,
}

impl ForwardReceiver {
    /// Creates a receiver that executes calls on the current runtime.
    pub fn new(pipeline: Arc<OnceLock<Arc<Pipeline>>>) -> Self {
        Self {
            pipeline,
            runtime: Handle::current(),
        }
    }

    /// Runs a call on the runtime for requests, until it completes or the future is dropped.
    async fn run(
        &self,
        call: impl Future<Output = Result<ForwardResponse, Status>> + Send + 'static,
    ) -> Result<Response<ForwardResponse>, Status> {
        match AbortOnDropHandle::new(self.runtime.spawn(call)).await {
            Ok(result) => result.map(Response::new),
            // This error has no details, so the standby assumes that the call may have been applied.
            Err(_) => Err(Status::internal("the forwarded call was interrupted")),
        }
    }

    /// Returns the gRPC service for the peer port.
    pub fn service(self) -> ForwardServiceServer<Self> {
        ForwardServiceServer::new(self)
            .max_decoding_message_size(PEER_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(PEER_MESSAGE_BYTES_MAX)
    }
}

#[tonic::async_trait]
impl ForwardService for ForwardReceiver {
    async fn forward(
        &self,
        request: Request<ForwardRequest>,
    ) -> Result<Response<ForwardResponse>, Status> {
        self.run(execute(Arc::clone(&self.pipeline), request.into_inner()))
            .await
    }

    type ForwardBatchStream = BoxStream<'static, Result<ForwardBatchResponse, Status>>;

    async fn forward_batch(
        &self,
        request: Request<Streaming<ForwardBatchRequest>>,
    ) -> Result<Response<Self::ForwardBatchStream>, Status> {
        let pipeline = Arc::clone(&self.pipeline);
        let execute = move |call| execute(Arc::clone(&pipeline), call);
        let mut responses = serve_batches(request.into_inner().boxed(), execute);

        let (sender, mut receiver) = mpsc::channel(1);
        let task = AbortOnDropHandle::new(self.runtime.spawn(async move {
            while let Ok(slot) = sender.reserve().await
                && let Some(message) = responses.next().await
            {
                slot.send(message);
            }
        }));

        let responses = stream::poll_fn(move |context| {
            let _aborted_with_the_stream = &task;
            receiver.poll_recv(context)
        });
        Ok(Response::new(responses.boxed()))
    }

    async fn forward_restore(
        &self,
        request: Request<Streaming<ForwardRestoreRequest>>,
    ) -> Result<Response<ForwardResponse>, Status> {
        self.run(restore(Arc::clone(&self.pipeline), request.into_inner()))
            .await
    }
}

/// Executes a forwarded restore.
async fn restore(
    pipeline: Arc<OnceLock<Arc<Pipeline>>>,
    mut parts: Streaming<ForwardRestoreRequest>,
) -> Result<ForwardResponse, Status> {
    use forward_restore_request::Part;

    let malformed = || {
        Status::from(Error::invalid_argument(
            "the forwarded restore request is malformed or incomplete",
        ))
    };

    let idle_timeout = Duration::from_millis(RESTORE_IDLE_MS);
    let first = tokio::time::timeout(idle_timeout, parts.message())
        .await
        .map_err(|_| malformed())??;
    let Some(Part::Call(mut call)) = first.and_then(|first| first.part) else {
        return Err(malformed());
    };

    let context = forwarded_context(&mut call)?;
    let options = v1::RestoreOptions::decode(call.body).map_err(|_| malformed())?;
    let pipeline = pipeline.get().ok_or_else(Error::no_active_node)?;
    let file: SnapshotUpload = Box::pin(parts.map(move |part| match part?.part {
        Some(Part::Data(data)) => Ok(data),
        _ => Err(malformed()),
    }));

    let span = tracing::info_span!(
        "forwarded",
        method = call.method,
        request_id = context.trace_id,
        peer = context.remote,
    );
    let restored = backup::restore_locally(pipeline, options, &context, file);
    let body = restored.instrument(span).await?.encode_to_vec().into();

    Ok(ForwardResponse {
        body,
        ..ForwardResponse::default()
    })
}

/// Executes one forwarded call.
async fn execute(
    pipeline: Arc<OnceLock<Arc<Pipeline>>>,
    mut request: ForwardRequest,
) -> Result<ForwardResponse, Status> {
    let mut context = forwarded_context(&mut request)?;
    let pipeline = pipeline.get().ok_or_else(Error::no_active_node)?;
    let span = tracing::info_span!(
        "forwarded",
        method = request.method,
        request_id = context.trace_id,
        peer = context.remote,
    );

    let unknown = || Error::invalid_argument(UNKNOWN_FORWARDED_METHOD);
    let Some(MethodHandler::Call(decode)) = operations::forwarded_method(&request.method) else {
        return Err(unknown().into());
    };
    let call = decode(request.body)
        .map_err(|_| Error::invalid_argument("failed to decode the request message"))?;
    // Node-local calls are never forwarded.
    if call.kind().access == Access::Local {
        return Err(unknown().into());
    }

    let parent = TraceContext::parse(&request.traceparent);
    pipeline.start_timeline(&*call, &mut context, parent);

    let response = pipeline.serve(&*call, &context).instrument(span).await?;
    let is_wrapped = response.wrap_info().is_some();
    let bytes = response.into_bytes();
    let (body, wrap_info) = if is_wrapped {
        (Bytes::new(), bytes)
    } else {
        (bytes, Bytes::new())
    };
    Ok(ForwardResponse { body, wrap_info })
}

/// Builds the context of a forwarded call, including its caller and deadline.
fn forwarded_context(request: &mut ForwardRequest) -> Result<Context, Status> {
    if request.format > message_format(request.wrap.is_some(), request.namespace.is_some()) {
        return Err(Error::internal(
            "the call was forwarded by a newer node in an unsupported format",
        )
        .into());
    }

    let remaining = Duration::from_millis(request.timeout_ms);
    // A restore has the longest deadline, so no member legitimately sends a longer timeout.
    let deadline = Instant::now() + remaining.min(Duration::from_millis(RESTORE_MS_MAX));

    let after = std::mem::take(&mut request.list_after);
    let mut context = Context::forwarded(
        &request.token,
        std::mem::take(&mut request.remote_address),
        std::mem::take(&mut request.trace_id),
        deadline,
        CallOptions {
            list: ListOptions {
                all_pages: request.all_pages,
                window: ListWindow {
                    after: (!after.is_empty()).then_some(after),
                    limit: usize::try_from(request.list_limit)
                        .ok()
                        .filter(|limit| *limit > 0),
                },
            },
            no_forwarding: false,
        },
        UnauthenticatedAccess {
            rekey: request.open_rekey,
            generate_root: request.open_generate_root,
        },
        request.raw_parameters.take().map(RawParameters),
    )?;

    let headers = std::mem::take(&mut request.audited_headers).into_iter();
    let headers = headers.map(|header| AuditedHeader {
        name: header.name,
        value: header.value,
        hashed: header.hashed,
    });
    context.audit = AuditCollector::forwarded(headers.collect());

    let chain = std::mem::take(&mut request.client_certificates);
    context.client_certificates = (!chain.is_empty()).then(|| chain.into());
    context.mfa_headers = std::mem::take(&mut request.mfa_headers);
    context.is_retry = request.is_retry;
    context.expected_mount = request.expected_mount.take().map(Into::into);
    if let Some(namespace) = request.namespace.take() {
        context.requested_namespace = RequestedNamespace::from_forwarded(namespace)?;
    }
    if let Some(wrap) = request.wrap.take() {
        let ttl = Ttl::from_seconds(wrap.ttl_seconds);
        context.wrap = Some(WrapSettings {
            ttl: ttl.map_err(|error| Error::invalid_argument(error.to_string()))?,
            path: wrap.path,
        });
    }

    Ok(context)
}
