//! Finds the spellings under which a user's tokens are stored. Before cluster version 7, an LDAP
//! token's source path kept the case of its alias or login, and such a token can be renewed forever.
//!
//! Keys are hashes, so a full search reads one record for each user who has a token at the mount. Nothing
//! that it reads enters the read set, because logins must not delay a revocation.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{Context, source_path::username_with_spellings};
use crate::{
    barrier::NameChain,
    policy::has_capitals,
    state::{
        BatchLeases, LeaseQuotas, Leases, ReadError, Row, SharedTable, TokenLeases, Tokens, View,
        key_of, range_of, successor,
    },
    types::limits::SPELLING_CACHE_AGE_MS_MAX,
};

/// The first segments of a mount's usernames that have capitals, by their lower-case form.
pub(crate) type CapitalizedNames = BTreeMap<String, Vec<String>>;

/// Returns the spellings of `prefix` under which service tokens are stored, if it has a username
/// that can have several. It may be a whole lease ID.
pub(crate) fn token_spellings(
    context: Context<'_>,
    prefix: &str,
) -> Result<BTreeSet<String>, ReadError> {
    search(context, prefix, None, token_path)
}

/// Like [`token_spellings`], but shares one full search between requests, so that walking a mount's
/// leases takes linear time.
pub(crate) fn cached_token_spellings(
    context: Context<'_>,
    prefix: &str,
) -> Result<BTreeSet<String>, ReadError> {
    let Some(name) = username_with_spellings(context, prefix)? else {
        return Ok(BTreeSet::new());
    };
    let view = context.view.fork();
    if !view.is_committed(view.revision()) {
        return token_spellings(context, prefix);
    }

    let mut segments = prefix.split('/');
    let logins = Vec::from_iter(segments.by_ref().take(name.segment)).join("/");
    let lower_case = segments.next().unwrap_or_default().to_lowercase();

    let now = context.now.get();
    let (_, names) = context.cache.spellings.get(
        &view,
        logins.clone(),
        |(searched, _)| now.abs_diff(*searched) < SPELLING_CACHE_AGE_MS_MAX,
        || Ok((now, Arc::new(capitalized_names(&view, &logins)?))),
    )?;

    let mut spellings = BTreeSet::new();
    for first in names
        .get(&lower_case)
        .into_iter()
        .flatten()
        .chain([&lower_case])
    {
        spellings.extend(search(context, prefix, Some(first.as_str()), token_path)?);
    }
    Ok(spellings)
}

/// Finds the names under the path `logins`. A new token has capitals only if a quota has them, so the
/// result depends only on the quotas.
fn capitalized_names(view: &View<'_>, logins: &str) -> Result<CapitalizedNames, ReadError> {
    let quotas = view
        .get::<LeaseQuotas>(&())?
        .into_iter()
        .flat_map(|row| row.value.quotas);
    let mut paths: Vec<_> = quotas
        .map(|quota| quota.path.normalized().to_owned())
        .collect();

    let depth = logins.split('/').count();
    let (mut start, end) = range_of::<TokenLeases>(hash_segments(view, logins, depth).as_bytes());
    while let Some(row) = view.peek::<TokenLeases>((start, end.clone()), 1)?.pop() {
        let user: NameChain = row
            .key
            .names()
            .take(view.namespace().depth() + depth + 1)
            .collect();
        (_, start) = range_of::<TokenLeases>(user.as_bytes());
        paths.extend(token_path(view, &row)?);
    }

    let mut names = CapitalizedNames::new();
    for name in paths.iter().filter_map(|path| path.split('/').nth(depth)) {
        if has_capitals(name) {
            names
                .entry(name.to_lowercase())
                .or_default()
                .push(name.to_owned());
        }
    }
    Ok(names)
}

fn token_path(view: &View<'_>, row: &Row<TokenLeases>) -> Result<Option<String>, ReadError> {
    Ok(view
        .peek_row::<Tokens>(&row.value)?
        .map(|token| token.value.path))
}

/// Like [`token_spellings`], for the batch tokens that own leases.
pub(super) fn batch_lease_spellings(
    context: Context<'_>,
    prefix: &str,
) -> Result<BTreeSet<String>, ReadError> {
    search::<BatchLeases>(context, prefix, None, |view, row| {
        let lease = view.peek_row::<Leases>(&row.key.1)?;
        Ok(lease
            .and_then(|lease| lease.value.batch)
            .map(|owner| owner.path))
    })
}

/// Searches an index whose keys start with the hashes of a source path. `first_segment` limits the
/// search to the usernames that start with exactly that segment.
fn search<T: SharedTable>(
    context: Context<'_>,
    prefix: &str,
    first_segment: Option<&str>,
    source_path: impl Fn(&View<'_>, &Row<T>) -> Result<Option<String>, ReadError>,
) -> Result<BTreeSet<String>, ReadError> {
    let mut spellings = BTreeSet::new();
    let Some(name) = username_with_spellings(context, prefix)? else {
        return Ok(spellings);
    };

    let view = context.view;
    let depth = prefix.split('/').count();
    let searched = prefix.split('/').take(name.segment).chain(first_segment);
    let (mut start, end) = range_of::<T>(view.name_chain(searched).as_bytes());

    while let Some(row) = view.peek::<T>((start, end.clone()), 1)?.pop() {
        start = successor(&key_of::<T>(&row.key));
        let Some(path) = source_path(view, &row)? else {
            continue;
        };

        let stored_depth = path.split('/').count();
        let mismatch = path
            .split('/')
            .zip(prefix.split('/'))
            .position(|(stored, given)| stored.to_lowercase() != given.to_lowercase());
        if mismatch.is_none() {
            let segments = path
                .split('/')
                .take(depth)
                .chain(prefix.split('/').skip(stored_depth));
            spellings.insert(Vec::from_iter(segments).join("/"));
        }

        // Skip the other rows that share the segments which decided the comparison.
        let decisive = mismatch.map_or(depth, |index| index + 1);
        if decisive <= stored_depth {
            let (_, next) = range_of::<T>(hash_segments(view, &path, decisive).as_bytes());
            start = start.max(next);
        }
    }

    Ok(spellings)
}

fn hash_segments(view: &View<'_>, path: &str, count: usize) -> NameChain {
    view.name_chain(path.split('/').take(count))
}
