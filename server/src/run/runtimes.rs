//! The server's two async runtimes. Raft and the health listener have their own threads, so that
//! heartbeats, elections and probes never queue behind requests or TLS handshakes.

use std::{
    num::NonZero,
    sync::Arc,
    thread::available_parallelism,
    time::{Duration, Instant},
};

use tokio::runtime::{Builder, Handle, Runtime};

use super::RunError;
use crate::{config::TemporaryData, limits::RUNTIME_SHUTDOWN_MS_MAX};

/// With two threads, one can send heartbeats while the other applies a large entry.
const RAFT_THREADS_MIN: usize = 2;
const CORES_PER_RAFT_THREAD: usize = 4;

/// Runs `main` on a new runtime for requests, and passes it Raft's runtime. `temporary_data` is
/// dropped last, because a store that is still closing would report its files as missing.
pub(super) fn with_runtimes(
    temporary_data: Option<Arc<TemporaryData>>,
    main: impl AsyncFnOnce(Handle) -> Result<(), RunError>,
) -> Result<(), RunError> {
    let cores = available_parallelism().map_or(1, NonZero::get);
    let raft_threads = (cores / CORES_PER_RAFT_THREAD).max(RAFT_THREADS_MIN);
    let raft = build(
        Builder::new_multi_thread()
            .thread_name("raft")
            .worker_threads(raft_threads),
    )?;
    let requests = build(&mut Builder::new_multi_thread())?;

    let result = requests.block_on(main(raft.handle().clone()));

    // Requests use Raft's sockets and timers, so they stop first.
    let deadline = Instant::now() + Duration::from_millis(RUNTIME_SHUTDOWN_MS_MAX);
    for runtime in [requests, raft] {
        runtime.shutdown_timeout(deadline.saturating_duration_since(Instant::now()));
    }
    drop(temporary_data);

    result
}

fn build(builder: &mut Builder) -> Result<Runtime, RunError> {
    builder.enable_all().build().map_err(|source| RunError::Io {
        what: "start the async runtime",
        source,
    })
}
