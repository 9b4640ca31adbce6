//! Decides which other entities the revocation of an entity covers, and describes those that share a
//! login with it but remain. Descriptions have no alias names, because an AppRole's is a credential.

use std::collections::BTreeMap;

use super::Context;
use crate::{
    identity::{self, EarlierEntity, Succession},
    state::{EntityRecord, ReadError},
    types::EntityId,
};

const UNKNOWN_MOVES: &str = "earlier entities cannot all be known, because alias moves are recorded \
    only from cluster version 8 on, up to a limit, and until the entity is deleted; if an alias moved \
    here, its earlier tokens may stay valid: find their entity with `tenure token list`";

/// The entities that have or had a login of a revoked entity.
#[derive(Default)]
pub struct RelatedEntities {
    /// The entities whose aliases all moved to it, and the IDs that were merged into those.
    pub revoked: Vec<EntityId>,
    /// The others, each with its description.
    pub remaining: BTreeMap<EntityId, String>,
    /// Whether all earlier entities are known.
    pub is_complete: bool,
}

impl RelatedEntities {
    pub(super) fn find(context: Context<'_>, entity: &EntityRecord) -> Result<Self, ReadError> {
        let lineage = identity::lineage(context, entity)?;
        let mut revoked = Vec::new();
        let mut remaining = BTreeMap::new();

        for earlier in lineage.earlier {
            if let Some(description) = describe_remaining(&earlier) {
                remaining.insert(earlier.id, description);
            } else {
                revoked.push(earlier.id);
                revoked.extend(earlier.merged_ids);
            }
        }

        for later in identity::later_entities(context, entity)? {
            let description = format!(
                "the entity {:?} now has a login that this entity had, and keeps its tokens",
                later.name
            );
            remaining.insert(later.id, description);
        }

        Ok(Self {
            revoked,
            remaining,
            is_complete: lineage.is_complete,
        })
    }

    /// Describes the entities that remain, or may remain.
    pub(super) fn descriptions(&self) -> impl Iterator<Item = String> {
        self.remaining
            .iter()
            .map(|(id, description)| {
                format!(
                    "{description}; to review them, run `tenure token revoke -entity={id} -dry-run`"
                )
            })
            .chain((!self.is_complete).then(|| UNKNOWN_MOVES.to_owned()))
    }
}

/// Returns why an earlier entity is not revoked, or `None` if it is.
fn describe_remaining(earlier: &EarlierEntity) -> Option<String> {
    let reason = match earlier.succession {
        Succession::AllMoved => return None,
        Succession::Partial => "not every alias that it had moved to this entity",
        Succession::Unknown => "it may have had other aliases, which were not recorded",
        Succession::Deleted => {
            return Some(format!(
                "the deleted entity {} had one of this entity's logins; if it was deleted before \
                 release 0.9.0, its tokens are rejected, but keep their leases and descendants",
                earlier.id
            ));
        }
    };

    Some(format!(
        "the earlier entity {:?} had one of this entity's logins, and keeps its tokens because {reason}",
        earlier.name.as_deref().unwrap_or_default()
    ))
}
