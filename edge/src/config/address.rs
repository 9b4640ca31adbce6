//! Listener addresses: a TCP address, or a Unix socket with its ownership and mode.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

use super::error::ConfigError;
use super::mode::MODE_BITS;
use super::section::Section;
use super::values::{Value, as_string};

/// The default mode of a socket without a `socket_group`.
const OWNER_MODE: u32 = 0o600;
const GROUP_MODE: u32 = 0o660;

/// The address of a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListenAddress {
    /// `listener "tcp"`.
    Tcp(SocketAddr),
    /// `listener "unix"`.
    Unix(UnixAddress),
}

/// A Unix socket. Any user with write permission on it can connect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnixAddress {
    /// `address`: the socket's path.
    pub path: PathBuf,
    /// `socket_mode`.
    pub mode: u32,
    /// `socket_user` as a user ID. Defaults to the user that runs the process.
    pub user: Option<u32>,
    /// `socket_group` as a group ID.
    pub group: Option<u32>,
}

impl ListenAddress {
    /// Returns the IP address and port of a TCP listener.
    pub fn tcp(&self) -> Option<SocketAddr> {
        match self {
            Self::Tcp(address) => Some(*address),
            Self::Unix(_) => None,
        }
    }

    /// Returns `key` prefixed with the listener's stanza name, for messages.
    pub fn key(&self, key: &str) -> String {
        match self {
            Self::Tcp(_) => format!("listener \"tcp\": {key}"),
            Self::Unix(_) => format!("listener \"unix\": {key}"),
        }
    }
}

impl fmt::Display for ListenAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix(address) => address.path.display().fmt(f),
        }
    }
}

pub(super) fn read_unix(section: &mut Section) -> Result<UnixAddress, ConfigError> {
    let path = section.parse("address", |v| as_string(v).map(PathBuf::from))?;
    let mode = section.mode("socket_mode", MODE_BITS)?;
    let user = section.parse("socket_user", as_user)?;
    let group = section.parse("socket_group", as_group)?;
    let path =
        path.ok_or_else(|| section.error("address", "is required; set it to the socket's path"))?;
    // Setting a group implies that the group should have access.
    let default_mode = if group.is_some() {
        GROUP_MODE
    } else {
        OWNER_MODE
    };
    Ok(UnixAddress {
        path: path.value,
        mode: mode.unwrap_or(default_mode),
        user: user.map(|setting| setting.value),
        group: group.map(|setting| setting.value),
    })
}

/// Parses a user name or numeric ID.
pub fn as_user(value: &Value) -> Result<u32, String> {
    user_id(&as_string(value)?)
}

/// Resolves a user name or numeric ID.
pub fn user_id(name: &str) -> Result<u32, String> {
    resolve_id(name, "/etc/passwd")
}

/// Parses a group name or numeric ID.
pub fn as_group(value: &Value) -> Result<u32, String> {
    group_id(&as_string(value)?)
}

/// Resolves a group name or numeric ID.
pub fn group_id(name: &str) -> Result<u32, String> {
    resolve_id(name, "/etc/group")
}

/// Parses a numeric ID, or looks up a name in a passwd-style `file`.
fn resolve_id(name: &str, file: &str) -> Result<u32, String> {
    if let Ok(id) = name.parse() {
        return Ok(id);
    }
    let contents =
        std::fs::read_to_string(file).map_err(|error| format!("failed to read {file}: {error}"))?;
    let id = contents.lines().find_map(|line| {
        let mut fields = line.split(':');
        let is_match = fields.next() == Some(name);
        is_match.then(|| fields.nth(1)?.parse().ok()).flatten()
    });
    id.ok_or_else(|| format!("{name:?} was not found in {file}; use its numeric ID"))
}
