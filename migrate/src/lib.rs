//! Copies a running Vault or OpenBao through its HTTP API.
//!
//! Every object goes through the same steps: read it from both servers, decide whether it may be
//! written (`decision`), write it, read it back, and record both sides' fingerprints (`state`).
//! An object is withheld if one that restricts it has failed (`dependencies`), or if its logins
//! would lose their second factor (`mfa`). At the end, `access` compares the capabilities on both
//! servers. A dry run first writes everything to a temporary server ([`Migrator::rehearse`]).
//!
//! `stages` runs these steps across a tree of `namespaces`.
//! `only` copies selected kv secrets instead, and `recovery` has the rules for a snapshot source.

#![forbid(unsafe_code)]

mod access;
mod aliases;
mod backends;
mod clusters;
mod compare;
mod database;
mod decision;
mod dependencies;
mod error;
mod fields;
mod http;
mod id_map;
mod identity;
mod identity_tokens;
mod kubernetes;
mod kv;
mod kv_plan;
mod kv_versioned;
mod ldap;
mod leftovers;
mod listing;
mod lost_access;
mod mfa;
mod migration;
mod migrator;
mod mounts;
mod namespaces;
mod only;
mod policies;
mod quotas;
mod record;
mod recovery;
mod report;
mod run;
mod server;
mod source;
mod ssh;
mod stages;
mod state;
mod static_roles;
mod system_settings;
mod target;
mod transit;
mod withdrawal;

pub use clusters::{Clusters, Namespaces};
pub use error::SetupError;
pub use migration::Options;
pub use migrator::Migrator;
pub use report::{Counts, Finding, Kind, Level, Report};
