//! A connection to one LDAP server, with binds and searches that have time and size limits.

use std::{fmt::Display, time::Duration};

use futures_util::future::join;
use ldap3::{
    DerefAliases, Ldap, LdapConnAsync, LdapConnSettings, LdapError, LdapResult, Scope,
    SearchOptions, StdStream,
    adapters::{Adapter, EntriesOnly, PagedResults},
};
use tenure_backends::ldap::{LdapEntry, LdapSearch, LdapServer, url::LdapUrl};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::{entry, transport};
use crate::limits::LDAP_LOGGED_CHARS_MAX;

/// The result code for a base DN that does not exist, or that the client may not see.
pub(super) const NO_SUCH_OBJECT: u32 = 32;
/// The result codes of a server that cannot serve now: timeLimitExceeded, busy and unavailable.
const SERVER_UNAVAILABLE: [u32; 3] = [3, 51, 52];
/// Selects no attributes (RFC 4511, section 4.5.1.8).
pub(super) const NO_ATTRIBUTES: &[&str] = &["1.1"];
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
        let text = result.to_string();
        Err(Self {
            problem: format!("{operation} failed: {text:.LDAP_LOGGED_CHARS_MAX$}{hint}"),
            is_outage: SERVER_UNAVAILABLE.contains(&result.rc),
        })
    }
}

impl From<LdapError> for Failure {
    fn from(error: LdapError) -> Self {
        match error {
            LdapError::FilterParsing => Self::permanent("userfilter or groupfilter is invalid"),
            LdapError::OpSend { .. } | LdapError::ResultRecv { .. } | LdapError::EndOfStream => {
                Self::outage("the connection was closed")
            }
            error => Self::outage(error),
        }
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::outage(error)
    }
}

/// An open connection. Dropping it closes the socket.
pub(super) struct Connection<'a> {
    server: &'a LdapServer,
    ldap: Ldap,
    relay: AbortOnDropHandle<()>,
    _task: AbortOnDropHandle<Result<(), LdapError>>,
}

impl<'a> Connection<'a> {
    /// Connects, and completes the TLS handshake if TLS is configured.
    pub async fn open(server: &'a LdapServer, url: &LdapUrl) -> Result<Self, Failure> {
        let (socket, relay) = transport::open(server, url).await?;
        let settings = LdapConnSettings::new().set_std_stream(StdStream::Unix(socket));
        // The URL only selects the kind of socket.
        let (connection, ldap) = LdapConnAsync::with_settings(settings, "ldapi://relay").await?;
        Ok(Self {
            server,
            ldap,
            relay,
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
        let scope = if search.is_subtree {
            Scope::Subtree
        } else {
            Scope::Base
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
            let base = &search.base;
            let filter = &search.filter;
            let stream = ldap.streaming_search_with(adapters, base, scope, filter, attributes);
            let mut stream = stream.await?;

            let mut entries = Vec::new();
            while entries.len() <= entries_max
                && let Some(found) = stream.next().await?
            {
                let malformed = || Failure::permanent("the directory returned a malformed entry");
                entries.push(entry::parse(found.0).ok_or_else(malformed)?);
            }
            Ok((entries, stream.finish().await))
        };

        timeout(self.server.request_timeout, read)
            .await
            .map_err(|_| Failure::outage("a search timed out"))?
    }

    pub async fn close(mut self) {
        // The result of the call is already known.
        let _ = timeout(UNBIND_TIMEOUT, join(self.ldap.unbind(), &mut self.relay)).await;
    }
}
