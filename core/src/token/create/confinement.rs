//! Decides whether a child token is confined. A confined token keeps its parent's entity for audit
//! records, templates and revocation. The entity's policies restrict it, but grant it nothing.

use super::CreateRequest;
use crate::{
    cluster_version::{self, ClusterVersion},
    state::TokenRoleRecord,
    token::{Context, TokenEntry, role_policies::has_policy_lists},
};

/// Returns whether a child that inherits the entity of `parent` is confined. Adds a warning if it
/// should be, but the cluster version does not allow that yet.
pub(super) fn is_confined(
    context: Context<'_>,
    parent: &TokenEntry,
    request: &CreateRequest,
    role: Option<&TokenRoleRecord>,
    warnings: &mut Vec<String>,
) -> bool {
    if parent.record.confined {
        return true;
    }
    // A list that equals the parent's counts too, because `default` usually does.
    if request.policies.is_empty() && !role.is_some_and(has_policy_lists) {
        return false;
    }

    let feature = "limiting it to the named policies";
    let allowed = cluster_version::require(context.view, ClusterVersion::V10, feature);
    if let Err(error) = allowed {
        warnings.push(format!(
            "the token also gets the policies of its entity and groups, because {error}"
        ));
    }
    allowed.is_ok()
}
