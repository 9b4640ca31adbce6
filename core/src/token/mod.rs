//! Token operations, as pure functions. Each takes a [`Context`] (state, revocations and time) and
//! a [`Permit`] (proof of authorization), and returns a [`Plan`] (an uncommitted transaction and
//! its response). Nothing here commits, blocks or holds state.
//!
//! A service token is valid if its record exists, it has not expired, no tombstone (revocation
//! record) covers it or an ancestor, all its ancestors are valid, and neither its entity nor the
//! request path that issued it has been revoked since. A batch token carries its own record, and
//! depends on its parent, entity and path in the same way. [`identify`] checks this on every use.

mod access;
mod action;
mod administer;
mod ancestry;
mod authorize;
mod batch;
mod cleanup;
mod cleanup_queue;
mod create;
mod denial;
mod entity_cleanup;
mod entity_revocation;
mod entry;
mod error;
mod expire;
mod hash_scan;
mod list;
mod login;
mod lookup;
mod mistaken_target;
mod namesakes;
mod orphans;
mod path_cleanup;
mod path_revocation;
mod related_entities;
mod renew;
mod restore;
mod revocations;
mod revoke;
mod role;
mod role_policies;
mod scan;
mod self_init;
mod source_path;
mod spend;
mod stored_spellings;
mod table_walk;
mod target;
mod tidy;
mod token_lease;
mod tree;
mod ttl;
mod tuning;

pub use access::{Action, RequiredAccess};
pub use action::{
    Create, CreatePath, ListTokens, Lookup, Renew, Revoke, RevokeEntity, RevokeOrphan, TokenTarget,
};
pub use administer::{Administer, QuorumStep, ShareKind};
pub(crate) use authorize::is_allowed;
pub use authorize::{
    Authorizer, Permit, allowed, authorize, authorize_here_or_at_home, authorize_with,
    may_be_allowed,
};
pub(crate) use batch::{to_owner as batch_owner_of, valid_until as batch_token_valid_until};
pub use cleanup::{TreeCursor, TreeProgress, clean_up, clean_up_some, sweep_marker};
pub use cleanup_queue::{clean_up_cubbyhole, clean_up_cubbyholes, next_cleanup_task};
pub(crate) use create::plan_token as issue;
pub use create::{CreateRequest, CreatedToken, create, create_root};
pub use denial::Denial;
pub use entity_cleanup::{EntityCursor, clean_up_entities, delete_old_entity_tombstones};
pub(crate) use entity_revocation::revoke_entity;
pub use entity_revocation::{EntityPreview, EntityRevocation};
pub use entry::{
    CallerToken, TokenEntry, TokenType, identify, identify_for_revocation, namespace_of,
    other_namespace_of, top_ancestor,
};
pub(crate) use entry::{TokenHandle, find, find_by_hash};
pub use error::{ErrorKind, MissingPrivilege, TokenError, TokenPrecondition};
pub use expire::{ExpiredCounts, due, expire, trim_time_index};
pub use hash_scan::Stopwatch;
pub use list::{TokenFilter, TokenPage, list};
#[cfg(test)]
pub(crate) use login::login;
pub use login::{AdmittedLogin, TokenParams, login_to_renew};
pub use lookup::{TokenInfo, lookup};
pub use namesakes::{Namesake, Namesakes};
pub use path_cleanup::{PathCursor, PathProgress, clean_up_path};
pub(crate) use path_revocation::{issues_tokens, revoke_path};
pub use path_revocation::{queue_old_path_tombstones, revoke_logins};
pub use related_entities::RelatedEntities;
pub use renew::{RenewedToken, renew};
pub(crate) use restore::insert_as_orphan;
pub use revocations::Revocations;
pub use revoke::{RevokeOutcome, revoke, revoke_orphan};
pub use role::{
    ManageRoles, RoleChange, RoleNames, delete_role, list_roles, read_role, role_exists, write_role,
};
pub use role_policies::matches_glob;
pub use scan::{ScanCursor, scan};
pub use self_init::{has_self_init_root, self_init_root};
pub(crate) use source_path::{
    normalize_source_path, source_path_spellings, username_with_spellings,
};
pub use spend::spend_use;
pub(crate) use stored_spellings::{CapitalizedNames, cached_token_spellings, token_spellings};
pub(crate) use target::lookup_target;
pub use tidy::{TidyAction, pending_cleanup_count};
pub(crate) use token_lease::{key_of_token_lease, lease_id_of, revoke_entry as revoke_token_entry};
pub use tree::{TokenTreePage, TreePosition, tree};
pub(crate) use ttl::{RequestedTtls, extend, grant};
pub use ttl::{TtlConfig, TtlConfigError};
pub(crate) use tuning::tuning;
pub use tuning::{TuneTokens, TuningChange, TuningInfo, show_tuning, tune};

use std::net::IpAddr;

use bytes::Bytes;

use crate::{
    cache::Cache,
    policy::{FindName, RequestParameters},
    state::{Txn, View},
    types::{Namespace, Ttl, UnixMillis},
};

/// The inputs against which a request is authorized and planned.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The stored state.
    pub view: &'a View<'a>,
    /// The in-memory index of revocations that await cleanup. It matches the view.
    pub revocations: &'a Revocations,
    /// The system's default and max TTLs.
    pub ttl: &'a TtlConfig,
    /// Cached compiled policies and decoded records.
    pub cache: &'a Cache,
    /// Cluster time.
    pub now: UnixMillis,
    /// The request's parameters, for policies with parameter constraints.
    pub parameters: &'a dyn RequestParameters,
    /// Finds the case-insensitive names that backends declare in their paths.
    pub find_name: FindName,
    /// The client's address, if known, for tokens that are bound to CIDRs.
    pub remote: Option<IpAddr>,
    /// The DER certificates from the client's TLS handshake, its own first. The client holds that
    /// one's private key, but nothing else about them has been verified.
    pub client_certificates: &'a [Bytes],
    /// The TTL of the wrapping token, if the response is to be wrapped. A policy may require
    /// wrapping.
    pub wrap_ttl: Option<Ttl>,
}

impl<'a> Context<'a> {
    /// Returns the namespace in which paths and names are resolved.
    pub fn namespace(&self) -> &'a Namespace {
        self.view.namespace()
    }

    /// Runs `operation` in another namespace. Its reads enter this context's read set. This checks no
    /// permission, so `namespace` must come from a record that the caller may use.
    pub fn in_namespace<T>(
        self,
        namespace: &Namespace,
        operation: impl FnOnce(Context<'_>) -> T,
    ) -> T {
        if namespace.id() == self.namespace().id() {
            return operation(self);
        }

        let view = self.view.in_namespace(namespace);
        operation(Context {
            view: &view,
            ..self
        })
    }
}

/// A transaction to commit, and the response to return once it has committed. The view holds its
/// read set.
#[derive(Debug)]
pub struct Plan<T> {
    /// The writes, which may be empty.
    pub txn: Txn,
    /// The response.
    pub response: T,
}

#[cfg(test)]
pub(crate) mod tests;
