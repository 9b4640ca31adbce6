//! Finds the entity, the mappings and the lockout count of an account. None of them may depend on
//! which of the account's usernames was typed.

use std::collections::BTreeSet;

use tenure_core::{
    identity::{self, EntityLookup, MfaConstraints, ResolvedEntity},
    request_error::RequestError,
    state::{BarId, ReadError},
};
use unicode_normalization::UnicodeNormalization;

use super::{config::Config, mapping::User};
use crate::{
    errors::{LOGIN_DENIED, external_rejection},
    ldap::{LdapAccount, LdapEntry, dn},
    request::Request,
};

/// Returns the name under which failed logins are counted. Directories treat the spellings that
/// share one as equal (RFC 4518).
pub(super) fn lockout_name(username: &str) -> String {
    let folded = username.nfkc().collect::<String>().to_lowercase();
    Vec::from_iter(folded.split_whitespace()).join(" ")
}

/// The alias of a login.
pub(super) struct Alias {
    pub name: String,
    /// Whether one of the account's names belongs to a disabled entity.
    pub is_disabled: bool,
}

/// Returns the first of the account's names that has an entity, or else its first name.
pub(super) fn alias(
    request: &Request<'_>,
    config: &Config,
    username: &str,
    account: &LdapAccount,
) -> Result<Alias, RequestError> {
    let names = alias_names(config, username, &account.user, &account.usernames);
    let mut existing = None;
    let mut is_disabled = false;
    for name in &names {
        let lookup = EntityLookup::Alias(&request.mount.accessor, name);
        if let Some(entity) = identity::find(request.context, lookup)? {
            existing = existing.or(Some(name));
            is_disabled |= entity.disabled;
        }
    }

    // A name that another entry also claims selects no entity, but must still deny the login.
    if !account.ambiguous_usernames.is_empty() {
        for name in alias_names(
            config,
            username,
            &account.user,
            &account.ambiguous_usernames,
        ) {
            let lookup = EntityLookup::Alias(&request.mount.accessor, &name);
            let entity = identity::find(request.context, lookup)?;
            is_disabled |= entity.is_some_and(|entity| entity.disabled);
        }
    }

    let Some(name) = existing.or(names.first()).cloned() else {
        let problem = "the user's entry has no readable value for userattr";
        return Err(logged_rejection(problem));
    };
    Ok(Alias { name, is_disabled })
}

/// Fails if another of the account's names belongs to an entity that needs a second factor which the
/// login as `alias` would not need.
pub(super) fn check_mfa_coverage(
    request: &Request<'_>,
    config: &Config,
    username: &str,
    account: &LdapAccount,
    alias: &str,
) -> Result<(), RequestError> {
    let context = request.context;
    if context
        .cache
        .mfa_enforcements
        .singleton(context.view)?
        .is_none()
    {
        return Ok(());
    }

    let own = constraints(request, alias)?;
    for other in other_names(config, username, account, alias) {
        if constraints(request, &other)?
            .keys()
            .any(|name| !own.contains_key(name))
        {
            return Err(LOGIN_DENIED.with_log_warning(format!(
                "LDAP login failed: the alias {alias:?} would avoid a login enforcement of the \
                 same account's alias {other:?}; merge their entities, or rename the alias"
            )));
        }
    }

    Ok(())
}

/// Returns the bar on another of the account's names that the login as `alias` would avoid.
pub(super) fn avoided_bar(
    request: &Request<'_>,
    config: &Config,
    username: &str,
    account: &LdapAccount,
    alias: &str,
) -> Result<Option<BarId>, ReadError> {
    for other in other_names(config, username, account, alias) {
        let own = constraints(request, alias)?;
        let bar = identity::avoided_bar(request.context, (request.mount, alias), &other, &own)?;
        if bar.is_some() {
            return Ok(bar);
        }
    }

    Ok(None)
}

fn constraints(request: &Request<'_>, name: &str) -> Result<MfaConstraints, ReadError> {
    let context = request.context;
    let entity = identity::find(context, EntityLookup::Alias(&request.mount.accessor, name))?
        .map(|record| ResolvedEntity::new(context, record))
        .transpose()?;

    identity::login_constraints(context, (request.mount, name), entity.as_ref())
}

/// Returns every name but `alias` under which the account may have had an alias.
fn other_names(
    config: &Config,
    username: &str,
    account: &LdapAccount,
    alias: &str,
) -> BTreeSet<String> {
    let usernames = [&account.usernames[..], &account.ambiguous_usernames[..]].concat();

    alias_names(config, username, &account.user, &usernames)
        .into_iter()
        .flat_map(|name| [lockout_name(&name), name])
        .filter(|name| name != alias)
        .collect()
}

/// Returns the names that the account's alias can have, in order of preference.
fn alias_names(
    config: &Config,
    username: &str,
    user: &LdapEntry,
    usernames: &[String],
) -> Vec<String> {
    let usernames = usernames.iter().map(String::as_str);
    // Only the first value of `userattr` is known to be unique, unless a search has confirmed others.
    let in_userattr = |name: &&str| user.spelling(&config.userattr, name).is_some();
    if !config.username_as_alias {
        let names = user
            .texts(&config.userattr)
            .take(1)
            .chain(usernames.filter(in_userattr));
        return names.map(str::to_owned).collect();
    }
    // As in Vault, a DN that starts with `userattr` supplies the spelling.
    let first = dn::components(&user.dn)
        .into_iter()
        .flatten()
        .next()
        .filter(|(name, _)| name.eq_ignore_ascii_case(&config.userattr));
    let others = usernames.filter(|name| first.is_none() || in_userattr(name));
    [first.as_ref().map_or(username, |(_, value)| value)]
        .into_iter()
        .chain(others)
        .map(|name| config.mapping_name(name))
        .collect()
}

/// Returns the mappings of all of the account's usernames, because any of them can deny access.
pub(super) fn mappings(
    request: &Request<'_>,
    config: &Config,
    username: &str,
    account: &LdapAccount,
) -> Result<Vec<User>, RequestError> {
    let own = if config.username_as_alias {
        alias_names(config, username, &account.user, &account.usernames)
    } else {
        Vec::new()
    };
    let names: BTreeSet<_> = own
        .iter()
        .chain(&account.usernames)
        .map(String::as_str)
        .chain([username])
        .map(|name| config.mapping_name(name))
        .collect();

    for name in &account.ambiguous_usernames {
        let name = config.mapping_name(name);
        if !names.contains(&name) && request.get::<User>(name.as_str())?.is_some() {
            let problem = format!("userfilter matches several entries for users/{name}");
            return Err(logged_rejection(&problem));
        }
    }

    let mut mappings = Vec::new();
    for name in names {
        mappings.extend(request.get::<User>(name.as_str())?);
    }
    Ok(mappings)
}

fn logged_rejection(problem: &str) -> RequestError {
    external_rejection(problem).with_log_warning(format!("LDAP login failed: {problem}"))
}
