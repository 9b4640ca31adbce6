//! Opens a session on a writable MySQL server. A read-only server is rejected even if the admin
//! (the user that Tenure logs in as) could write to it: a user that is dropped on a replica still
//! exists on the primary.

use std::{
    net::IpAddr,
    sync::{
        OnceLock,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use mysql_async::{ClientIdentity, Conn, DriverError, Error, OptsBuilder, SslOpts};
use rustls::{RootCertStore, pki_types::CertificateDer};
use tenure_backends::mysql_url::Address;
use tenure_backends::{NodeAccess, NodeResource, database::DatabaseServer};
use tokio::{
    net::lookup_host,
    task::JoinSet,
    time::{Instant, timeout_at},
};
use zeroize::Zeroizing;

use super::{
    dsn::{Dsn, TlsMode},
    session::{Session, SessionError, code},
};
use crate::effects::{client_certificate, https::is_allowed_address, session_pool::TIMED_OUT};

const TCP_KEEPALIVE: Duration = Duration::from_secs(30);

/// State shared by the logins of one session pool.
#[derive(Default)]
pub(super) struct LoginCache {
    /// The index of the IP address to try first, so that an unresponsive one delays only one login.
    ip: AtomicUsize,
    tls: OnceLock<SslOpts>,
}

/// Logs in as the connection's admin. During a rotation, the next password is tried if the current
/// one is rejected.
pub(super) async fn open(
    server: &DatabaseServer,
    cache: &LoginCache,
    deadline: Instant,
) -> Result<Session, SessionError> {
    let dsn = Dsn::parse(&server.url)?;
    let mut options = OptsBuilder::default()
        .user(Some(dsn.user.replace("{{username}}", &server.username)))
        .db_name(dsn.database.clone())
        .prefer_socket(false)
        .tcp_keepalive(Some(TCP_KEEPALIVE))
        .enable_cleartext_plugin(dsn.allows_cleartext_passwords);

    let (host, port) = match &dsn.address {
        Address::Tcp { host, port } => (host.as_str(), *port),
        Address::DefaultHost(port) => {
            let node = NodeResource::DefaultHost.require(server.node)?;
            (default_host(node), *port)
        }
        Address::Unix(path) => {
            let node = NodeResource::UnixSocket.require(server.node)?;
            return open_at(with_socket(node, options, path), server, &dsn, deadline).await;
        }
    };
    options = options.tcp_port(port);

    // As in Vault, certificates in the connection's fields override the `tls` parameter.
    let has_certificates =
        !server.ca_certificates.is_empty() || !server.certificate.expose().is_empty();
    if dsn.tls == TlsMode::SkipVerify && !has_certificates {
        let problem = "tls=skip-verify is not supported; set tls_ca and, if the certificate has \
             another name, tls_server_name, or turn TLS off with tls=false";
        return Err(problem.to_owned().into());
    }

    if dsn.tls == TlsMode::Verify || has_certificates {
        let tls = match cache.tls.get() {
            Some(tls) => tls,
            None => {
                let tls = tls_options(server, host)?;
                cache.tls.get_or_init(|| tls)
            }
        };
        options = options.ssl_opts(tls.clone());
    }

    let addresses = resolve(host, deadline.min(Instant::now() + dsn.timeout)).await?;
    let mut failure: SessionError = "link-local and cloud metadata addresses are blocked"
        .to_owned()
        .into();
    let ordered = addresses.iter().enumerate().cycle();
    let first = cache.ip.load(Relaxed) % addresses.len().max(1);
    for (index, ip) in ordered.skip(first).take(addresses.len()) {
        let options = options.clone().ip_or_hostname(ip.to_string());
        match open_at(options, server, &dsn, deadline).await {
            Ok(session) => {
                cache.ip.store(index, Relaxed);
                return Ok(session);
            }
            // Keep an error that a server returned. It is more useful than a later failure to reach
            // another address.
            Err(_) if failure.code().is_some() => {}
            Err(error) => failure = error,
        }

        if Instant::now() >= deadline {
            cache.ip.store(index + 1, Relaxed);
            break;
        }
    }

    Err(failure)
}

fn default_host(_: NodeAccess) -> &'static str {
    "127.0.0.1"
}

fn with_socket(_: NodeAccess, options: OptsBuilder, path: &str) -> OptsBuilder {
    options.socket(Some(path))
}

/// Logs in as another user on the server of an existing session.
pub(super) async fn open_as(
    session: &Session,
    (user, password): (&str, &str),
    deadline: Instant,
) -> Result<Session, SessionError> {
    let options = OptsBuilder::from_opts(session.options.clone());
    let options = options.user(Some(user)).pass(Some(password));
    log_in(options.db_name(None::<String>), deadline).await
}

/// Returns the host's IP addresses, except those that are blocked.
async fn resolve(host: &str, deadline: Instant) -> Result<Vec<IpAddr>, String> {
    let addresses = timeout_at(deadline, lookup_host((host, 0)))
        .await
        .map_err(|_| TIMED_OUT)?
        .map_err(|error| error.to_string())?
        .map(|address| address.ip());
    Ok(addresses.filter(|ip| is_allowed_address(*ip)).collect())
}

fn tls_options(server: &DatabaseServer, host: &str) -> Result<SslOpts, String> {
    // mysql_async fails on a certificate that it cannot parse.
    let is_valid =
        |root: &CertificateDer<'static>| RootCertStore::empty().add(root.clone()).is_ok();
    let roots = if server.ca_certificates.is_empty() {
        let mut roots = rustls_native_certs::load_native_certs().certs;
        roots.retain(is_valid);
        roots
    } else {
        Some(tenure_pem::intact_certificates(
            server.ca_certificates.as_bytes(),
        ))
        .filter(|roots| !roots.is_empty() && roots.iter().all(is_valid))
        .ok_or("tls_ca: expected certificates in PEM")?
    };

    let name = match server.tls_server_name.as_str() {
        "" => host,
        name => name,
    };
    Ok(SslOpts::default()
        .with_disable_built_in_roots(true)
        .with_root_certs(roots.iter().map(|root| root.to_vec().into()).collect())
        .with_client_identity(client_identity(server)?)
        .with_danger_tls_hostname_override(Some(name.to_owned())))
}

/// Returns the client certificate, if any. It is checked here, because `mysql_async` would report
/// its faults like those of the server's certificate.
fn client_identity(server: &DatabaseServer) -> Result<Option<ClientIdentity>, String> {
    let pem = server.certificate.expose().as_bytes();
    if pem.is_empty() {
        return Ok(None);
    }
    let identity = client_certificate::parse(pem)
        .map_err(|problem| format!("tls_certificate_key: {problem}"))?;
    if client_certificate::is_old_version(&identity) {
        let problem = "tls_certificate_key: MySQL connections need an X.509 version 3 certificate; \
             issue it again with an extension, such as extendedKeyUsage=clientAuth";
        return Err(problem.to_owned());
    }

    let pem = tenure_pem::identity(&identity.cert, pem)
        .map_err(|error| format!("tls_certificate_key: {error}"))?;
    let pem = pem.as_bytes().to_vec();
    Ok(Some(ClientIdentity::new(pem.clone().into(), pem.into())))
}

/// Opens a session at one address.
async fn open_at(
    options: OptsBuilder,
    server: &DatabaseServer,
    dsn: &Dsn<'_>,
    deadline: Instant,
) -> Result<Session, SessionError> {
    let deadline = deadline.min(Instant::now() + dsn.timeout);
    let with_password = |password: &str| {
        let password = Zeroizing::new(dsn.password.replace("{{password}}", password));
        options.clone().pass(Some(password.as_str()))
    };
    let opened = log_in(with_password(server.password.expose()), deadline).await;
    let mut session = match (opened, &server.next_password) {
        (Err(error), Some(next)) if error.is_one_of(&code::WRONG_PASSWORD) => {
            log_in(with_password(next.expose()), deadline).await?
        }
        (opened, _) => opened?,
    };
    session.configure(&dsn.variables, deadline).await?;
    session.check_writable(deadline).await?;
    Ok(session)
}

async fn log_in(options: OptsBuilder, deadline: Instant) -> Result<Session, SessionError> {
    // mysql_async panics on some malformed responses, such as an invalid public key, so the login
    // runs in its own task.
    let mut task = JoinSet::new();
    task.spawn(Conn::new(options));
    let joined = timeout_at(deadline, task.join_next()).await;

    let problem = match joined.map_err(|_| TIMED_OUT.to_owned())? {
        Some(Ok(Ok(connection))) => return Ok(Session::new(connection)),
        Some(Ok(Err(Error::Driver(DriverError::NoClientSslFlagFromServer)))) => {
            "the server does not support TLS; enable TLS in the server, or set tls=false in \
             connection_url and leave tls_ca and tls_certificate_key empty"
        }
        Some(Ok(Err(Error::Driver(DriverError::CleartextPluginDisabled)))) => {
            "the server asks for a cleartext password; set allowCleartextPasswords=true in \
             connection_url"
        }
        Some(Ok(Err(error))) => return Err(with_certificate_hint(error.into())),
        Some(Err(_)) | None => "the server sent an invalid response during the login",
    };
    Err(problem.to_owned().into())
}

fn with_certificate_hint(error: SessionError) -> SessionError {
    match error {
        SessionError::ConnectionLost(problem) if problem.contains("UnsupportedCertVersion") => {
            SessionError::ConnectionLost(format!(
                "{problem}; the server needs an X.509 version 3 certificate, with a subjectAltName"
            ))
        }
        SessionError::ConnectionLost(problem) if problem.contains("invalid peer certificate") => {
            SessionError::ConnectionLost(format!(
                "{problem}; the server's certificate must be issued by a CA in tls_ca for the host \
                 or tls_server_name, unless connection_url has tls=false"
            ))
        }
        error => error,
    }
}
