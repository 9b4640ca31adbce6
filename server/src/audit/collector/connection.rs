//! A TCP, TLS, UDP or Unix connection to a collector. The caller bounds the time of each call.

use std::{
    io::{self, ErrorKind},
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::FutureExt;
use rustls_pki_types::ServerName;
use tenure_edge::config::HostPort;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::{TcpStream, UdpSocket, UnixDatagram, UnixStream, lookup_host},
    time::timeout,
};
use tokio_rustls::TlsConnector;

use crate::config::{CollectorAddress, IpFamily, SocketCollector};

/// How long a new stream must stay open before it is used, in addition to the time that it took to
/// connect.
const SETTLE_TIME: Duration = Duration::from_millis(50);

pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

pub(super) enum Connection {
    Stream(Box<dyn Stream>),
    Udp(UdpSocket),
    UnixDatagram(UnixDatagram, PathBuf),
}

impl Connection {
    pub(super) async fn open(config: &SocketCollector) -> io::Result<Self> {
        let started = Instant::now();
        let mut stream: Box<dyn Stream> = match &config.address {
            CollectorAddress::Tcp(host, family) => {
                let tcp = connect_tcp(&resolve(host, *family).await?, config.timeout).await?;
                start_tls(tcp, host, config).await?
            }
            CollectorAddress::Unix(path) => Box::new(UnixStream::connect(path).await?),
            CollectorAddress::Udp(host, family) => {
                return connect_udp(&resolve(host, *family).await?)
                    .await
                    .map(Self::Udp);
            }
            CollectorAddress::UnixDatagram(path) => {
                let socket = UnixDatagram::unbound()?;
                socket.connect(path)?;
                return Ok(Self::UnixDatagram(socket, path.clone()));
            }
        };

        // A proxy without a backend closes a connection just after accepting it, as does a TLS 1.3
        // server that rejects the client. Writing at once would succeed every time.
        let settle_time = (started.elapsed() + SETTLE_TIME).min(config.timeout / 4);
        let closed = timeout(settle_time, wait_for_close(&mut stream)).await;
        match closed {
            Ok(error) => Err(error),
            Err(_) => Ok(Self::Stream(stream)),
        }
    }

    /// Returns why the connection has closed, if it has. An orderly close is `UnexpectedEof`.
    pub(super) fn close_reason(&mut self) -> Option<io::Error> {
        match self {
            Self::Stream(stream) => wait_for_close(stream).now_or_never(),
            Self::Udp(_) | Self::UnixDatagram(..) => None,
        }
    }

    /// Returns whether the connection has closed, or does so within [`SETTLE_TIME`].
    pub(super) async fn closes_soon(self) -> bool {
        match self {
            Self::Stream(mut stream) => timeout(SETTLE_TIME, wait_for_close(&mut stream))
                .await
                .is_ok(),
            Self::Udp(_) | Self::UnixDatagram(..) => false,
        }
    }

    /// Sends messages in order. On a datagram socket, each is one datagram.
    pub(super) async fn send(&mut self, messages: &[Vec<u8>]) -> io::Result<()> {
        match self {
            Self::Stream(stream) => {
                stream.write_all(&messages.concat()).await?;
                stream.flush().await
            }
            Self::Udp(socket) => {
                for message in messages {
                    socket.send(message).await?;
                }

                socket.take_error()?.map_or(Ok(()), Err)
            }
            Self::UnixDatagram(socket, path) => {
                for message in messages {
                    // A restarted daemon has a new socket at the same path.
                    if socket.send(message).await.is_err() {
                        socket.connect(&*path)?;
                        socket.send(message).await?;
                    }
                }

                Ok(())
            }
        }
    }
}

/// Discards input until the stream closes, and returns the reason.
async fn wait_for_close(stream: &mut (impl AsyncRead + Unpin)) -> io::Error {
    let mut discarded = [0; 4096];
    loop {
        match stream.read(&mut discarded).await {
            Ok(0) => {
                let message = "the collector closed the connection";
                return io::Error::new(ErrorKind::UnexpectedEof, message);
            }
            Ok(_) => {}
            Err(error) => return error,
        }
    }
}

async fn resolve(host: &HostPort, family: IpFamily) -> io::Result<Vec<SocketAddr>> {
    let addresses = lookup_host((host.host(), host.port())).await?;
    Ok(addresses
        .filter(|address| family.includes(address.ip()))
        .collect())
}

fn no_address() -> io::Error {
    io::Error::other("the host has no address that matches socket_type")
}

/// Tries each address for an equal share of `limit`.
async fn connect_tcp(addresses: &[SocketAddr], limit: Duration) -> io::Result<TcpStream> {
    let count = u32::try_from(addresses.len()).unwrap_or(u32::MAX);
    let mut last_error = no_address();

    for address in addresses {
        match timeout(limit / count, TcpStream::connect(address)).await {
            Ok(Ok(tcp)) => {
                tcp.set_nodelay(true)?;
                #[cfg(target_os = "linux")]
                detect_dead_peer(&tcp, limit)?;
                return Ok(tcp);
            }
            Ok(Err(error)) => last_error = error,
            Err(_) => last_error = ErrorKind::TimedOut.into(),
        }
    }

    Err(last_error)
}

/// Makes the kernel close the connection if the peer stops accepting data. By default, it would
/// keep buffering records for about 15 minutes.
#[cfg(target_os = "linux")]
fn detect_dead_peer(tcp: &TcpStream, write_timeout: Duration) -> io::Result<()> {
    use rustix::net::sockopt;

    const SILENCE_MAX: Duration = Duration::from_secs(10);

    let silence_ms = SILENCE_MAX.max(write_timeout).as_millis();
    sockopt::set_tcp_user_timeout(tcp, u32::try_from(silence_ms).unwrap_or(u32::MAX))?;
    sockopt::set_tcp_keepidle(tcp, SILENCE_MAX / 2)?;
    sockopt::set_tcp_keepintvl(tcp, Duration::from_secs(1))?;
    Ok(sockopt::set_socket_keepalive(tcp, true)?)
}

/// Performs the TLS handshake, if the device uses TLS.
async fn start_tls(
    tcp: TcpStream,
    host: &HostPort,
    config: &SocketCollector,
) -> io::Result<Box<dyn Stream>> {
    let Some(tls) = &config.tls else {
        return Ok(Box::new(tcp));
    };

    let name = tls.server_name.as_deref().unwrap_or(host.host());
    let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
    let connector = TlsConnector::from(Arc::new(tls.load().map_err(io::Error::other)?));

    Ok(Box::new(connector.connect(name, tcp).await?))
}

/// Prefers IPv4, because UDP cannot tell on which address the collector listens.
async fn connect_udp(addresses: &[SocketAddr]) -> io::Result<UdpSocket> {
    let address = addresses.iter().min_by_key(|address| address.is_ipv6());
    let address = address.ok_or_else(no_address)?;

    let socket = if address.is_ipv4() {
        UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?
    } else {
        UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).await?
    };
    socket.connect(address).await?;

    Ok(socket)
}
