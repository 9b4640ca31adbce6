//! The side effects of a plan, and its likely mistakes.

use std::collections::BTreeSet;

use tenure_backends::fields::Field;
use tenure_core::cluster_version::RAISE_COMMAND;

use super::diff::Change;
use crate::{
    model::{
        address::Address,
        object::{Object, Objects},
        schema::Kind,
        stored::Stored,
        value::{self, names},
    },
    reading::snapshot::Snapshot,
};

/// The fields other than a URL that decide where stored credentials are used, or who can read them.
const TRANSPORT_FIELDS: [&str; 8] = [
    "certificate",
    "insecure_tls",
    "starttls",
    "endpoint",
    "iam_endpoint",
    "sts_endpoint",
    "kubernetes_host",
    "kubernetes_ca_cert",
];

/// The fields of an MFA method that apply only to later enrollments.
const ENROLLMENT_FIELDS: [&str; 4] = ["period", "algorithm", "digits", "key_size"];

/// Returns a warning if an unchanged object has another credential than the file names.
pub(crate) fn for_rotation(object: &Object, stored: &Stored) -> Option<String> {
    let address = &object.address;
    let r#type = object.address.r#type;
    let mut rotated = r#type
        .resource
        .rotated
        .iter()
        .filter_map(|name| r#type.field(name));
    let field = rotated.find(|field| value::differs(field, &object.values, &stored.values))?;
    Some(format!(
        "{address}: {} differs, as it does after a root rotation; to overwrite it, add -resend={}",
        field.name,
        address.flag_name()
    ))
}

/// Returns the side effects of the changes, and their likely mistakes.
pub(crate) fn for_changes(
    changes: &[Change],
    objects: &Objects,
    snapshot: &Snapshot,
    callers: &BTreeSet<String>,
) -> Vec<String> {
    let deleted: BTreeSet<_> = changes
        .iter()
        .filter(|change| change.object.is_none())
        .map(|change| change.address.key())
        .collect();

    let has_mfa = snapshot.inherits_mfa
        || snapshot
            .objects
            .values()
            .any(|stored| stored.address.kind() == Kind::MfaMethod);

    let mut warnings = Vec::new();
    for change in changes {
        let address = &change.address;
        let resource = &change.address.r#type.resource;
        let is_mount = matches!(address.kind(), Kind::Mount(_));
        let is_resent = change.is_resent || change.secrets().next().is_some();
        let evidence = Vec::from_iter(change.before.iter().flat_map(|stored| {
            let secrets = resource.secrets.unwrap_or_default().iter();
            secrets.map(|(_, evidence)| &stored.data[evidence])
        }));
        let has_password = evidence.iter().any(|one| !value::text(one).is_empty());
        let has_secret = has_password || evidence.iter().any(|one| **one == true);
        let is_moved = change.changed_fields().any(|field| {
            resource.redacted.contains(&field.name) || (field.name == "url" && has_password)
        });

        let is_exposed = |field: &&Field| has_secret && TRANSPORT_FIELDS.contains(&field.name);
        let exposing = change
            .changed_fields()
            .filter(is_exposed)
            .filter(|_| change.object.is_some());
        warnings.extend(exposing.map(|field| {
            format!(
                "{address}: {} changes who can receive its stored credentials",
                field.name
            )
        }));

        let adoption = resource.adopts_if.filter(|(field, _)| {
            change.after.contains_key(field) || change.secrets().next().is_some()
        });
        let effect = match (&change.before, &change.object) {
            (None, _) => adoption.map(|(_, warning)| warning).or(resource.on_create),
            (_, None) if is_mount => {
                Some("its contents are deleted, and its leases and tokens revoked")
            }
            (_, None) if address.kind() == Kind::MfaMethod => {
                Some("all its enrolled secrets are destroyed")
            }
            (_, None) if has_mfa && address.kind() == Kind::Entity => {
                Some("any MFA secrets that it has are destroyed")
            }
            (_, None) => None,
            _ if address.kind() == Kind::MfaMethod => change
                .changed_fields()
                .any(|field| ENROLLMENT_FIELDS.contains(&field.name))
                .then_some("enrolled secrets keep their period, algorithm, digits and key size"),
            _ if is_mount && change.changed_fields().any(|field| field.name == "options") => {
                Some("the upgrade to kv version 2 changes the paths that clients and policies use")
            }
            _ if is_moved => Some("its password is sent to the new address"),
            _ if is_resent => Some(resource.on_resend),
            _ if callers.contains(&address.key()) => Some("the caller's own access depends on it"),
            _ if resource.on_update_of.is_empty() => resource.on_update,
            _ => resource.on_update.filter(|_| {
                let mut changed = change.changed_fields();
                changed.any(|field| resource.on_update_of.contains(&field.name))
            }),
        };
        warnings.extend(effect.map(|effect| format!("{address}: {effect}")));

        if let Some(owner) = change.displaced.as_ref().and_then(Address::owner) {
            let whose = if callers.contains(&owner.key()) {
                ", which is the caller's"
            } else {
                ""
            };
            warnings.push(format!("{address}: moves from {owner}{whose}"));
        }
    }

    let changed: BTreeSet<_> = changes.iter().map(|change| change.address.key()).collect();
    for (key, object) in objects {
        let values = &object.values;
        for name in names(values, object.address.r#type.resource.policies_field)
            .chain(names(values, "policies"))
        {
            let policy = Address::policy(name).key();
            let address = &object.address;
            let exists = name == "root"
                || objects.contains_key(&policy)
                || snapshot.objects.contains_key(&policy);
            if deleted.contains(&policy)
                || (!exists && changed.contains(key) && snapshot.denied.is_empty())
            {
                warnings.push(format!("{address}: the policy {name:?} will not exist"));
            }
        }
    }

    warnings.extend(
        snapshot
            .objects
            .values()
            .filter(|group| snapshot.predates_version_10 && !deleted.contains(&group.address.key()))
            .filter_map(for_retired_group),
    );
    warnings
}

/// Returns a warning if an external group has members that no login can remove.
fn for_retired_group(group: &Stored) -> Option<String> {
    let is_retired = group.address.kind() == Kind::Group
        && group.data["type"] == "external"
        && value::text(&group.data["alias"]["mount_path"]).is_empty();
    let members = value::strings(&group.data["member_entity_ids"]).count();

    (is_retired && members > 0).then(|| format!(
        "{}: its auth method is disabled, but {members} member(s) keep its policies; to end that, \
         upgrade every node, then run `{RAISE_COMMAND}`",
        group.address,
    ))
}
