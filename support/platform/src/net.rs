//! TCP sockets: tokio's, or in a simulation, those of the simulated network.

use std::{
    io,
    net::SocketAddr,
    os::fd::AsFd as _,
    pin::Pin,
    task::{Context, Poll},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpSocket,
};

#[cfg(feature = "simulator")]
use self::simulated::{SimulatedListener, SimulatedStream};

/// Connections that may wait to be accepted. With the library's default of 128, the kernel resets
/// some connections of a burst that is well within the connection limit.
const BACKLOG: u32 = 4_096;

/// Listens on a socket of the operating system. As in Vault, `[::]` also accepts IPv4 connections,
/// whatever `net.ipv6.bindv6only` is.
pub fn listen(address: SocketAddr) -> io::Result<tokio::net::TcpListener> {
    match address {
        SocketAddr::V4(_) => listen_on(TcpSocket::new_v4()?, address),
        SocketAddr::V6(_) => listen_on(TcpSocket::new_v6()?, address),
    }
}

fn listen_on(socket: TcpSocket, address: SocketAddr) -> io::Result<tokio::net::TcpListener> {
    if address.is_ipv6() {
        rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
    }
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// A listening TCP socket.
#[derive(Debug)]
pub enum TcpListener {
    /// A socket of the operating system.
    Os(tokio::net::TcpListener),
    /// A port of the simulated network.
    #[cfg(feature = "simulator")]
    Simulated(SimulatedListener),
}

impl TcpListener {
    /// Listens on `address`.
    pub async fn bind(address: SocketAddr) -> io::Result<Self> {
        Self::bind_with(address, listen)
    }

    /// Listens on `address`, with a socket that `bind` creates.
    pub fn bind_with(
        address: SocketAddr,
        bind: impl FnOnce(SocketAddr) -> io::Result<tokio::net::TcpListener>,
    ) -> io::Result<Self> {
        Self::simulated(address).map_or_else(|| bind(address).map(Self::Os), Ok)
    }

    fn simulated(address: SocketAddr) -> Option<Self> {
        #[cfg(feature = "simulator")]
        if let Some(simulation) = crate::simulation::current() {
            return Some(Self::Simulated(SimulatedListener::new(simulation, address)));
        }
        let _ = address;
        None
    }

    /// Returns the bound address.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Os(listener) => listener.local_addr(),
            #[cfg(feature = "simulator")]
            Self::Simulated(listener) => Ok(listener.address),
        }
    }

    /// Accepts a connection, and also returns the peer's address. This is cancel-safe.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        match self {
            Self::Os(listener) => {
                let (stream, remote) = listener.accept().await?;
                Ok((TcpStream::Os(stream), remote))
            }
            #[cfg(feature = "simulator")]
            Self::Simulated(listener) => listener.accept().await,
        }
    }

    /// Returns another handle to the same socket.
    pub fn try_clone(&self) -> io::Result<Self> {
        match self {
            Self::Os(listener) => {
                let fd = listener.as_fd().try_clone_to_owned()?;
                tokio::net::TcpListener::from_std(fd.into()).map(Self::Os)
            }
            #[cfg(feature = "simulator")]
            Self::Simulated(listener) => Ok(Self::Simulated(listener.clone())),
        }
    }
}

/// A TCP connection.
#[derive(Debug)]
pub enum TcpStream {
    /// A socket of the operating system.
    Os(tokio::net::TcpStream),
    /// A connection of the simulated network.
    #[cfg(feature = "simulator")]
    Simulated(Box<SimulatedStream>),
}

impl TcpStream {
    /// Connects to `host:port`.
    pub async fn connect(address: &str) -> io::Result<Self> {
        #[cfg(feature = "simulator")]
        if let Some(connecting) = crate::simulation::current().map(|one| one.connect(address)) {
            return connecting.await.map(Self::from);
        }
        tokio::net::TcpStream::connect(address).await.map(Self::Os)
    }

    /// Returns the operating system's socket, for setting options. A simulation has none.
    pub fn os_socket(&self) -> Option<&tokio::net::TcpStream> {
        match self {
            Self::Os(stream) => Some(stream),
            #[cfg(feature = "simulator")]
            Self::Simulated(_) => None,
        }
    }

    /// Returns the address of this end.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Os(stream) => stream.local_addr(),
            #[cfg(feature = "simulator")]
            Self::Simulated(stream) => Ok(stream.local),
        }
    }

    /// Waits for data, and copies it without consuming it. Returns 0 at the end of the stream.
    pub async fn peek(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Os(stream) => stream.peek(buffer).await,
            #[cfg(feature = "simulator")]
            Self::Simulated(stream) => stream.peek(buffer).await,
        }
    }
}

/// Calls a poll method on the underlying stream.
macro_rules! delegate {
    ($this:ident.$method:ident($($argument:expr),*)) => {
        match $this.get_mut() {
            Self::Os(stream) => Pin::new(stream).$method($($argument),*),
            #[cfg(feature = "simulator")]
            Self::Simulated(stream) => Pin::new(&mut stream.bytes).$method($($argument),*),
        }
    };
}

impl AsyncRead for TcpStream {
    #[inline]
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        delegate!(self.poll_read(cx, buffer))
    }
}

impl AsyncWrite for TcpStream {
    #[inline]
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        delegate!(self.poll_write(cx, bytes))
    }

    #[inline]
    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        delegate!(self.poll_write_vectored(cx, bytes))
    }

    fn is_write_vectored(&self) -> bool {
        self.os_socket().is_none_or(AsyncWrite::is_write_vectored)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self.poll_shutdown(cx))
    }
}

#[cfg(feature = "simulator")]
mod simulated {
    use std::{io, net::SocketAddr, sync::Arc};

    use tokio::{
        io::{AsyncBufReadExt as _, BufReader, DuplexStream},
        sync::{Mutex, mpsc},
    };

    use super::TcpStream;
    use crate::simulation::{Connection, Simulation};

    /// A port of the simulated network. It closes when its last clone is dropped.
    #[derive(Clone, Debug)]
    pub struct SimulatedListener {
        pub(super) address: SocketAddr,
        incoming: Arc<Mutex<mpsc::UnboundedReceiver<Connection>>>,
    }

    impl SimulatedListener {
        pub(super) fn new(simulation: &dyn Simulation, address: SocketAddr) -> Self {
            let incoming = Arc::new(Mutex::new(simulation.listen(address.port())));
            Self { address, incoming }
        }

        pub(super) async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
            let connection = self.incoming.lock().await.recv().await;
            let connection = connection.ok_or(io::ErrorKind::NotConnected)?;
            let remote = connection.remote;
            Ok((connection.into(), remote))
        }
    }

    /// A connection of the simulated network.
    #[derive(Debug)]
    pub struct SimulatedStream {
        pub(super) bytes: BufReader<DuplexStream>,
        pub(super) local: SocketAddr,
    }

    impl SimulatedStream {
        pub(super) async fn peek(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            io::Read::read(&mut self.bytes.fill_buf().await?, buffer)
        }
    }

    impl From<Connection> for TcpStream {
        fn from(connection: Connection) -> Self {
            Self::Simulated(Box::new(SimulatedStream {
                bytes: BufReader::new(connection.stream),
                local: connection.local,
            }))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    #[ignore = "system: IPv6"]
    async fn the_ipv6_wildcard_accepts_ipv4_whatever_the_default() {
        let socket = TcpSocket::new_v6().expect("this test needs a kernel with IPv6");
        rustix::net::sockopt::set_ipv6_v6only(&socket, true).unwrap();
        let listener = listen_on(socket, "[::]:0".parse().unwrap()).unwrap();
        let port = listener.local_addr().unwrap().port();
        let connected = tokio::net::TcpStream::connect(("127.0.0.1", port)).await;
        connected.unwrap();
    }
}
