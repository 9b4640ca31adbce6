//! Secrets engines and auth methods, one directory each. [`backend`] defines their interface.
//! Backends depend only on `core`: they access no clock, file or socket, and never commit. They
//! obtain anything outside the state through an [external call](external_call).

#![forbid(unsafe_code)]

mod audit;
pub mod auth;
pub mod aws;
mod aws_unsupported;
pub mod backend;
mod credentials;
pub mod database;
mod expiring;
pub mod external_call;
mod failed_logins;
pub mod fields;
pub mod follow_up;
mod help;
pub mod hooks;
pub mod https_server;
pub mod identity;
pub mod intent;
pub mod json;
pub mod limits;
mod locked_users;
mod lockout;
mod mountable;
mod name_template;
mod password_policy;
mod pattern;
mod periodic;
mod records;
mod refusals;
mod request;
mod rotation;
mod route;
mod secret_bytes;
pub mod secrets;
pub mod unsupported;

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

pub use audit::{AuditVisibility, AuditedFields};
pub use backend::{Backend, Endpoint, EndpointAuth, Login, LoginSupport, MountKind, Reply, Verb};
pub use credentials::{credential_revocation, renew_credential};
pub use failed_logins::{FailedLogins, LoginAttempt};
pub use hooks::{CredentialRevocation, DuePasswords};
pub use locked_users::{LockedUser, ManageLockedUsers, locked_users, unlock_user};
pub use lockout::lock;
pub use mountable::check_mount;
pub use periodic::{periodic_mounts, run_periodic};
pub use records::Record;
pub use request::{Page, Request, Scope};
pub use rotation::{
    begin_rotation, connections, due_passwords, finish_rotation, mounts_with_passwords,
};
pub use route::{Planned, Target, renew_login};

/// All backends. Register a new backend here.
pub static ALL: &[&Backend] = &[
    &secrets::aws::BACKEND,
    &secrets::kv::V1,
    &secrets::kv::V2,
    &secrets::cubbyhole::BACKEND,
    &secrets::database::BACKEND,
    &secrets::transit::BACKEND,
    &secrets::totp::BACKEND,
    &identity::BACKEND,
    &password_policy::BACKEND,
    &auth::aws::BACKEND,
    &auth::userpass::BACKEND,
    &auth::approle::BACKEND,
    &auth::kubernetes::BACKEND,
    &auth::github::BACKEND,
];
