//! Where a listener listens: an IP address with a port, or a socket in the file system, with who may connect
//! to it.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

use super::error::ConfigError;
use super::mode::MODE_BITS;
use super::section::Section;
use super::values::{Value, as_string};

/// Mode of a socket that is its owner's alone, and of one for a group.
const OWNER_MODE: u32 = 0o600;
const GROUP_MODE: u32 = 0o660;

/// Where a listener listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListenAddress {
    /// `listener "tcp"`.
    Tcp(SocketAddr),
    /// `listener "unix"`.
    Unix(UnixAddress),
}

/// A socket in the file system. Whoever may write to it may connect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnixAddress {
    /// `address`: its path.
    pub path: PathBuf,
    /// `socket_mode`.
    pub mode: u32,
    /// `socket_user`, by its number; otherwise who runs the server.
    pub user: Option<u32>,
    /// `socket_group`, by its number.
    pub group: Option<u32>,
}

impl ListenAddress {
    /// IP address and port, if it has them.
    pub fn tcp(&self) -> Option<SocketAddr> {
        match self {
            Self::Tcp(address) => Some(*address),
            Self::Unix(_) => None,
        }
    }

    /// A key of its stanza, as messages name it.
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
    let path = path.ok_or_else(|| section.error("address", "is needed: the path of the socket"))?;
    // Who names a group wants it to be let in.
    let usual = if group.is_some() {
        GROUP_MODE
    } else {
        OWNER_MODE
    };
    Ok(UnixAddress {
        path: path.value,
        mode: mode.unwrap_or(usual),
        user: user.map(|set| set.value),
        group: group.map(|set| set.value),
    })
}

/// A user of this machine, by name or number.
pub fn as_user(value: &Value) -> Result<u32, String> {
    id_of(value, "/etc/passwd")
}

/// A group of this machine, by name or number.
pub fn as_group(value: &Value) -> Result<u32, String> {
    id_of(value, "/etc/group")
}

/// A number, or a name that this machine's own file has a number for.
fn id_of(value: &Value, file: &str) -> Result<u32, String> {
    let name = as_string(value)?;
    if let Ok(id) = name.parse() {
        return Ok(id);
    }
    let known = std::fs::read_to_string(file).map_err(|error| format!("{file}: {error}"))?;
    let id = known.lines().find_map(|line| {
        let mut fields = line.split(':');
        let is_it = fields.next() == Some(name.as_str());
        is_it.then(|| fields.nth(1)?.parse().ok()).flatten()
    });
    id.ok_or_else(|| format!("{name:?} is not in {file}: write its number"))
}
