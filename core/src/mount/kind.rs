//! Distinguishes secrets engines from auth methods. A mount's path determines its kind.

use crate::{state::MountRecord, token::issues_tokens, types::Path};

/// The kind of a mount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MountKind {
    /// A secrets engine, which stores or generates secrets.
    Secrets,
    /// An auth method, which issues tokens to authenticated clients. Always mounted under `auth/`.
    Auth,
}

impl MountKind {
    /// Returns the kind of a mount at `path`.
    pub fn for_path(path: &Path) -> Self {
        if issues_tokens(path) {
            Self::Auth
        } else {
            Self::Secrets
        }
    }
}

impl MountRecord {
    /// Returns the mount's kind.
    pub fn kind(&self) -> MountKind {
        MountKind::for_path(&self.path)
    }
}
