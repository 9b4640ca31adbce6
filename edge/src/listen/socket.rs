//! A listener's TCP or Unix socket. A Unix socket accepts no connections until its owner and mode
//! are set, and its file is removed when the last listener that shares it is dropped.

use std::fs;
use std::io::{Error, ErrorKind, Result};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::io::Errno;
use tenure_platform::net::{TcpListener, TcpStream};
use tokio::net::{TcpSocket, UnixListener, UnixSocket, UnixStream};
use tokio_util::either::Either;

use crate::config::{ListenAddress, UnixAddress};

/// Connections that may wait to be accepted on a Unix socket.
const BACKLOG: u32 = 4_096;

/// An accepted connection.
pub(super) type Stream = Either<TcpStream, UnixStream>;

/// A listening socket.
#[derive(Debug)]
pub(super) enum Socket {
    Tcp(TcpListener),
    Unix(UnixListener, Arc<SocketFile>),
}

/// A Unix socket's file, which is removed on drop.
#[derive(Debug)]
pub(super) struct SocketFile {
    path: PathBuf,
    /// The device and inode, to detect that another server has replaced the file.
    id: (u64, u64),
}

impl Socket {
    /// Binds `address`. Also returns it with the actual port.
    pub async fn bind(address: &ListenAddress) -> Result<(Self, ListenAddress)> {
        match address {
            ListenAddress::Tcp(address) => {
                let tcp = TcpListener::bind_with(*address, bind_tcp)?;
                let bound = ListenAddress::Tcp(tcp.local_addr()?);
                Ok((Self::Tcp(tcp), bound))
            }
            ListenAddress::Unix(unix_address) => {
                Ok((bind_unix(unix_address).await?, address.clone()))
            }
        }
    }

    /// Accepts a connection. Also returns the peer's address if it is TCP.
    pub async fn accept(&self) -> Result<(Stream, Option<SocketAddr>)> {
        match self {
            Self::Tcp(tcp) => {
                let (stream, peer) = tcp.accept().await?;
                Ok((Either::Left(stream), Some(peer)))
            }
            Self::Unix(unix, _) => {
                let (stream, _) = unix.accept().await?;
                Ok((Either::Right(stream), None))
            }
        }
    }

    /// Duplicates the socket's file descriptor.
    pub fn try_clone(&self) -> Result<Self> {
        Ok(match self {
            Self::Tcp(tcp) => Self::Tcp(tcp.try_clone()?),
            Self::Unix(unix, file) => {
                let fd = unix.as_fd().try_clone_to_owned()?;
                Self::Unix(UnixListener::from_std(fd.into())?, Arc::clone(file))
            }
        })
    }
}

/// Returns the address to bind for a configured one. On a kernel without IPv6, `[::]` becomes
/// `0.0.0.0`, as in Vault. Any other address is returned unchanged.
pub fn bindable_address(address: SocketAddr) -> SocketAddr {
    with_ipv4_fallback(address, || TcpSocket::new_v6().map(drop))
}

fn with_ipv4_fallback(address: SocketAddr, open_ipv6: impl FnOnce() -> Result<()>) -> SocketAddr {
    let lacks_ipv6 = |error: Error| {
        let errno = Errno::from_io_error(&error);
        matches!(errno, Some(Errno::AFNOSUPPORT | Errno::PROTONOSUPPORT))
    };
    if address.ip() != Ipv6Addr::UNSPECIFIED || !open_ipv6().is_err_and(lacks_ipv6) {
        return address;
    }
    tracing::info!(%address, "IPv6 is not available; listening on IPv4 only");
    (Ipv4Addr::UNSPECIFIED, address.port()).into()
}

fn bind_tcp(address: SocketAddr) -> Result<tokio::net::TcpListener> {
    tenure_platform::net::listen(bindable_address(address))
}

async fn bind_unix(unix_address: &UnixAddress) -> Result<Socket> {
    let path = unix_address.path.as_path();
    let socket = UnixSocket::new_stream()?;
    if let Err(error) = socket.bind(path) {
        if error.kind() != ErrorKind::AddrInUse || !is_stale(path).await {
            return Err(error);
        }
        fs::remove_file(path)?;
        socket.bind(path)?;
    }
    let file = SocketFile {
        path: path.to_owned(),
        id: file_id(path)?,
    };

    if unix_address.user.is_some() || unix_address.group.is_some() {
        chown(path, unix_address.user, unix_address.group).map_err(|error| {
            Error::new(
                error.kind(),
                format!("failed to apply socket_user and socket_group: {error}"),
            )
        })?;
    }
    fs::set_permissions(path, fs::Permissions::from_mode(unix_address.mode))?;

    // Connections are refused until `listen`, so nobody connects before the permissions are set.
    Ok(Socket::Unix(socket.listen(BACKLOG)?, Arc::new(file)))
}

/// Returns whether `path` is a socket without a listener, as a killed server leaves behind.
async fn is_stale(path: &Path) -> bool {
    let is_socket = fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket());
    let is_refused = |error: Error| error.kind() == ErrorKind::ConnectionRefused;
    is_socket && UnixStream::connect(path).await.is_err_and(is_refused)
}

fn file_id(path: &Path) -> Result<(u64, u64)> {
    let file = fs::symlink_metadata(path)?;
    Ok((file.dev(), file.ino()))
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if file_id(&self.path).is_ok_and(|id| id == self.id) {
            // On failure, the stale file is replaced at the next start.
            let _ = fs::remove_file(&self.path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_wildcard_falls_back_and_only_without_ipv6() {
        for (address, errno, expected) in [
            ("[::]:1", Some(Errno::AFNOSUPPORT), "0.0.0.0:1"),
            ("[::]:1", Some(Errno::MFILE), "[::]:1"),
            ("[::]:1", None, "[::]:1"),
            ("[::1]:1", Some(Errno::AFNOSUPPORT), "[::1]:1"),
            ("127.0.0.1:1", Some(Errno::AFNOSUPPORT), "127.0.0.1:1"),
        ] {
            let open_ipv6 = || errno.map_or(Ok(()), |errno| Err(errno.into()));
            let bound = with_ipv4_fallback(address.parse().unwrap(), open_ipv6);
            assert_eq!(bound.to_string(), expected);
        }
    }
}
