//! Errors from starting or running the server.

use tenure_edge::{config::ConfigError, listen::ListenError};
use tenure_raft::node::{OutdatedMember, StartError};

/// The reason the server failed to start, or stopped.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// `default_lease_ttl` or `max_lease_ttl` is invalid.
    #[error("default_lease_ttl, max_lease_ttl: {0}")]
    Ttl(String),
    /// The `seal` stanza does not match the cluster's seal.
    #[error("seal: {0}")]
    Seal(String),
    /// A file of the `telemetry` stanza is unreadable or invalid.
    #[error("telemetry: {0}")]
    Telemetry(String),
    /// The store failed to start.
    #[error(transparent)]
    Store(#[from] StartError),
    /// A member runs a release that is too old for a rolling upgrade.
    #[error(transparent)]
    Outdated(#[from] OutdatedMember),
    /// A listener failed to start.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// An operating system call failed.
    #[error("failed to {what}: {source}")]
    Io {
        /// The failed action, as a verb phrase.
        what: &'static str,
        /// The underlying error.
        source: std::io::Error,
    },
    /// A defect in this build, such as an invalid embedded descriptor set.
    #[error("{0}")]
    Build(String),
    /// Dev mode could not be set up.
    #[error("dev mode: {0}")]
    Dev(String),
    /// A snapshot could not be opened, or its token expired.
    #[error("{0}")]
    Snapshot(String),
    /// The store stopped unexpectedly.
    #[error("the replicated store has stopped; see the log")]
    Stopped,
}
