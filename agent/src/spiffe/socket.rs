//! Serves the Workload API on a Unix socket. The `edge` crate's listeners cannot serve it, because
//! each connection needs the filter in `authority`.

use std::convert::Infallible;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use tenure_edge::limits::{ACCEPT_BACKOFF_MS, HEADER_BYTES_MAX};
use tokio::net::{UnixListener, UnixSocket, UnixStream};
use tokio::sync::Semaphore;
use tonic::service::interceptor::InterceptedService;

use super::api::{WorkloadApi, require_header};
use super::authority;
use super::proto::spiffe_workload_api_server::SpiffeWorkloadApiServer;
use crate::limits::{SPIFFE_CALLS_MAX, SPIFFE_CONNECTIONS_MAX, SPIFFE_REQUEST_BYTES_MAX};

const MODE: u32 = 0o660;

/// A listening socket. Its file is removed on drop.
pub(super) struct Socket {
    listener: UnixListener,
    path: PathBuf,
}

impl Socket {
    /// Binds `path`, replacing a socket that a killed agent left behind.
    pub async fn bind(path: &Path) -> io::Result<Self> {
        path.parent().map(fs::create_dir_all).transpose()?;
        let is_refused = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
        if fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket())
            && UnixStream::connect(path).await.is_err_and(is_refused)
        {
            fs::remove_file(path)?;
        }

        let socket = UnixSocket::new_stream()?;
        socket.bind(path)?;
        // Nobody can connect before `listen`.
        fs::set_permissions(path, fs::Permissions::from_mode(MODE))?;
        let listener = socket.listen(SPIFFE_CONNECTIONS_MAX)?;
        let path = path.to_owned();
        Ok(Self { listener, path })
    }

    pub async fn serve(self, api: WorkloadApi) -> Infallible {
        let service = SpiffeWorkloadApiServer::new(api)
            .max_decoding_message_size(SPIFFE_REQUEST_BYTES_MAX as usize);
        let service = TowerToHyperService::new(InterceptedService::new(service, require_header));
        let mut http = auto::Builder::new(TokioExecutor::new()).http2_only();
        http.http2()
            .max_concurrent_streams(SPIFFE_CALLS_MAX)
            .max_header_list_size(HEADER_BYTES_MAX)
            .max_send_buf_size(SPIFFE_REQUEST_BYTES_MAX as usize)
            .initial_connection_window_size(4 * SPIFFE_REQUEST_BYTES_MAX);

        let slots = Arc::new(Semaphore::new(SPIFFE_CONNECTIONS_MAX as usize));
        loop {
            let slot = Arc::clone(&slots).acquire_owned().await;
            let (reader, writer) = match self.listener.accept().await {
                Ok((stream, _)) => stream.into_split(),
                Err(error) => {
                    tracing::error!(%error, "failed to accept a Workload API connection");
                    tokio::time::sleep(Duration::from_millis(ACCEPT_BACKOFF_MS)).await;
                    continue;
                }
            };

            let io = TokioIo::new(tokio::io::join(authority::masked(reader), writer));
            let connection = http.serve_connection(io, service.clone()).into_owned();
            tokio::spawn(async move {
                if let Err(error) = connection.await {
                    tracing::debug!(%error, "a Workload API connection failed");
                }
                drop(slot);
            });
        }
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        // On failure, the next start replaces the file.
        let _ = fs::remove_file(&self.path);
    }
}
