//! Reads objects from files and from a cluster, and resolves references to secrets.

pub(crate) mod api;
pub(crate) mod audit_files;
pub(crate) mod bars;
pub(crate) mod cluster;
pub(crate) mod config;
pub(crate) mod entities;
pub(crate) mod files;
mod mfa;
pub(crate) mod namespaces;
pub(crate) mod role_ids;
pub(crate) mod secrets;
pub(crate) mod snapshot;
pub(crate) mod tokens;
mod unlisted;
