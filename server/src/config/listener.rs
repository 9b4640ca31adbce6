//! Parses `listener` stanzas: the settings shared through the `edge` crate, and the server-only
//! ones.

use std::net::SocketAddr;
use std::time::Duration;

use tenure_edge::config::{
    ConfigError, ListenerConfig, ListenerDraft, Section, as_address, as_bool, listen_address,
};

use super::keys;

/// A `listener` stanza.
#[derive(Clone, Debug)]
pub struct Listener {
    /// The listener settings that the server and the agent share.
    pub edge: ListenerConfig,
    /// `cluster_address`: the bind address of the peer port. Only the first listener's value is
    /// used.
    pub cluster_address: Option<SocketAddr>,
    /// `disable_unauthed_rekey_endpoints`, `disable_unauthed_generate_root_endpoints`.
    pub unauthenticated_access: UnauthenticatedAccess,
}

/// The endpoints that a listener serves without a token. All are off by default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UnauthenticatedAccess {
    /// `disable_unauthed_rekey_endpoints = false`: allows the rekey endpoints.
    pub rekey: bool,
    /// `disable_unauthed_generate_root_endpoints = false`: allows the generate-root endpoints.
    pub generate_root: bool,
}

/// A parsed listener whose maximum request duration may still default to the top-level setting.
#[derive(Debug)]
pub(super) struct Draft {
    edge: ListenerDraft,
    cluster_address: Option<SocketAddr>,
    unauthenticated_access: UnauthenticatedAccess,
}

impl Draft {
    pub fn build(self, default_request_duration: Option<Duration>) -> Listener {
        Listener {
            edge: self.edge.build(default_request_duration),
            cluster_address: self.cluster_address,
            unauthenticated_access: self.unauthenticated_access,
        }
    }
}

pub(super) fn read(
    kind: &str,
    section: Section,
    warnings: &mut Vec<String>,
) -> Result<Draft, ConfigError> {
    let (mut section, edge) = match kind {
        "tcp" => {
            let mut section = section.with_table(&keys::LISTENER);
            let edge = ListenerDraft::read_tcp(&mut section)?;
            (section, edge)
        }
        "unix" => {
            let mut section = section.with_table(&keys::SOCKET);
            let edge = ListenerDraft::read_unix(&mut section)?;
            (section, edge)
        }
        _ => {
            let problem = "only listener \"tcp\" and \"unix\" are supported";
            return Err(section.error("type", problem));
        }
    };

    let cluster_address = section.parse("cluster_address", |v| listen_address(&as_address(v)?))?;
    let unauthenticated_access = read_unauthenticated_access(&mut section, warnings)?;
    section.finish(warnings)?;

    Ok(Draft {
        edge,
        cluster_address: cluster_address.map(|setting| setting.value),
        unauthenticated_access,
    })
}

/// Reads the settings for unauthenticated endpoints. The key names match OpenBao's, as does the
/// default of requiring a token.
fn read_unauthenticated_access(
    section: &mut Section,
    warnings: &mut Vec<String>,
) -> Result<UnauthenticatedAccess, ConfigError> {
    let mut is_allowed = |key: &str| -> Result<bool, ConfigError> {
        let Some(setting) = section.parse(key, as_bool)? else {
            return Ok(false);
        };
        if !setting.value {
            warnings.push(format!(
                "{}: {key} is false, so anyone who can reach this listener can start such \
                 an operation without a token",
                setting.origin
            ));
        }
        Ok(!setting.value)
    };
    Ok(UnauthenticatedAccess {
        rekey: is_allowed("disable_unauthed_rekey_endpoints")?,
        generate_root: is_allowed("disable_unauthed_generate_root_endpoints")?,
    })
}
