//! Plans, applies and exports a cluster's configuration as HCL or JSON files.
//!
//! ```text
//! files ─▶ Config ───┐
//!                    ├─▶ plan ─▶ Plan ─▶ apply
//! Cluster ─▶ Snapshot┴─▶ export, who, what
//! ```
//!
//! There is no state file: every run reads the cluster. Both sides are compared with names in place
//! of accessors and IDs. Only [`apply()`] and [`Config::check_for_new_cluster`] resolve secret
//! references, and no message contains a resolved secret.

#![forbid(unsafe_code)]

mod access;
mod address;
mod api;
mod caller;
mod cluster;
mod config;
mod conflicts;
mod diff;
mod error;
mod export;
mod files;
mod issuer;
mod limits;
mod names;
mod object;
mod order;
mod plan;
mod prune;
mod rehearse;
mod report;
mod reset;
mod review;
mod role_ids;
mod schedule;
mod schema;
mod secrets;
mod snapshot;
mod system;
mod value;
mod warnings;
mod write;

pub use access::{Access, AccessReview};
pub use cluster::{BoxFuture, Cluster, Method, Request, Response};
pub use config::Config;
pub use error::Error;
pub use export::{Export, export};
pub use plan::{Options, Plan, plan};
pub use review::{what, who};
pub use secrets::SecretSources;
pub use write::apply;
