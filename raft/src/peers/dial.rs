//! Outgoing connections: TCP, then TLS with a pinned key, then HTTP/2.

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{StreamExt, stream::FuturesUnordered};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tenure_platform::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tonic::transport::{Channel, Endpoint, Uri};
use tower::service_fn;

use super::book::AddressBook;
use crate::{limits, tls};

/// A class of peer traffic. Each class has its own connection, to avoid head-of-line blocking.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum TrafficClass {
    /// Heartbeats, votes and other small calls.
    Calls,
    /// Client requests that a standby forwards.
    Forward,
    /// A standby's stream of ReadIndex requests.
    Reads,
    /// Log replication.
    Log,
    /// Snapshots.
    Snapshot,
}

/// The URI authority of every peer request. The connector chooses the real address.
const ORIGIN: &str = "http://tenure-peer";

/// The destination of a channel.
#[derive(Clone)]
pub(super) enum DialTarget {
    /// A fixed address.
    Address(Arc<str>),
    /// A member, at any address in the address book or the membership.
    Member {
        book: AddressBook,
        public_key: Bytes,
        membership_address: Arc<str>,
    },
}

impl DialTarget {
    async fn connect(&self, config: Arc<ClientConfig>) -> io::Result<TlsStream<TcpStream>> {
        match self {
            Self::Address(address) => connect(address, config).await,
            Self::Member {
                book,
                public_key,
                membership_address,
            } => {
                let addresses = book.candidates(public_key, membership_address);
                let (stream, at) = connect_to_any(addresses, config).await?;
                let source = stream.get_ref().0.local_addr().ok();
                book.record_connection(public_key, &at, source.map(|source| source.ip()));
                Ok(stream)
            }
        }
    }
}

/// Returns a channel that connects on first use.
pub(super) fn lazy_channel(
    target: DialTarget,
    config: Arc<ClientConfig>,
    traffic_class: TrafficClass,
) -> Channel {
    let keepalive_timeout_ms = match traffic_class {
        TrafficClass::Calls => limits::PEER_KEEPALIVE_TIMEOUT_MS,
        TrafficClass::Forward
        | TrafficClass::Reads
        | TrafficClass::Log
        | TrafficClass::Snapshot => limits::PEER_BULK_KEEPALIVE_TIMEOUT_MS,
    };
    Endpoint::from_static(ORIGIN)
        .http2_keep_alive_interval(Duration::from_millis(limits::PEER_KEEPALIVE_INTERVAL_MS))
        .keep_alive_timeout(Duration::from_millis(keepalive_timeout_ms))
        .keep_alive_while_idle(true)
        .initial_stream_window_size(limits::PEER_STREAM_WINDOW_BYTES)
        .initial_connection_window_size(limits::PEER_CONNECTION_WINDOW_BYTES)
        .http2_max_header_list_size(limits::PEER_HEADER_LIST_BYTES_MAX)
        .connect_with_connector_lazy(service_fn(move |_: Uri| {
            let target = target.clone();
            let config = config.clone();
            async move { target.connect(config).await.map(TokioIo::new) }
        }))
}

/// Connects once and returns the peer's public key.
pub(super) async fn probe(address: &str, config: Arc<ClientConfig>) -> io::Result<Bytes> {
    let stream = connect(address, config).await?;
    let (_, session) = stream.get_ref();
    let certificate = session
        .peer_certificates()
        .and_then(<[_]>::first)
        .ok_or_else(|| io::Error::other("the peer presented no certificate"))?;
    tls::certificate_public_key(certificate).map_err(io::Error::other)
}

/// Connects to the first address that presents the pinned key. The next address is tried when an
/// attempt fails or is slow.
async fn connect_to_any(
    addresses: Vec<String>,
    config: Arc<ClientConfig>,
) -> io::Result<(TlsStream<TcpStream>, String)> {
    let mut remaining = addresses.into_iter();
    let mut attempts = FuturesUnordered::new();
    let mut failure = io::Error::from(io::ErrorKind::AddrNotAvailable);

    loop {
        match remaining.next() {
            Some(address) => {
                let config = Arc::clone(&config);
                attempts.push(async move { (connect(&address, config).await, address) });
            }
            None if attempts.is_empty() => return Err(failure),
            None => {}
        }

        let pause = Duration::from_millis(limits::PEER_NEXT_ADDRESS_MS);
        tokio::select! {
            Some((result, address)) = attempts.next() => match result {
                Ok(stream) => return Ok((stream, address)),
                Err(error) => failure = error,
            },
            () = sleep(pause), if remaining.len() > 0 => {}
        }
    }
}

async fn connect(address: &str, config: Arc<ClientConfig>) -> io::Result<TlsStream<TcpStream>> {
    let limit = Duration::from_millis(limits::PEER_CONNECT_TIMEOUT_MS);
    let connecting = async {
        let tcp = TcpStream::connect(address).await?;
        configure_socket(&tcp)?;
        let name = ServerName::try_from(tls::SERVER_NAME).map_err(io::Error::other)?;
        TlsConnector::from(config)
            .connect(name, tcp)
            .await
            .map_err(tls::explain_handshake_error)
    };
    timeout(limit, connecting)
        .await
        .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Disables Nagle's algorithm, and sets a short timeout for unacknowledged data.
pub(crate) fn configure_socket(tcp: &TcpStream) -> io::Result<()> {
    let Some(tcp) = tcp.os_socket() else {
        return Ok(());
    };
    tcp.set_nodelay(true)?;
    #[cfg(target_os = "linux")]
    rustix::net::sockopt::set_tcp_user_timeout(tcp, limits::PEER_KEEPALIVE_TIMEOUT_MS as u32)?;
    Ok(())
}
