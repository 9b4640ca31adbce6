//! The spelling of a source path that ends in a case-insensitive username, such as
//! `auth/ldap/login/JDoe`. One prefix must reach all of the user's tokens, however it is written.

use super::{
    Context,
    entry::is_revoked_by_path,
    stored_spellings::{batch_lease_spellings, token_spellings},
};
use crate::{
    identity::{self, EntityLookup},
    mount::mount_for_path,
    policy::{NameInPath, has_capitals},
    state::ReadError,
    types::Path,
};

const LOGIN: &str = "/login/";

/// Returns the path under which a login's token is recorded. A quota from before cluster version 7
/// counts it only under the spelling of its alias.
pub(super) fn for_login(
    context: Context<'_>,
    path: &str,
    alias: &str,
) -> Result<String, ReadError> {
    let path = with_alias_spelling(path, alias);

    let normalized = normalize_source_path(context, &path)?;
    let keeps_spelling = normalized == path || has_quota(context, &path)?;

    Ok(if keeps_spelling { path } else { normalized })
}

/// Returns whether a lease count quota counts exactly this spelling.
fn has_quota(context: Context<'_>, path: &str) -> Result<bool, ReadError> {
    let chain = context.view.name_chain(path.split('/'));
    let record = context.cache.lease_quotas.singleton(context.view)?;

    Ok(record.is_some_and(|record| {
        record
            .quotas
            .iter()
            .any(|quota| quota.chain == chain && quota.username_segment.is_none())
    }))
}

/// Returns a login's path with its username in lower case, and any other path unchanged.
pub(crate) fn normalize_source_path(context: Context<'_>, path: &str) -> Result<String, ReadError> {
    Ok(username(context, path)?.map_or_else(|| path.to_owned(), |name| name.normalize(path)))
}

fn username(context: Context<'_>, path: &str) -> Result<Option<NameInPath>, ReadError> {
    if path.starts_with("auth/") && path.contains(LOGIN) {
        NameInPath::find(context, path)
    } else {
        Ok(None)
    }
}

/// Finds the username in a login's path, if tokens can be stored under several spellings of it.
/// Userpass has always recorded names in lower case.
pub(crate) fn username_with_spellings(
    context: Context<'_>,
    path: &str,
) -> Result<Option<NameInPath>, ReadError> {
    let Some(name) = username(context, path)? else {
        return Ok(None);
    };

    if let Ok(path) = Path::parse(path)
        && mount_for_path(context, &path)?.is_some_and(|mount| mount.backend == "userpass")
    {
        return Ok(None);
    }
    Ok(Some(name))
}

/// Returns whether a batch token or waiting login from revision `created`, with capitals in its
/// username, is revoked under the name in lower case. A revocation cannot find their spellings.
pub(super) fn is_revoked_in_lower_case(
    context: Context<'_>,
    path: &str,
    created: u64,
) -> Result<bool, ReadError> {
    if !path
        .split_once(LOGIN)
        .is_some_and(|(_, name)| has_capitals(name))
    {
        return Ok(false);
    }

    let path = normalize_source_path(context, path)?;
    let hashes = context.view.name_chain(path.split('/'));
    is_revoked_by_path(context, context.namespace(), (&path, &hashes), created)
}

/// Returns the distinct spellings under which the tokens of a prefix can be recorded: as given, in
/// lower case, and as stored records have it. The alias's spelling is included, because logins
/// were recorded under it before cluster version 7.
pub(crate) fn source_path_spellings(
    context: Context<'_>,
    prefix: &Path,
) -> Result<Vec<String>, ReadError> {
    let given = prefix.as_str();
    let mut spellings = vec![given.to_owned(), normalize_source_path(context, given)?];
    spellings.extend(token_spellings(context, given)?);
    spellings.extend(batch_lease_spellings(context, given)?);

    // The user's logins must not delay the revocation.
    let untracked_view = context.view.fork();
    let untracked = Context {
        view: &untracked_view,
        ..context
    };

    if let Some((_, name)) = given.rsplit_once(LOGIN)
        && let Some(mount) = mount_for_path(untracked, prefix)?
        && let Some(entity) = identity::find(untracked, EntityLookup::Alias(&mount.accessor, name))?
    {
        let aliases = entity
            .aliases
            .iter()
            .filter(|alias| alias.mount == mount.accessor);
        spellings.extend(aliases.map(|alias| with_alias_spelling(given, &alias.name)));
    }

    spellings.sort();
    spellings.dedup();
    Ok(spellings)
}

fn with_alias_spelling(path: &str, alias: &str) -> String {
    match path.rsplit_once(LOGIN) {
        Some((mount, name)) if name.to_lowercase() == alias.to_lowercase() => {
            format!("{mount}{LOGIN}{alias}")
        }
        _ => path.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::with_alias_spelling;

    #[test]
    fn only_the_username_takes_the_spelling_of_the_alias() {
        assert_eq!(
            with_alias_spelling("auth/Staff/login/ANN", "ann"),
            "auth/Staff/login/ann"
        );
        assert_eq!(
            with_alias_spelling("auth/github/login", "Login"),
            "auth/github/login"
        );
    }
}
