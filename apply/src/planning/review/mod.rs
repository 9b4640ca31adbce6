//! Reads a cluster's configuration to report who has access to what. It writes nothing.
//!
//! Each namespace is evaluated on its own, because a token has only its own namespace's policies.
//! Arguments are relative to the selected namespace, and the paths in a report start at the root.

mod acme;
mod child_tokens;
mod children;
mod path;
mod principal;
mod walk;

pub(super) use self::{
    children::{entity_namespace, namespace_id},
    principal::read_for_principal,
    walk::{NamespaceConfig, Walk},
};
pub use self::{
    path::who,
    principal::{what, what_token},
};

/// The namespaces that a report leaves out. The default leaves out none.
#[derive(Clone, Copy, Default)]
pub struct Scope {
    /// Whether to omit the principals of the namespaces above the path's.
    pub no_ancestors: bool,
    /// Whether to omit the namespaces below that of the path or the principal.
    pub no_descendants: bool,
}

impl Scope {
    /// Returns the limits that a report must state.
    pub(super) fn not_covered(self) -> impl Iterator<Item = &'static str> {
        let ancestors = self.no_ancestors.then_some(
            "the principals and tokens of ancestor namespaces, because of -no-ancestors",
        );
        let descendants = self
            .no_descendants
            .then_some("descendant namespaces, because of -no-descendants");

        ancestors.into_iter().chain(descendants)
    }
}
