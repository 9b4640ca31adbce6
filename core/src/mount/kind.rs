//! Distinguishes secrets engines from auth methods. A mount's path determines its kind.

use crate::{state::MountRecord, token::makes_tokens, types::Path};

/// The kind of a mount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A secrets engine, which stores or generates secrets.
    Secrets,
    /// An auth method, which issues tokens to authenticated clients. Always mounted under `auth/`.
    Auth,
}

impl Kind {
    /// Returns the kind of a mount at `path`.
    pub fn at(path: &Path) -> Self {
        match makes_tokens(path) {
            true => Self::Auth,
            false => Self::Secrets,
        }
    }
}

impl MountRecord {
    /// Returns the mount's kind.
    pub fn kind(&self) -> Kind {
        Kind::at(&self.path)
    }
}
