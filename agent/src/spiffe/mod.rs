//! Provides the workload identity of the agent's login, over the SPIFFE Workload API and in files.

mod api;
mod authority;
pub mod config;
mod files;
mod jwt;
mod leaf;
mod socket;
mod source;
mod state;
#[cfg(test)]
mod tests;
mod trust;

/// The Workload API's messages, server and client.
#[doc(hidden)]
#[allow(missing_docs, clippy::all, clippy::pedantic)]
pub mod proto {
    tonic::include_proto!("_");
}

use std::future::pending;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use tokio::sync::{Mutex, Semaphore, watch};

use self::api::WorkloadApi;
use self::config::SpiffeConfig;
use self::files::Files;
use self::socket::Socket;
use self::source::Source;
use crate::RunError;
use crate::limits::{
    SPIFFE_MINTS_MAX, SPIFFE_ONCE_MS_MAX, SPIFFE_RETRY_MS_MAX, SPIFFE_RETRY_MS_MIN,
};
use crate::session::{Relogin, Sessions};
use crate::wait::Backoff;

/// Opens the socket and the directory, and returns the task that serves them. With `once`, there is
/// no socket, and the task finishes when the files are written.
pub(crate) async fn start(
    config: SpiffeConfig,
    mut sessions: Sessions,
    relogin: Relogin,
    once: bool,
) -> Result<impl Future<Output = Result<(), RunError>> + use<>, RunError> {
    let files = config.directory.as_deref();
    let files = files
        .map(|path| Files::open(path).map_err(failed("write to", path)))
        .transpose()?;
    let socket = match config.socket.as_deref().filter(|_| !once) {
        Some(path) => Some(
            Socket::bind(path)
                .await
                .map_err(failed("listen on", path))?,
        ),
        None => None,
    };

    let source = Arc::new(Source {
        config,
        sessions: sessions.clone(),
        relogin,
        state: watch::Sender::default(),
        reading: Mutex::default(),
    });

    Ok(async move {
        let api = WorkloadApi {
            source: Arc::clone(&source),
            mints: Semaphore::new(SPIFFE_MINTS_MAX),
        };
        let serving = OptionFuture::from(socket.map(|socket| socket.serve(api)));
        let writing = files.map(|files| files.follow(source.state.subscribe(), once));
        let timeout = async {
            if !once {
                return pending().await;
            }
            let _ = sessions.wait_for(Option::is_some).await;
            tokio::time::sleep(Duration::from_millis(SPIFFE_ONCE_MS_MAX)).await;
        };

        tokio::select! {
            never = source.run() => match never {},
            Some(never) = serving => match never {},
            Some(()) = OptionFuture::from(writing) => Ok(()),
            () = timeout => Err(RunError::NoIdentity),
        }
    })
}

fn failed(operation: &str, path: &Path) -> impl FnOnce(io::Error) -> RunError {
    let what = format!("spiffe: failed to {operation} {}", path.display());
    |source| RunError::Io { what, source }
}

fn retry_backoff() -> Backoff {
    Backoff::from_millis(SPIFFE_RETRY_MS_MIN, SPIFFE_RETRY_MS_MAX, 25)
}
