//! A connection to one LDAP server, with binds and searches that have time and size limits.

use std::{fmt::Display, net::SocketAddr, sync::Arc, time::Duration};

use futures_util::future::select_ok;
use ldap3::{
    DerefAliases, Ldap, LdapConnAsync, LdapConnSettings, LdapError, LdapResult, Scope,
    SearchOptions, StdStream,
    adapters::{Adapter, EntriesOnly, PagedResults},
};
use rustls::{
    ClientConfig,
    sign::SingleCertAndKey,
    version::{TLS12, TLS13},
};
use tenure_backends::ldap::{LdapEntry, LdapSearch, LdapServer, url::LdapUrl};
use tenure_tls::{ServerVerifier, client_config_builder_with_versions};
use tokio::{
    net::{TcpStream, lookup_host},
    time::{sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;

use super::entry;
use crate::effects::{client_certificate, https::is_allowed_address};

/// The result code for a base DN that does not exist, or that the client may not see.
pub(super) const NO_SUCH_OBJECT: u32 = 32;
/// The result codes of a server that cannot serve now: timeLimitExceeded, busy and unavailable.
const SERVER_UNAVAILABLE: [u32; 3] = [3, 51, 52];
/// Selects no attributes (RFC 4511, section 4.5.1.8).
pub(super) const NO_ATTRIBUTES: &[&str] = &["1.1"];
/// The delay between the connection attempts to a host's addresses (RFC 8305).
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(250);
/// The time limit for saying goodbye to the server.
const UNBIND_TIMEOUT: Duration = Duration::from_millis(250);

/// Why a call has no result.
pub(super) struct Failure {
    /// The cause, for the log. It contains no password.
    pub problem: String,
    /// Whether another replica or a later attempt may succeed.
    pub is_outage: bool,
}

impl Failure {
    pub fn outage(problem: impl Display) -> Self {
        Self {
            problem: problem.to_string(),
            is_outage: true,
        }
    }

    pub fn permanent(problem: impl Display) -> Self {
        Self {
            is_outage: false,
            ..Self::outage(problem)
        }
    }

    /// Fails unless the operation succeeded.
    pub fn check(operation: &str, result: &LdapResult) -> Result<(), Self> {
        let hint = match result.rc {
            0 => return Ok(()),
            4 => "; set max_page_size",
            8 | 13 => "; use ldaps:// or starttls",
            _ => "",
        };
        Err(Self {
            problem: format!("{operation} failed: {result}{hint}"),
            is_outage: SERVER_UNAVAILABLE.contains(&result.rc),
        })
    }
}

impl From<LdapError> for Failure {
    fn from(error: LdapError) -> Self {
        match error {
            LdapError::FilterParsing => Self::permanent("userfilter or groupfilter is invalid"),
            error => Self::outage(error),
        }
    }
}

/// An open connection. Dropping it closes the socket.
pub(super) struct Connection<'a> {
    server: &'a LdapServer,
    ldap: Ldap,
    _task: AbortOnDropHandle<Result<(), LdapError>>,
}

impl<'a> Connection<'a> {
    /// Connects, and completes the TLS handshake if TLS is configured.
    pub async fn open(server: &'a LdapServer, url: &LdapUrl) -> Result<Self, Failure> {
        let mut settings = LdapConnSettings::new().set_starttls(server.start_tls);
        if url.is_tls || server.start_tls {
            let config = tls_config(server).map_err(Failure::permanent)?;
            settings = settings.set_config(Arc::new(config));
        }
        let socket = connect(url).await.map_err(Failure::outage)?;
        let settings = settings.set_std_stream(StdStream::Tcp(socket));
        let (connection, ldap) = LdapConnAsync::with_settings(settings, &url.to_string()).await?;
        Ok(Self {
            server,
            ldap,
            _task: AbortOnDropHandle::new(tokio::spawn(connection.drive())),
        })
    }

    pub async fn bind(&mut self, name: &str, password: &str) -> Result<LdapResult, Failure> {
        let bind = self.ldap.simple_bind(name, password);
        let result = timeout(self.server.request_timeout, bind).await;
        Ok(result.map_err(|_| Failure::outage("a bind timed out"))??)
    }

    /// Binds as the service account, if there is one.
    pub async fn bind_as_service(&mut self) -> Result<(), Failure> {
        let server = self.server;
        match &server.service_account {
            Some((name, password)) => {
                Failure::check("the bind as binddn", &self.bind(name, password).await?)
            }
            None => Ok(()),
        }
    }

    /// Returns the entries that a search finds, and its result. Referrals are not followed. It stops
    /// at the first entry beyond `entries_max`, and the result is then not a success.
    pub async fn search(
        &self,
        search: &LdapSearch,
        attributes: &[&str],
        page_size: i32,
        entries_max: usize,
    ) -> Result<(Vec<LdapEntry>, LdapResult), Failure> {
        let attributes: Vec<String> = attributes.iter().map(|name| (*name).to_owned()).collect();
        let mut adapters: Vec<Box<dyn Adapter<'static, String, Vec<String>>>> =
            vec![Box::new(EntriesOnly::new())];
        if page_size > 0 {
            adapters.push(Box::new(PagedResults::new(page_size)));
        }
        let scope = match search.is_subtree {
            true => Scope::Subtree,
            false => Scope::Base,
        };
        let mut ldap = self.ldap.clone();
        ldap.with_search_options(SearchOptions::new().deref(
            match self.server.dereference_aliases {
                1 => DerefAliases::Searching,
                2 => DerefAliases::Finding,
                3 => DerefAliases::Always,
                _ => DerefAliases::Never,
            },
        ));
        let read = async {
            let (base, filter) = (&search.base, &search.filter);
            let stream = ldap.streaming_search_with(adapters, base, scope, filter, attributes);
            let (mut stream, mut entries) = (stream.await?, Vec::new());
            while entries.len() <= entries_max
                && let Some(found) = stream.next().await?
            {
                let malformed = || Failure::permanent("the directory returned a malformed entry");
                entries.push(entry::parse(found.0).ok_or_else(malformed)?);
            }
            Ok((entries, stream.finish().await))
        };
        let result = timeout(self.server.request_timeout, read).await;
        result.map_err(|_| Failure::outage("a search timed out"))?
    }

    pub async fn close(mut self) {
        // The result of the call is already known.
        let _ = timeout(UNBIND_TIMEOUT, self.ldap.unbind()).await;
    }
}

/// Connects to whichever of the host's allowed addresses responds first.
async fn connect(url: &LdapUrl) -> std::io::Result<std::net::TcpStream> {
    let mut addresses: Vec<SocketAddr> = lookup_host((&*url.host, url.port)).await?.collect();
    addresses.retain(|address| is_allowed_address(address.ip()));
    if addresses.is_empty() {
        let problem = "link-local, unspecified and cloud metadata addresses are blocked";
        return Err(std::io::Error::other(problem));
    }
    let attempts = (0u32..).zip(addresses).map(|(index, address)| {
        Box::pin(async move {
            sleep(NEXT_ADDRESS_DELAY * index).await;
            TcpStream::connect(address).await
        })
    });
    let (socket, _) = select_ok(attempts.collect::<Vec<_>>()).await?;
    socket.set_nodelay(true)?;
    socket.into_std()
}

fn tls_config(server: &LdapServer) -> Result<ClientConfig, String> {
    let versions = [(server.allows_tls12, &TLS12), (server.allows_tls13, &TLS13)];
    let versions = versions.map(|(is_allowed, version)| is_allowed.then_some(version));
    let versions: Vec<_> = versions.into_iter().flatten().collect();
    let verifier = ServerVerifier::new(server.ca_certificates.as_bytes())?;
    let builder = client_config_builder_with_versions(verifier, &versions)?;
    if server.client_identity.is_empty() {
        return Ok(builder.with_no_client_auth());
    }
    let identity = client_certificate::parse(&server.client_identity);
    let identity = identity.map_err(|problem| format!("client_tls_cert: {problem}"))?;
    Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))))
}
