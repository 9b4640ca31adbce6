//! Brings declared values into the form in which one cluster stores them.

use std::collections::BTreeMap;

use crate::{
    model::{
        names::{alias_for_role, for_each_string, role_of_alias},
        object::Objects,
        schema::{Kind, Mounts},
        system::{self, ALIAS_CASE},
        value::text,
    },
    reading::snapshot::Snapshot,
};

/// Where [`ALIAS_CASE`] is the default, a file that omits it leaves an existing mount unchanged,
/// because the setting decides which entity a login gets.
pub(super) fn complete_alias_case(objects: &mut Objects, snapshot: &Snapshot) {
    for (key, object) in objects {
        let stored = snapshot.objects.get(key);
        if system::ignores_alias_case_by_default(&object.address, &object.values)
            && !object.is_given(ALIAS_CASE)
            && stored.is_none_or(|stored| stored.values.contains_key(ALIAS_CASE))
        {
            object.values.insert(ALIAS_CASE, true.into());
        }
    }
}

/// Rewrites the values that only this cluster can normalize: its accessors and IDs, and user names.
pub(super) fn normalize(objects: &mut Objects, mounts: &Mounts, snapshot: &Snapshot) {
    let keeps_case: BTreeMap<_, _> = snapshot
        .objects
        .values()
        .map(|one| (&one.address, &one.values))
        .chain(objects.values().map(|one| (&one.address, &one.values)))
        .filter(|(address, _)| matches!(address.kind(), Kind::Mount(_)))
        .map(|(address, values)| (address.mount.clone(), values.contains_key(ALIAS_CASE)))
        .collect();

    for object in objects.values_mut() {
        for value in object
            .values
            .values_mut()
            .chain(object.written.values_mut())
        {
            for_each_string(value, &mut |text| snapshot.names.name_templates(text));
        }

        let is_role = object.aliased_role(mounts).is_some();
        if let Some(name) = object.values.get_mut("name") {
            snapshot.names.name_role_id(&object.address, name);
            if let Some(role) = role_of_alias(text(name)).filter(|_| is_role) {
                *name = alias_for_role(role).into();
            }
        }

        let mount = &object.address.mount;
        if object.address.kind() == Kind::EntityAlias
            && keeps_case.get(mount) == Some(&false)
            && let Some(logins) = mounts
                .0
                .get(mount)
                .and_then(|backend| backend.logins.as_ref())
            && let Some(name) = object.values.get_mut("name")
        {
            *name = logins.normalize_name(text(name)).into();
        }
    }
}
