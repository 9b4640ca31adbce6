//! Case-insensitive entity aliases, which an auth method enables with `case_insensitive_aliases`.
//!
//! Every alias is indexed by its exact name. At such a mount, an alias with an upper-case letter has
//! a second index row under its lower-case name. A lookup converts the name to lower case and tries
//! both rows, so enabling the setting writes rows only for those aliases.

use std::collections::BTreeMap;

use super::{auth_mount, list, table::index_key};
use crate::{
    barrier::{Barrier, NameHash},
    random::Random,
    state::{AliasRecord, Entities, EntityKeys, MountRecord, ReadError, Txn},
    token::{Context, TokenError},
    types::{
        AliasId, EntityId,
        limits::{ALIAS_REINDEX_MAX, PAGE_ROWS_MAX},
    },
};

/// The name of the mount setting.
pub(crate) const SETTING: &str = "case_insensitive_aliases";

/// Returns the value of the setting at the auth method with this accessor, if that exists.
pub(super) fn setting(context: Context<'_>, accessor: &str) -> Result<Option<bool>, ReadError> {
    Ok(auth_mount(context, accessor)?.map(|mount| mount.case_insensitive_aliases))
}

/// Returns the key of the second index row. `name` must be in lower case.
pub(super) fn lower_case_key(barrier: &Barrier, mount: &str, name: &str) -> NameHash {
    index_key(barrier, &["\0lower-case alias", mount, name])
}

/// Returns the alias's name in lower case, if that differs from its name.
pub(super) fn lower_case_name(alias: &AliasRecord) -> Option<String> {
    Some(alias.name.to_lowercase()).filter(|name| *name != alias.name)
}

/// Returns the index rows to write when the setting changes to its value in `mount`. All entities
/// enter the read set, so a concurrent login cannot add an alias that is not indexed.
///
/// # Errors
/// The change would let a login match another entity than it does now, or there are too many
/// aliases to index.
pub(crate) fn reindex(
    context: Context<'_>,
    mount: &MountRecord,
    random: &mut dyn Random,
) -> Result<Txn, TokenError> {
    let invalid = |problem: String| Err(TokenError::argument(SETTING, problem));
    let barrier = context.view.barrier();

    let mut txn = Txn::default();
    let mut seen = BTreeMap::<NameHash, AliasId>::new();
    let mut rows = 0;
    for_each_alias(context, &mount.accessor, |entity, alias| {
        let lower_case = lower_case_name(alias);
        let name = lower_case.as_ref().unwrap_or(&alias.name);
        let key = lower_case_key(barrier, &mount.accessor, name);
        let id = alias.id;
        if let Some(other) = seen.insert(key, id) {
            return invalid(format!(
                "the names of the entity aliases {other} and {id} differ only in case; delete or \
                 rename one of them first"
            ));
        }

        if lower_case.is_none() {
            return Ok(());
        }
        if !mount.case_insensitive_aliases {
            return invalid(format!(
                "cannot be disabled, because the name of the entity alias {id} has an upper-case \
                 letter and its logins might no longer match it; rename or delete it first"
            ));
        }

        rows += 1;
        if rows > ALIAS_REINDEX_MAX {
            return invalid(format!(
                "cannot be enabled, because more than {ALIAS_REINDEX_MAX} entity aliases at this \
                 mount have an upper-case letter; rename some of them to lower case first"
            ));
        }

        Ok(txn.insert_in::<EntityKeys>(context.view, &key, &entity, random)?)
    })?;

    Ok(txn)
}

fn for_each_alias(
    context: Context<'_>,
    accessor: &str,
    mut visit: impl FnMut(EntityId, &AliasRecord) -> Result<(), TokenError>,
) -> Result<(), TokenError> {
    let mut after = None;
    loop {
        let page = list::<Entities>(context, after.as_ref(), PAGE_ROWS_MAX)?;
        for entity in &page.records {
            let mut aliases = entity.aliases.iter();
            if let Some(alias) = aliases.find(|alias| alias.mount == accessor) {
                visit(entity.id, alias)?;
            }
        }
        // Only an empty page puts the end of the table into the read set.
        match page.records.last() {
            Some(last) => after = Some(last.id),
            None => return Ok(()),
        }
    }
}
