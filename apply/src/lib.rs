//! Plans, applies and exports a cluster's configuration as HCL or JSON files.
//!
//! ```text
//! files ─▶ Config ───┐
//!                    ├─▶ plan ─▶ Plan ─▶ apply
//! Cluster ─▶ Snapshot┴─▶ export, who, what
//! ```
//!
//! Imports point one way: `writing` → `planning` → `reading` → `model`.
//!
//! There is no state file: every run reads the cluster. Both sides are compared with names in place
//! of accessors and IDs. Only [`apply()`] and [`Config::check_for_new_cluster`] resolve secret
//! references, and no message contains a resolved secret.

#![forbid(unsafe_code)]

mod dispatch;
mod error;
mod limits;
mod model;
mod planning;
mod reading;
mod writing;

pub use dispatch::{Dispatcher, Pause, TaskVerdict};
pub use error::Error;
pub use model::audit_record::AuditTime;
pub use planning::{
    access::unused::{Grants, UnusedGrant, UnusedGrants},
    access::{Access, AccessReview, CodeRequired, SecondFactor},
    export::{Export, export},
    options::Options,
    plan::{Plan, plan},
    review::{Scope, what, what_token, who},
    usage::{Activity, CreatedToken, Namesake, ResolvedSubject, Subject, Usage, UsageRow, used},
};
pub use reading::{
    audit_files::{AuditFiles, Coverage, FileCoverage},
    cluster::{BoxFuture, Cluster, Method, Request, ResendRules, Response},
    config::Config,
    secrets::SecretSources,
};
pub use writing::run::apply;
