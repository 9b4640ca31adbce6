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
mod index;
mod info;
mod kind;
mod removal;
mod route;
mod table;

pub use action::{ManageMounts, UseSecrets};
pub use attributes::AttributesChange;
pub(crate) use built_in::is_token_accessor;
pub use built_in::{
    LOGIN_MFA, PASSWORD_POLICIES, PLUGIN_RELOAD, TOOLS, built_in_id, identity_mount, token_mount,
};
pub use change::{
    LockoutChange, MountChange, NewMount, mount, remount, tune, unmount, waits_for_credentials,
};
pub use error::{MountError, MountPrecondition};
pub use index::{MountPage, all_mounts, index_identity_mount, namespace_of, with_mount};
pub use info::{MountInfo, list, list_public, lookup_action, lookup_namespace, read};
pub use kind::MountKind;
pub(crate) use removal::{delete_built_in, delete_some};
pub use removal::{drained_mounts, finish_unmounts};
pub use route::{Route, SharedMount, mount_for_id, mount_for_path, route, route_even_if_closing};
pub(crate) use table::RESERVED;

#[cfg(test)]
mod tests;
