//! Secrets engines and auth methods, one directory each. [`backend`] defines their interface.
//! Backends depend only on `core`: they access no clock, file or socket, and never commit. They
//! obtain anything outside the state through an [external call](external_call).
//!
//! Imports point one way: `dispatch` → `registry` → the backends → `framework`.

#![forbid(unsafe_code)]

pub mod auth;
mod dispatch;
mod framework;
#[doc(hidden)]
pub mod fuzz;
pub mod identity;
mod jose;
pub mod json;
pub mod limits;
mod password_policy;
mod plugin_reload;
mod registry;
pub mod secrets;
pub mod system;
mod x509;

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

pub use dispatch::{
    audit::{AuditVisibility, AuditedFields},
    credentials::{
        credential_revocation, credential_ttls, renew_credential, revoke_local_credentials,
    },
    entities::run_entity_hooks,
    locked_users::{LockedUser, ManageLockedUsers, locked_users, unlock_user},
    login_result::{FailedLogin, LoginUser, MfaRequirement, PlannedLogin},
    names::find_name,
    namespaces::runs_in_closing_namespace,
    periodic::{periodic_backends, run_periodic},
    rehearsal::{Rehearsal, Rehearsed},
    renewal::{RenewedLogin, renew_login},
    restore::correct_mounts,
    rotation::{
        begin_rotation, connections, due_passwords, finish_rotation, record_rotation_error,
        rotating_backends,
    },
    route::{Planned, Target},
    subscription::{Notification, SubscribeToEvents, Subscriber, matches_any_event_type},
    watch::{WatchEvent, WatchRequest, WatchTarget, WatchedValue},
};
pub use framework::{
    acme, aws, backend,
    backend::{
        Adapter, AliasName, Backend, Endpoint, EndpointAuth, Login, LoginSupport, Migration,
        MountKind, RawBody, Reply, Verb,
    },
    comparison::Comparison,
    database, declare, document,
    exposure::{Content, without_private_keys},
    external_call,
    failed_logins::{FailedLogins, LoginAttempt},
    fields, follow_up, google, help, hooks,
    hooks::{CredentialRevocation, DuePasswords, RotationScan},
    https_server, intent, kubernetes, ldap,
    lockout::{LoginTracker, lock},
    mfa::MfaValidation,
    mysql_url,
    names::CaseInsensitive,
    node_access::{NodeAccess, NodeResource},
    parameters::ParameterReader,
    postgres_url,
    records::Record,
    request::{Page, Request, Scope},
    resource, setting, unknown, unsupported,
    values::Values,
};
use framework::{
    aws_unsupported, errors, expiring, join, mfa, name_template, records, request, restore,
    secret_bytes, values, watch,
};
pub use registry::{
    ALL, check_cluster_version, check_mount, check_namespace, has_case_insensitive_aliases,
};
