//! Opens a session on the writable PostgreSQL host of a connection. Standby hosts are skipped: a
//! standby cannot change users, and because it may lag, a user that is missing there may still
//! exist on the primary.

use std::{
    net::SocketAddr,
    sync::atomic::{AtomicUsize, Ordering},
};

use rustls::ClientConfig;
use tenure_backends::{NodeAccess, NodeResource, database::DatabaseServer};
use tenure_core::types::Secret;
use tokio::{
    net::{TcpStream, UnixStream, lookup_host},
    time::{Instant, timeout},
};
use tokio_postgres::{NoTls, config::SslMode, error::SqlState, tls::MakeTlsConnect};
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_util::either::Either;

use super::{
    TIMED_OUT,
    address::{Address, Host, Target, TlsMode},
    session::{Session, SessionError, describe_error},
    tls,
};
use crate::effects::https::is_allowed_address;

type Stream = Either<TcpStream, UnixStream>;

/// Why no session was opened.
#[derive(Default)]
pub(super) struct LoginError {
    pub problem: String,
    /// Whether a host rejected the password.
    pub is_wrong_password: bool,
    /// Whether a host rejected the login, because of the password or for another reason.
    pub is_denied: bool,
    /// Whether a host accepted the login but is read-only.
    is_read_only: bool,
}

impl From<String> for LoginError {
    fn from(problem: String) -> Self {
        Self {
            problem,
            ..Self::default()
        }
    }
}

impl LoginError {
    fn timed_out() -> Self {
        TIMED_OUT.to_owned().into()
    }

    /// Adds the failure of one more host.
    fn add(&mut self, host: &Host, other: Self) {
        let separator = if self.problem.is_empty() { "" } else { "; " };
        self.problem = format!("{}{separator}{host}: {}", self.problem, other.problem);
        self.is_wrong_password |= other.is_wrong_password;
        self.is_denied |= other.is_denied;
        self.is_read_only |= other.is_read_only;
    }
}

/// Remembers where the next search for a writable host starts, so that an unresponsive host delays
/// only one login.
#[derive(Default)]
pub(super) struct HostCursor {
    host: AtomicUsize,
    ip: AtomicUsize,
}

impl HostCursor {
    /// Moves past the address that was tried last, after the caller's deadline interrupted that
    /// attempt.
    pub fn advance(&self) {
        self.host.fetch_add(1, Ordering::Relaxed);
        self.ip.fetch_add(1, Ordering::Relaxed);
    }
}

impl Clone for HostCursor {
    fn clone(&self) -> Self {
        Self {
            host: self.host.load(Ordering::Relaxed).into(),
            ip: self.ip.load(Ordering::Relaxed).into(),
        }
    }
}

/// Returns the items, starting at the cursor and wrapping around. The cursor points at the item
/// that was returned last.
fn from_cursor<'a, T>(items: &'a [T], cursor: &'a AtomicUsize) -> impl Iterator<Item = &'a T> {
    let first = cursor.load(Ordering::Relaxed) % items.len().max(1);
    let ordered = items.iter().enumerate().cycle().skip(first);
    ordered.take(items.len()).map(|(index, item)| {
        cursor.store(index, Ordering::Relaxed);
        item
    })
}

/// Opens a session on the first host that accepts the login and is writable.
pub(super) async fn open(
    server: &DatabaseServer,
    cursor: &HostCursor,
) -> Result<Session, LoginError> {
    let address = Address::parse(server)?;
    let uses_tcp = |host: &Host| matches!(host, Host::Tcp { .. });
    let tls = if address.tls != TlsMode::Disable && address.hosts.iter().any(uses_tcp) {
        Some(tls::client_config(server, &address).await?)
    } else {
        None
    };
    let connector = Connector {
        server,
        address: &address,
        tls,
    };

    let mut failures = LoginError::default();
    for host in from_cursor(&address.hosts, &cursor.host) {
        let endpoints = match connector.resolve(host).await {
            Ok(endpoints) => endpoints,
            Err(error) => {
                failures.add(host, error);
                continue;
            }
        };
        for endpoint in from_cursor(&endpoints, &cursor.ip) {
            match connector.open(endpoint).await {
                Ok(session) => return Ok(session),
                Err(error) => failures.add(host, error),
            }
        }
    }

    // After an outage of all hosts, their configured order applies again.
    cursor.host.store(0, Ordering::Relaxed);
    Err(failures)
}

/// Verifies a new configuration. Returns `None` if it is valid, but only a read-only host accepts
/// the login now.
pub(super) async fn verify(server: &DatabaseServer) -> Result<Option<Session>, LoginError> {
    let target = Address::parse(server)?.target;
    if target == Target::Standby {
        let problem =
            "target_session_attrs asks for a standby, but users are created on the primary";
        return Err(problem.to_owned().into());
    }
    match open(server, &HostCursor::default()).await {
        Err(error) if error.is_read_only && target == Target::Any => Ok(None),
        opened => opened.map(Some),
    }
}

/// A resolved address to connect to.
enum Endpoint<'a> {
    /// An IP address, and the name that its certificate must have.
    Tcp(SocketAddr, &'a str),
    Unix(NodeAccess, &'a std::path::Path),
}

struct Connector<'a> {
    server: &'a DatabaseServer,
    address: &'a Address,
    tls: Option<ClientConfig>,
}

impl Connector<'_> {
    async fn resolve<'h>(&self, host: &'h Host) -> Result<Vec<Endpoint<'h>>, LoginError> {
        let (name, addresses) = match host {
            Host::Unix(path) => {
                let node = NodeResource::UnixSocket.require(self.server.node)?;
                return Ok(vec![Endpoint::Unix(node, path)]);
            }
            Host::Tcp {
                name,
                ip: Some(ip),
                port,
            } => (name, vec![SocketAddr::new(*ip, *port)]),
            Host::Tcp { name, port, .. } => {
                let lookup = lookup_host((name.as_str(), *port));
                let addresses = timeout(self.address.connect_timeout, lookup)
                    .await
                    .map_err(|_| LoginError::timed_out())?;
                (
                    name,
                    addresses.map_err(|error| error.to_string())?.collect(),
                )
            }
        };

        let endpoints: Vec<_> = addresses
            .into_iter()
            .filter(|address| is_allowed_address(address.ip()))
            .map(|address| Endpoint::Tcp(address, name))
            .collect();
        if endpoints.is_empty() {
            Err("link-local and cloud metadata addresses are blocked"
                .to_owned()
                .into())
        } else {
            Ok(endpoints)
        }
    }

    /// Logs in. During a rotation, the next password is tried if the current one is rejected.
    async fn open(&self, endpoint: &Endpoint<'_>) -> Result<Session, LoginError> {
        let opened = self.open_with(endpoint, &self.server.password).await;
        match (&self.server.next_password, opened) {
            (Some(next), Err(error)) if error.is_wrong_password => {
                self.open_with(endpoint, next).await
            }
            (_, opened) => opened,
        }
    }

    async fn open_with(
        &self,
        endpoint: &Endpoint<'_>,
        password: &Secret<String>,
    ) -> Result<Session, LoginError> {
        let connect_timeout = self.address.connect_timeout;
        let mut session = timeout(connect_timeout, self.log_in(endpoint, password))
            .await
            .map_err(|_| LoginError::timed_out())??;
        let deadline = Instant::now() + connect_timeout;
        let is_writable = session.is_writable(deadline).await;
        if !is_writable.map_err(SessionError::into_message)? {
            return Err(LoginError {
                problem: "the server is read-only".to_owned(),
                is_read_only: true,
                ..LoginError::default()
            });
        }
        Ok(session)
    }

    async fn log_in(
        &self,
        endpoint: &Endpoint<'_>,
        password: &Secret<String>,
    ) -> Result<Session, LoginError> {
        let io_failed = |error: std::io::Error| error.to_string();
        let (stream, tls): (Stream, _) = match endpoint {
            Endpoint::Tcp(address, name) => {
                let stream = TcpStream::connect(address).await.map_err(io_failed)?;
                stream.set_nodelay(true).map_err(io_failed)?;
                (Either::Left(stream), self.tls.clone().zip(Some(*name)))
            }
            // PostgreSQL does not offer TLS on Unix sockets.
            Endpoint::Unix(_, path) => {
                let stream = UnixStream::connect(path).await.map_err(io_failed)?;
                (Either::Right(stream), None)
            }
        };

        let login_error = |error: tokio_postgres::Error| LoginError {
            problem: describe_error(&error),
            is_wrong_password: error.code() == Some(&SqlState::INVALID_PASSWORD),
            // Class 28 is "invalid authorization specification".
            is_denied: error
                .code()
                .is_some_and(|code| code.code().starts_with("28")),
            is_read_only: false,
        };

        let mut config = self.address.with_password(password.expose());
        let Some((tls, name)) = tls else {
            config.ssl_mode(SslMode::Disable);
            let (client, connection) = config
                .connect_raw(stream, NoTls)
                .await
                .map_err(login_error)?;
            let task = tokio::spawn(async move { drop(connection.await) });
            return Ok(Session::new(client, task));
        };

        config.ssl_mode(SslMode::Require);
        let mut tls = MakeRustlsConnect::new(tls);
        let Ok(tls) = MakeTlsConnect::<Stream>::make_tls_connect(&mut tls, name);
        let (client, connection) = config.connect_raw(stream, tls).await.map_err(login_error)?;
        let task = tokio::spawn(async move { drop(connection.await) });
        Ok(Session::new(client, task))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_resumes_at_the_host_that_was_tried_last() {
        let (hosts, cursor) = (['a', 'b', 'c'], AtomicUsize::new(0));
        assert_eq!(from_cursor(&hosts, &cursor).nth(1), Some(&'b'));
        assert_eq!(from_cursor(&hosts, &cursor).collect::<String>(), "bca");
        assert_eq!(from_cursor::<char>(&[], &cursor).count(), 0);
    }
}
