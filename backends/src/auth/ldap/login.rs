//! Logs users in, and checks them again when their tokens are renewed.

use std::collections::BTreeSet;

use aws_lc_rs::digest::{Context, SHA256};
use prost::Message;
use tenure_core::{
    identity::{self, EntityLookup},
    request_error::RequestError,
    token::{ErrorKind, TokenError, TokenPrecondition},
    types::Meta,
};
use zeroize::Zeroizing;

use super::{
    account,
    config::Config,
    mapping,
    names::{self, lockout_name},
};
use crate::{
    backend::{Login, Reply},
    errors::{NOT_CONFIGURED, UNREACHABLE, external_rejection, external_unreachable},
    external_call::{ExternalCall, ExternalResult},
    fields::{Field, FieldKind},
    identity::barred,
    ldap::{ACCOUNT_VERSION_ATTRIBUTES, LdapAccount, LdapCall, LdapEntry, LdapOutcome},
    limits::LDAP_GROUPS_QUICK_MAX,
    request::Request,
};

pub(super) const PASSWORD: Field = Field::new("password", FieldKind::Text, "The user's password.")
    .required()
    .secret();

const SEE_LOG: &str = "see the server log for the LDAP error";

const WRONG_ADDRESS: RequestError = RequestError::new(
    ErrorKind::PermissionDenied,
    "PERMISSION_DENIED",
    "permission denied: the client's address is outside token_bound_cidrs",
);

/// The data stored with a token for renewal. It does not include the password.
#[derive(prost::Message)]
#[prost(skip_debug)]
struct Renewal {
    #[prost(string, tag = "1")]
    username: String,
    /// A digest of what must be the same at a renewal. See [`fingerprint`].
    #[prost(bytes = "vec", tag = "2")]
    fingerprint: Vec<u8>,
}

pub(super) fn log_in(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = request.get::<Config>("")?.ok_or(NOT_CONFIGURED)?;
    let username = request.segments("username").join("/");
    if username.trim() != username {
        let problem = "must not start or end with a space";
        return Err(RequestError::argument("username", problem));
    }

    // A directory treats a bind without a password as anonymous, and reports success.
    let password = Zeroizing::new(request.text(&PASSWORD)?.unwrap_or_default());
    if password.is_empty() {
        return Err(RequestError::argument(PASSWORD.name, "must not be empty"));
    }

    require_same_config(request, &config)?;
    if !config
        .token
        .to_params()?
        .bound_cidrs
        .allows(request.context.remote)
    {
        return Err(WRONG_ADDRESS);
    }

    let call = config.call(&username, Some(password))?;
    let mut name = username.clone();
    check_lockout(request, &config, &name)?;

    // An account with several usernames has one lockout count, so find it before the bind.
    if config.searches_first() && call.user_filter.username_items().len() > 1 {
        let lookup = LdapCall {
            password: None,
            is_lookup: true,
            ..call.clone()
        };
        let LdapOutcome::Found(account) = call_directory(request, lookup)? else {
            return Err(count_failure(request, &name, false)?);
        };
        if let Some(own) = account.user.texts(&config.userattr).next() {
            own.clone_into(&mut name);
            check_lockout(request, &config, &name)?;
        }
    }

    let account = match call_directory(request, call)? {
        LdapOutcome::Found(account) => account,
        outcome => {
            let is_found = matches!(outcome, LdapOutcome::Denied { exists: true });
            return Err(count_failure(request, &name, is_found)?);
        }
    };

    let alias = names::alias(request, &config, &username, account)?;
    if alias.is_disabled {
        // The password was correct.
        request.cancel_login_attempt();
        return Err(TokenError::WrongCredentials.into());
    }

    if let Some(bar) = names::avoided_bar(request, &config, &username, account, &alias.name)? {
        request.cancel_login_attempt();
        let error = RequestError::from(TokenError::WrongCredentials);
        return Err(error.with_log_warning(barred::log_warning(request, bar)));
    }

    names::check_mfa_coverage(request, &config, &username, account, &alias.name)?;

    Ok(Reply {
        login: Some(login(request, &config, &username, alias.name, account)?),
        ..Reply::default()
    })
}

/// Fails if the name is locked. Only the directory knows whether the user exists, so this checks
/// both kinds of lock. It ends with the kind that a rejected bind would count towards.
fn check_lockout(
    request: &mut Request<'_>,
    config: &Config,
    name: &str,
) -> Result<(), RequestError> {
    let exists = config.searches_first() || has_entity(request, name)?;
    let name = lockout_name(name);
    request.begin_login_attempt(&name, &name, !exists)?;
    request.begin_login_attempt(&name, &name, exists)
}

/// Returns the error that counts a failed login for the name.
fn count_failure(
    request: &mut Request<'_>,
    name: &str,
    is_found: bool,
) -> Result<RequestError, RequestError> {
    let exists = is_found || has_entity(request, name)?;
    let name = lockout_name(name);
    request.begin_login_attempt(&name, &name, exists)?;
    Ok(TokenError::WrongCredentials.into())
}

fn has_entity(request: &Request<'_>, name: &str) -> Result<bool, RequestError> {
    for name in [name, &lockout_name(name)] {
        let alias = EntityLookup::Alias(&request.mount.accessor, name);
        if identity::find(request.context, alias)?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Searches for the user and the groups again, without binding as the user.
pub(super) fn renew(request: &mut Request<'_>, renewal: &[u8]) -> Result<Login, RequestError> {
    let no_login = || RequestError::from(TokenError::from(TokenPrecondition::NoLogin));
    let changed = || {
        no_login().with_message(
            "the token cannot be renewed: its directory account has changed, is disabled or \
             cannot be found; log in again",
        )
    };

    let username = Renewal::decode(renewal).map_err(|_| no_login())?.username;
    let config = request.get::<Config>("")?.ok_or_else(no_login)?;
    let outcome = match call_directory(request, config.call(&username, None)?) {
        // Many directories reject anonymous searches, so only a new login can succeed.
        Err(error) if error.kind == ErrorKind::FailedPrecondition && config.binddn.is_empty() => {
            return Err(changed());
        }
        outcome => outcome?,
    };

    match outcome {
        LdapOutcome::Found(account) if !account::is_disabled(account, request.context.now) => {
            let alias = names::alias(request, &config, &username, account)?;
            if alias.is_disabled {
                return Err(changed());
            }

            let login = login(request, &config, &username, alias.name, account)?;
            (login.renewal == renewal)
                .then_some(login)
                .ok_or_else(changed)
        }
        _ => Err(changed()),
    }
}

/// Fails if the configuration differs from that of the request's first plan. Another configuration
/// would be another call, which would bind as the user a second time.
fn require_same_config(request: &Request<'_>, config: &Config) -> Result<(), RequestError> {
    let encoded = Zeroizing::new(config.encode_to_vec());
    match request.remember("ldap config", || Some(encoded.clone())) {
        Some(first) if first == encoded => Ok(()),
        _ => Err(UNREACHABLE.with_message("the configuration changed during the login; try again")),
    }
}

/// Returns [`LdapOutcome::Found`] or [`LdapOutcome::Denied`]. The caller may be unauthenticated, so
/// errors do not describe the directory.
fn call_directory<'a>(
    request: &Request<'a>,
    call: LdapCall,
) -> Result<&'a LdapOutcome, RequestError> {
    match request.call_external(ExternalCall::Ldap(Box::new(call)))? {
        ExternalResult::Ldap(LdapOutcome::Failed) => Err(external_rejection(SEE_LOG)),
        ExternalResult::Ldap(LdapOutcome::Unreachable) => Err(external_unreachable(SEE_LOG)),
        // Clients retry an outage at once, which would repeat the bind.
        ExternalResult::Ldap(LdapOutcome::BindInterrupted) => Err(external_rejection("")
            .with_message("the directory did not respond to the password check; log in again")),
        ExternalResult::Ldap(outcome) => Ok(outcome),
        _ => Err(UNREACHABLE),
    }
}

/// Returns a digest of the alias, and of the attributes that change with the account's password.
fn fingerprint(
    config: &Config,
    alias: &str,
    user: &LdapEntry,
    groups: &BTreeSet<String>,
) -> Vec<u8> {
    let mut digest = Context::new(&SHA256);
    let mut add = |bytes: &[u8]| {
        digest.update(&(bytes.len() as u64).to_be_bytes());
        digest.update(bytes);
    };
    add(alias.as_bytes());
    for name in ACCOUNT_VERSION_ATTRIBUTES {
        add(&user.values(name).concat());
    }
    // Without a service account, a login searches as the user and a renewal anonymously. A group
    // that the renewal cannot see must not count as one that the user has left.
    if config.binddn.is_empty() && !config.anonymous_group_search {
        groups.iter().for_each(|group| add(group.as_bytes()));
    }
    digest.finish().as_ref().to_vec()
}

fn login(
    request: &Request<'_>,
    config: &Config,
    username: &str,
    alias: String,
    account: &LdapAccount,
) -> Result<Login, RequestError> {
    let mut groups = account::group_names(config, account);
    let renewal = Renewal {
        username: username.to_owned(),
        fingerprint: fingerprint(config, &alias, &account.user, &groups),
    };

    let mappings = names::mappings(request, config, username, account)?;
    groups.extend(mappings.iter().flat_map(|user| user.groups.iter().cloned()));
    if groups.len() > LDAP_GROUPS_QUICK_MAX {
        request.begin_slow_plan()?;
    }

    let mut params = config.token.to_params()?;
    let mapped_policies = mapping::policies(request, config, mappings, &groups)?;
    params.policies = params.policies.union(&mapped_policies);
    params.group_aliases = Some(groups.into_iter().collect());
    params.display_name = username.to_owned();

    let meta = |entries: &[(&str, &str)]| {
        let entries = entries.iter();
        Meta::new(entries.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())))
            .map_err(|error| RequestError::argument("username", error))
    };
    params.meta = meta(&[("username", username)])?;
    params.alias_meta = meta(&[
        ("name", username),
        ("rawUsername", username),
        ("effectiveUsername", &alias),
    ])?;

    Ok(Login {
        alias,
        token_params: params,
        renewal: renewal.encode_to_vec(),
    })
}
