//! The address of a server, or of another agent.

use std::fmt;

use tenure_edge::config::ApiUrl;
use tenure_url::unix_socket_path;

/// An address that the agent connects to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerAddress {
    /// `https://host:port` or `http://host:port`.
    Tcp(ApiUrl),
    /// The path of a Unix socket.
    Unix(String),
}

impl ServerAddress {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        match unix_socket_path(text)? {
            Some(path) => Ok(Self::Unix(path.to_owned())),
            None => ApiUrl::parse(text).map(Self::Tcp),
        }
    }

    pub(super) fn is_tls(&self) -> bool {
        matches!(self, Self::Tcp(url) if url.is_tls())
    }

    /// Returns whether this is the address of one of these listeners, whatever the scheme.
    pub(super) fn is_among(&self, listeners: &[String]) -> bool {
        let suffix = match self {
            Self::Tcp(url) => format!("://{}", url.host_port()),
            Self::Unix(path) => format!("://{path}"),
        };

        listeners.iter().any(|listener| listener.ends_with(&suffix))
    }
}

impl fmt::Display for ServerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(url) => url.fmt(f),
            Self::Unix(path) => write!(f, "unix://{path}"),
        }
    }
}
