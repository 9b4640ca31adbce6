//! The `grpc.health.v1` service. It answers three yes-or-no checks and reveals nothing else:
//!
//! - `""`: the process is running and its disk responds, whether or not it is sealed.
//! - `tenure.ready`: the node is unsealed and able to serve.
//! - `tenure.active`: the node is the active node.
//!
//! Disk probes never block the async runtime.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, future::Either};
use tenure_admission::{ClientNetwork, FairLimiter, Slot, SlotClass, SlotLimits};
use tenure_edge::limits::HEALTH_REQUEST_BYTES_MAX;
use tenure_edge::listen::{Applied, ConnInfo, HealthWatchSlot, error_status};
use tenure_platform::blocking::{JobSender, job_queue, spawn_worker};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use crate::limits::{DISK_PROBE_CACHE_MS, DISK_PROBE_MS_MAX, HEALTH_WATCHES_MAX};

/// The service name for liveness.
pub const SERVICE_LIVE: &str = "";
/// The service name for readiness.
pub const SERVICE_READY: &str = "tenure.ready";
/// The service name that is healthy only on the active node.
pub const SERVICE_ACTIVE: &str = "tenure.active";

/// This node's current readiness and role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HealthState {
    /// Unsealed and able to serve, as active node or standby.
    pub ready: bool,
    /// This node is the active node.
    pub active: bool,
}

/// Checks the data disk with a small real read.
pub trait DiskProbe: Send + Sync + 'static {
    /// Reads from the disk. May block, because it runs on a dedicated thread.
    fn probe(&self) -> Result<(), String>;
}

/// The start time of the running probe, and the start time and result of the last completed one.
#[derive(Clone, Debug, Default)]
struct ProbeState {
    running_since: Option<Instant>,
    last: Option<(Instant, bool)>,
}

/// Runs disk probes, one at a time, and caches their result.
#[derive(Debug)]
struct DiskMonitor {
    trigger: JobSender<()>,
    state: watch::Sender<ProbeState>,
}

impl DiskMonitor {
    fn start(probe: Arc<dyn DiskProbe>) -> std::io::Result<Self> {
        let (trigger, mut requests) = job_queue();
        let state = watch::Sender::new(ProbeState::default());
        let results = state.clone();

        // Use a dedicated thread rather than the blocking pool, so that a hung disk neither
        // occupies a pool thread nor blocks process exit.
        spawn_worker("disk-probe", async move {
            while requests.recv().await.is_some() {
                let result = probe.probe();
                if let Err(error) = &result {
                    tracing::error!(error, "disk health probe failed");
                }
                results.send_modify(|state| {
                    // The result's age counts from when the probe started.
                    let started = state.running_since.take().unwrap_or_else(Instant::now);
                    state.last = Some((started, result.is_ok()));
                });
            }
        })?;

        Ok(Self { trigger, state })
    }

    async fn is_healthy(&self) -> bool {
        let cache_ttl = Duration::from_millis(DISK_PROBE_CACHE_MS);
        let probe_timeout = Duration::from_millis(DISK_PROBE_MS_MAX);
        let mut state = self.state.subscribe();

        let mut start_probe = false;
        let now = Instant::now();
        let mut cached_result = None;
        self.state.send_modify(|state| {
            cached_result = state
                .last
                .filter(|(started, _)| started.elapsed() < cache_ttl)
                .map(|(_, healthy)| healthy);
            if cached_result.is_none() && state.running_since.is_none() {
                state.running_since = Some(now);
                start_probe = true;
            }
        });
        if let Some(healthy) = cached_result {
            return healthy;
        }

        if start_probe && self.trigger.send(()).is_err() {
            // The probe thread has exited, so the disk's health is unknown.
            self.state.send_modify(|state| state.running_since = None);
            return false;
        }

        let started = self.state.borrow().running_since.unwrap_or(now);
        // Callers that arrive while a probe hangs share that probe's deadline.
        let completed = state.wait_for(|state| state.last.is_some_and(|(at, _)| at >= started));
        match tokio::time::timeout_at(started + probe_timeout, completed).await {
            Ok(Ok(state)) => state.last.is_some_and(|(_, healthy)| healthy),
            Ok(Err(_)) | Err(_) => false,
        }
    }
}

/// The capacity that a `Watch` stream occupies: a slot reserved for its connection, or one from the
/// pool that all connections share.
type WatchSlot = Either<HealthWatchSlot, Slot<ClientNetwork>>;

/// The health service. Clones share the disk probe and the limit on watches.
#[derive(Clone)]
pub struct HealthService {
    state: watch::Receiver<HealthState>,
    disk: Arc<DiskMonitor>,
    watches: FairLimiter<ClientNetwork>,
    stop: CancellationToken,
}

impl std::fmt::Debug for HealthService {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HealthService")
            .field("state", &*self.state.borrow())
            .finish_non_exhaustive()
    }
}

impl HealthService {
    /// Creates the service and starts the disk probe thread. When `stop` is cancelled, the ready
    /// and active checks become NOT_SERVING and watches close.
    pub fn new(
        state: watch::Receiver<HealthState>,
        probe: Arc<dyn DiskProbe>,
        stop: CancellationToken,
    ) -> std::io::Result<Self> {
        let disk = Arc::new(DiskMonitor::start(probe)?);
        Ok(Self {
            state,
            disk,
            watches: FairLimiter::new(SlotLimits::with_total(HEALTH_WATCHES_MAX)),
            stop,
        })
    }

    /// Returns the gRPC service, with a small message size limit.
    pub fn into_server(self) -> HealthServer<Self> {
        HealthServer::new(self).max_decoding_message_size(HEALTH_REQUEST_BYTES_MAX)
    }

    /// Returns the current health of a service, or `None` if the name is unknown.
    pub async fn status(&self, service: &str) -> Option<bool> {
        let state = *self.state.borrow();
        // The state is stale if its sender is gone or the node is shutting down.
        let serving = !self.stop.is_cancelled() && self.state.has_changed().is_ok();
        match service {
            SERVICE_LIVE => Some(self.disk.is_healthy().await),
            SERVICE_READY => Some(serving && state.ready),
            SERVICE_ACTIVE => Some(serving && state.active),
            _ => None,
        }
    }

    /// Acquires a slot for a `Watch` stream. An existing stream is never evicted, because its
    /// client would reconnect at once and evict another.
    fn admit_watch<T>(&self, request: &Request<T>) -> Option<WatchSlot> {
        let connection = request.extensions().get::<ConnInfo>();
        if let Some(connection_slot) = connection.and_then(ConnInfo::try_acquire_health_watch) {
            return Some(Either::Left(connection_slot));
        }
        let network = ClientNetwork::from_address(request.remote_addr().map(|client| client.ip()));
        self.watches
            .acquire(network, SlotClass::Common)
            .ok()
            .map(Either::Right)
    }

    async fn watch_loop(
        mut self,
        service: String,
        out: mpsc::Sender<Result<HealthCheckResponse, Status>>,
        _slot: WatchSlot,
    ) {
        let mut last_sent: Option<ServingStatus> = None;
        loop {
            // Mark the state as seen before reading it, so that no change is missed before the
            // wait.
            self.state.mark_unchanged();
            let current_status = match self.status(&service).await {
                Some(healthy) => serving_status(healthy),
                None => ServingStatus::ServiceUnknown,
            };

            if last_sent != Some(current_status) {
                last_sent = Some(current_status);
                if out.send(Ok(response(current_status))).await.is_err() {
                    return;
                }
            }

            let stop = self.stop.clone();
            if stop.is_cancelled() {
                return;
            }

            let changed = async {
                if service == SERVICE_LIVE || self.state.changed().await.is_err() {
                    tokio::time::sleep(Duration::from_millis(DISK_PROBE_CACHE_MS)).await;
                }
            };
            tokio::select! {
                // Loop once more, so that the watcher receives NOT_SERVING before the stream
                // closes.
                () = stop.cancelled() => {}
                () = changed => {}
                () = out.closed() => return,
            }
        }
    }
}

fn serving_status(healthy: bool) -> ServingStatus {
    if healthy {
        ServingStatus::Serving
    } else {
        ServingStatus::NotServing
    }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse {
        status: status.into(),
    }
}

#[tonic::async_trait]
impl Health for HealthService {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        match self.status(&request.get_ref().service).await {
            Some(healthy) => Ok(Response::new(response(serving_status(healthy)))),
            None => {
                let message = "unknown health service name";
                Err(error_status(
                    Code::NotFound,
                    "SERVICE_UNKNOWN",
                    message,
                    Applied::No,
                ))
            }
        }
    }

    type WatchStream = Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send>>;

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let Some(slot) = self.admit_watch(&request) else {
            let message = "too many health watches on this connection";
            return Err(error_status(
                Code::ResourceExhausted,
                "TOO_MANY_WATCHES",
                message,
                Applied::No,
            ));
        };
        let (out, stream) = mpsc::channel(1);
        tokio::spawn(
            self.clone()
                .watch_loop(request.into_inner().service, out, slot),
        );
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }
}

#[cfg(test)]
mod tests;
