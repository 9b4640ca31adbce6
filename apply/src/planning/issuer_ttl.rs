//! Checks that a new CA gets the lifetime that its file requests.

use tenure_backends::fields::{Field, FieldKind};

use super::diff::Change;
use crate::{
    error::{Error, Result},
    model::{
        address::Address,
        issuer::{GENERATE, signer},
        schema::{Kind, Mounts},
        value,
    },
    reading::snapshot::Snapshot,
};

const TTL: Field = Field::new("ttl", FieldKind::Duration, "");

/// Returns the lifetime in seconds that a change requests for a new CA.
pub(crate) fn requested(change: &Change) -> Option<u64> {
    let is_new = change.address.kind() == Kind::Issuer && change.before.is_none();
    let ttl = change
        .body
        .get(GENERATE)
        .filter(|_| is_new)?
        .get(TTL.name)?;
    value::parse(&TTL, ttl).ok()??.as_u64()
}

/// Rejects the new CAs whose lifetime the signing mount would shorten, which no later run could
/// correct. `default_max` is the limit in seconds of a mount without its own, if that is known.
pub(crate) fn check(
    changes: &[Change],
    mounts: &Mounts,
    snapshot: &Snapshot,
    default_max: Option<u64>,
) -> Result<()> {
    let mut errors = Error::default();
    for change in changes {
        let (Some(ttl), Some(object)) = (requested(change), &change.object) else {
            continue;
        };

        let signing = signer(object).and_then(|signer| mounts.route(signer));
        let mount =
            Address::for_mount(signing.map_or(change.address.mount.as_str(), |route| route.0));
        let changed = changes
            .iter()
            .find(|other| other.address.key() == mount.key());
        let stored = || Some(&snapshot.objects.get(&mount.key())?.values);
        let values = changed.map(|other| &other.after).or_else(stored);
        let max = values
            .and_then(|values| values.get("max_lease_ttl")?.as_u64())
            .or(default_max);

        if let Some(max) = max.filter(|max| (1..ttl).contains(max)) {
            errors.add(object.error(&format!(
                "{GENERATE}: ttl exceeds the maximum of {}; raise max_lease_ttl in {mount}",
                value::format_field(&TTL, &max.into())
            )));
        }
    }

    errors.into_result()
}
