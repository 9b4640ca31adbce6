//! Mount operations as pure functions: routing a path to its mount, and mounting, tuning, moving
//! and unmounting.
//!
//! Backends are identified only by their type name, which the caller validates. A mount's data is
//! opaque to this module.

mod action;
mod attributes;
mod built_in;
mod change;
mod error;
mod info;
mod kind;
mod route;
mod table;

pub use action::{ManageMounts, UseSecrets};
pub use attributes::AttributesChange;
pub(crate) use built_in::is_token_accessor;
pub use built_in::{
    LOGIN_MFA, PASSWORD_POLICIES, PLUGIN_RELOAD, TOOLS, built_in_id, identity_mount, token_mount,
};
pub use change::{
    LockoutChange, MountChange, NewMount, finish_unmounts, mount, remount, tune, unmount,
    waits_for_credentials,
};
pub use error::{MountError, MountPrecondition};
pub use info::{MountInfo, list, list_public, lookup_action, read};
pub use kind::MountKind;
pub use route::{Route, SharedMount, mount_for_id, mount_for_path, route};

#[cfg(test)]
mod tests;
