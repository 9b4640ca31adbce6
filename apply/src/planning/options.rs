//! The options of a plan.

use crate::{model::address::Address, reading::secrets::SecretSources};

/// The choices that are made outside the files.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Whether to delete objects that the files do not declare.
    pub prune: bool,
    /// The paths of the mounts with data, keys and issuers that may be deleted.
    pub delete: Vec<String>,
    /// The paths of the objects whose write-only fields are sent again. A final `*` matches any
    /// suffix.
    pub resend: Vec<String>,
    /// The places in which secret references may be resolved.
    pub sources: SecretSources,
}

impl Options {
    pub(crate) fn allows_deleting(&self, address: &Address) -> bool {
        let name = address.flag_name();
        self.delete
            .iter()
            .any(|path| path.trim_matches('/') == name)
    }
}
