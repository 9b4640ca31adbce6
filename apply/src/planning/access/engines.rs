//! Describes the changes to secrets engines. A role, a key or a setting decides what its callers get,
//! so every changed field is reported, unless it is listed here as harmless.

use tenure_backends::fields::Field;

use super::{Effect, acme, report::Line};
use crate::{
    model::{
        address::auth_method,
        schema::Kind,
        value::{self, Values},
    },
    planning::diff::Change,
};

/// The fields that do not decide what a caller gets, separated by white space.
const HARMLESS: &str = "description listing_visibility force_no_cache seal_wrap local \
    external_entropy_access max_open_connections max_idle_connections max_connection_lifetime \
    verify_connection max_retries auto_rotate_period cas_required skip_import_rotation";
/// The fields that are harmless if they become shorter.
const LIFETIMES: [&str; 7] = [
    "ttl",
    "max_ttl",
    "default_ttl",
    "default_lease_ttl",
    "max_lease_ttl",
    "default_sts_ttl",
    "max_sts_ttl",
];

/// Returns the changed object's label and its line, if the change matters to a secrets engine.
pub(super) fn changed(change: &Change) -> Option<(String, Line)> {
    let address = &change.address;
    if address.mount.is_empty() || auth_method(address).is_some() {
        return None;
    }

    let is_mount = matches!(address.kind(), Kind::Mount(_));
    let unknown = |cause: &str| {
        Line::new(
            Effect::Unknown,
            &format!("may give its callers more, because of {cause} (not modelled)"),
        )
    };
    let line = match (&change.before, &change.object) {
        // It is empty. Its contents have their own lines.
        (None, _) if is_mount => return None,
        (None, _) => unknown("its creation"),
        (_, None) if address.name.is_empty() => unknown("its deletion"),
        (_, None) => Line::new(Effect::Loss, "no longer serves its callers"),
        (Some(before), Some(_)) => {
            let fields = change
                .changed_fields()
                .filter(|field| !is_harmless(field, &before.values, &change.after))
                .filter(|field| !acme::is_modelled(change, field.name));
            let mut causes = Vec::from_iter(fields.map(|field| field.name));
            if change.is_resent || change.secrets().next().is_some() {
                causes.push("its write-only fields");
            }

            match causes[..] {
                [] => return None,
                ["alternate_username"] => {
                    Line::new(Effect::Gain, "gives its callers a second database user")
                }
                _ => unknown(&causes.join(", ")),
            }
        }
    };

    Some((
        if is_mount {
            address.to_string()
        } else {
            address.path()
        },
        line,
    ))
}

fn is_harmless(field: &Field, old: &Values, new: &Values) -> bool {
    // Zero selects a default, which can be longer or shorter.
    let [old, new] = [old, new].map(|values| value::get(values, field).as_u64().unwrap_or(0));

    HARMLESS.split_whitespace().any(|name| name == field.name)
        || (LIFETIMES.contains(&field.name) && (1..old).contains(&new))
}
