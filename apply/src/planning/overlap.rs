//! Decides which changes of a plan can be in flight together. Any others keep the plan's order.

use std::ptr;

use super::{
    access::{Engine, Footprint, footprints},
    diff::Change,
    order::is_quota,
    plan::Plan,
};
use crate::model::{
    address::Address,
    schema::{IDENTITY, Kind},
    value::text,
};

/// The independence of a plan's changes.
pub(crate) struct Overlap<'a> {
    changes: &'a [Change],
    /// `None` for a change that is written alone.
    footprints: Vec<Option<Footprint>>,
}

impl<'a> Overlap<'a> {
    pub fn new(plan: &'a Plan) -> Self {
        let changes = &plan.changes;
        let engine = Engine::new(&plan.snapshot, changes);
        let mut footprints = footprints(&engine, plan.callers.as_ref());

        // After a denial, a deferred gain is moved forward. That works only if exactly one change
        // has failed, so no changes may overlap.
        let may_reorder = changes.iter().any(|change| change.has_deferred_gain);
        let blocking = blocking_rate_limits(plan);
        for (change, footprint) in changes.iter().zip(&mut footprints) {
            let address = &change.address;
            if may_reorder || !is_simple(address) || may_be_limited(address, &blocking) {
                *footprint = None;
            }
        }

        Self {
            changes,
            footprints,
        }
    }

    /// Returns whether the changes with these indexes can be applied in either order.
    pub fn allows(&self, earlier: usize, later: usize) -> bool {
        let (Some(one), Some(other)) = (&self.footprints[earlier], &self.footprints[later]) else {
            return false;
        };
        let earlier = &self.changes[earlier];
        let later = &self.changes[later];

        ptr::eq(earlier.address.r#type, later.address.r#type)
            && earlier.action() == later.action()
            && earlier.placement.phase == later.placement.phase
            && !later.placement.needs.contains(&earlier.address.key())
            && one.is_disjoint(other)
    }
}

/// Returns whether a change is one write to one object, which neither generates a key nor calls an
/// external service.
fn is_simple(address: &Address) -> bool {
    let resource = &address.r#type.resource;

    match address.kind() {
        Kind::Policy | Kind::Entity | Kind::EntityAlias | Kind::Group | Kind::Secret => true,
        Kind::Plain => {
            !address.name.is_empty()
                && address.mount != IDENTITY
                && !is_quota(address)
                && !resource.holds_key
                && resource.update_suffix.is_none()
                && resource.offline == "{}"
        }
        _ => false,
    }
}

/// Returns the paths of the rate limits that block a client after a burst, before or after the plan.
fn blocking_rate_limits(plan: &Plan) -> Vec<String> {
    let before = plan.snapshot.objects.values();
    let after = plan.changes.iter().map(|one| (&one.address, &one.after));

    before
        .map(|one| (&one.address, &one.values))
        .chain(after)
        .filter(|(address, values)| is_quota(address) && values.contains_key("block_interval"))
        .map(|(_, values)| values.get("path").map_or("", text))
        .map(|path| path.trim_matches(['/', '*']).to_lowercase())
        .collect()
}

fn may_be_limited(address: &Address, limited_paths: &[String]) -> bool {
    let prefix = match address.kind() {
        Kind::Secret => address.mount.to_lowercase(),
        Kind::EntityAlias => IDENTITY.to_owned(),
        _ => address.path().to_lowercase(),
    };

    limited_paths
        .iter()
        .any(|path| prefix.starts_with(path) || path.starts_with(&prefix))
}
