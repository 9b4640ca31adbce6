//! Sinks: destinations for the auto-auth token.

pub mod config;
mod encrypted;
mod file;
mod server;

use tenure_client::proto::WrapInfo;
use tenure_client::{Client, Secret};

pub(crate) use self::server::SinkServer;

/// A token that auto-auth publishes to the sinks.
#[derive(Debug)]
pub(crate) struct SinkToken {
    /// The token, or its wrap info as JSON.
    pub text: Secret,
    /// A client with the token, and its accessor. `None` if the token is already wrapped.
    pub authenticated: Option<(Client, String)>,
}

/// Returns wrap info as JSON, in Vault Agent's format. `wrapped_accessor` is the wrapped token's
/// accessor.
pub(crate) fn wrap_info_json(info: &WrapInfo, wrapped_accessor: &str) -> Secret {
    let text = serde_json::json!({
        "token": info.token,
        "accessor": info.accessor,
        "ttl": info.ttl.as_ref().map_or(0, |ttl| ttl.seconds),
        "creation_time": info.creation_time.as_ref().map(ToString::to_string),
        "creation_path": info.creation_path,
        "wrapped_accessor": wrapped_accessor,
    });
    Secret::new(text.to_string())
}
