//! Paces TLS handshakes. Each takes up to a few milliseconds of CPU, so thousands at once would
//! delay the requests on established connections by seconds.

use std::{io, num::NonZero, sync::Arc, thread::available_parallelism};

use rustls::{ServerConfig, server::Acceptor};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::Semaphore,
    task::yield_now,
};
use tokio_rustls::{LazyConfigAcceptor, server::TlsStream};

/// The handshakes that each core computes before the other ready tasks run again.
const HANDSHAKES_PER_CORE: usize = 8;

/// Lets a listener's handshakes take turns with other tasks.
pub(super) struct HandshakePacer(Semaphore);

impl HandshakePacer {
    pub fn new() -> Self {
        let cores = available_parallelism().map_or(1, NonZero::get);
        Self(Semaphore::new(cores * HANDSHAKES_PER_CORE))
    }

    /// Performs a handshake. It has its turn only while it responds to the first ClientHello, which is
    /// usually most of the work, so a slow client delays no other.
    pub async fn accept<IO: AsyncRead + AsyncWrite + Unpin>(
        &self,
        config: Arc<ServerConfig>,
        stream: IO,
    ) -> io::Result<TlsStream<IO>> {
        let client_hello = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;

        let turn = self.0.acquire().await;
        yield_now().await;
        // This call makes the key exchange and the signature.
        let handshake = client_hello.into_stream(config);
        drop(turn);

        handshake.await
    }
}
