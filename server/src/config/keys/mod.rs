//! Declares every server configuration key, in one table per stanza.
//! `docs/reference/server-configuration.md` is generated from these tables.

mod audit;
mod audit_collectors;
mod cloud_seal;
mod listener;
mod registration;
mod seal;
mod seal_variables;
mod self_init;
mod snapshots;
mod storage;
mod telemetry;
mod top;

use tenure_edge::config::keys::KeyTable;

pub use audit::{AUDIT, AUDIT_OPTIONS};
pub use audit_collectors::{AUDIT_HTTP_OPTIONS, AUDIT_SOCKET_OPTIONS, AUDIT_SYSLOG_OPTIONS};
pub use cloud_seal::{SEAL_AZUREKEYVAULT, SEAL_GCPCKMS};
pub use listener::{LISTENER, SOCKET};
pub use registration::SERVICE_REGISTRATION;
pub use seal::{SEAL_AWSKMS, SEAL_SHAMIR, SEAL_STATIC, SEAL_TRANSIT};
pub use seal_variables::{SEAL_VARIABLES, SealVariable};
pub use self_init::{CLAIM_FILE, CLAIM_KUBERNETES, INITIALIZE, INITIALIZE_REQUEST, SELF_INIT};
pub use snapshots::SNAPSHOT_AUTO;
pub use storage::{FILE, INMEM, PERFORMANCE, RAFT, RETRY_JOIN};
pub use telemetry::TELEMETRY;
pub use top::{TOP, VARIABLES};

/// All tables, in the order of the documentation.
pub const TABLES: &[&KeyTable] = &[
    &TOP,
    &LISTENER,
    &SOCKET,
    &RAFT,
    &PERFORMANCE,
    &RETRY_JOIN,
    &FILE,
    &INMEM,
    &SEAL_STATIC,
    &SEAL_TRANSIT,
    &SEAL_AWSKMS,
    &SEAL_GCPCKMS,
    &SEAL_AZUREKEYVAULT,
    &SEAL_SHAMIR,
    &TELEMETRY,
    &AUDIT,
    &AUDIT_OPTIONS,
    &AUDIT_SOCKET_OPTIONS,
    &AUDIT_SYSLOG_OPTIONS,
    &AUDIT_HTTP_OPTIONS,
    &SNAPSHOT_AUTO,
    &SERVICE_REGISTRATION,
    &SELF_INIT,
    &CLAIM_KUBERNETES,
    &CLAIM_FILE,
    &INITIALIZE,
    &INITIALIZE_REQUEST,
];

/// An environment variable that overrides the files. Each can have the prefix `TENURE_`, `BAO_` or
/// `VAULT_`; the first that is set and not empty is used.
#[derive(Debug)]
pub struct Variable {
    /// The name without its prefix.
    pub name: &'static str,
    /// The key that it overrides, including the stanza.
    pub key: &'static str,
}
