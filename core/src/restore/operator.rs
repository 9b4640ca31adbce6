//! Keeps a restore from locking its operator out. The tokens that were created since the snapshot
//! cease to exist, and those of the snapshot may all have been revoked.

use super::{Corrections, States, needs_exact};
use crate::{
    barrier::TokenHash,
    mount::MountKind,
    request_error::RequestError,
    state::{Tokens, key_of, range_of, successor},
    token::{self, CallerToken, TokenError, find_by_hash, identify},
    types::{TokenId, limits::PAGE_ROWS_MAX},
};

/// The search for root tokens stops at this many. All but one are spares, in case some are revoked
/// during the restore.
const ROOT_TOKENS_MAX: usize = 8;

/// The ways to authenticate after a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperatorAccess {
    /// Whether the token that requested the restore stays valid.
    pub is_caller_valid: bool,
    /// Whether any root token is valid.
    pub has_root_token: bool,
    /// The paths of the root namespace's auth methods, without those that have no credentials left.
    pub auth_methods: Vec<String>,
}

/// Returns some root tokens that would survive the restore, for [`keep_operator`]. Unless the caller
/// has a root token, this may decrypt every token of the snapshot.
///
/// # Errors
/// The caller's token is invalid, or a state cannot be read.
pub fn find_root_tokens(
    states: States<'_>,
    caller: &TokenId,
) -> Result<Vec<TokenHash>, RequestError> {
    let mut found = Vec::new();
    if identify(states.live, caller)?.is_root() {
        return Ok(found);
    }

    let (mut start, end) = range_of::<Tokens>(&[]);
    while found.len() < ROOT_TOKENS_MAX {
        let range = (start, end.clone());
        let page = states.snapshot.view.peek::<Tokens>(range, PAGE_ROWS_MAX)?;
        let Some(last) = page.last() else { break };
        start = successor(&key_of::<Tokens>(&last.key));

        for row in page.iter().filter(|row| row.value.policies.is_root()) {
            if survives(states, &row.key)? {
                found.push(row.key);
            }
        }
    }
    Ok(found)
}

/// Keeps the caller's token valid if it is a root token, and returns how an operator can
/// authenticate afterwards. It must run last.
///
/// # Errors
/// Nobody could authenticate, the caller's token is invalid, or a state cannot be read.
pub fn keep_operator(
    states: States<'_>,
    caller: &TokenId,
    root_tokens: &[TokenHash],
    out: &mut Corrections<'_>,
) -> Result<OperatorAccess, RequestError> {
    let snapshot = states.snapshot;
    let live = identify(states.live, caller)?;
    let is_in_snapshot = match identify(snapshot, caller) {
        Ok(saved) => is_same_and_enabled(&saved, &live, out),
        Err(TokenError::InvalidToken) => false,
        Err(error) => return Err(error.into()),
    };

    if live.is_root() && !is_in_snapshot {
        let txn = token::insert_as_orphan(snapshot, live.entry(), out.random)?;
        out.write(txn)?;
    }

    let mut has_root_token = live.is_root();
    for hash in root_tokens {
        has_root_token = has_root_token || survives(states, hash)?;
    }

    let table = snapshot.cache.mounts.singleton(snapshot.view)?;
    let auth_methods = table
        .iter()
        .flat_map(|mounts| mounts.iter())
        .filter(|mount| mount.kind() == MountKind::Auth && !mount.closing)
        .filter(|mount| !out.report.unusable_auth_methods.contains(&mount.id))
        .map(|mount| format!("{}/", mount.path.as_str()));

    let access = OperatorAccess {
        is_caller_valid: is_in_snapshot || live.is_root(),
        has_root_token,
        auth_methods: auth_methods.collect(),
    };
    if !access.is_caller_valid && !access.has_root_token && access.auth_methods.is_empty() {
        return Err(needs_exact(
            "nobody could log in after this restore, because the snapshot has no usable auth method, and \
             neither your token nor a valid root token; restore it with a root token, which is kept",
        ));
    }
    Ok(access)
}

fn is_same_and_enabled(saved: &CallerToken, live: &CallerToken, out: &Corrections<'_>) -> bool {
    let disabled = &out.report.disabled_entities;
    let entity = saved.entry().entity_id();
    saved.entry().created_revision() == live.entry().created_revision()
        && entity.is_none_or(|id| !disabled.contains(&id))
}

/// Returns whether a token is valid in both states.
fn survives(states: States<'_>, hash: &TokenHash) -> Result<bool, TokenError> {
    let created = |context| {
        let entry = find_by_hash(context, hash)?;
        Ok::<_, TokenError>(entry.map(|entry| entry.created_revision()))
    };

    let saved = created(states.snapshot)?;
    Ok(saved.is_some() && saved == created(states.live)?)
}
