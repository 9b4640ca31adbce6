//! Finds the spellings under which a user's tokens are stored. Before cluster version 7, an LDAP
//! token's source path kept the case of its alias or login, and such a token can be renewed forever.
//!
//! Keys are hashes, so a search reads one record for each user who has a token at the mount. Nothing
//! that it reads enters the read set, because logins must not delay a revocation.

use std::collections::BTreeSet;

use super::{Context, source_path::username_with_spellings};
use crate::{
    barrier::NameChain,
    state::{
        BatchLeases, Leases, ReadError, Row, Table, TokenLeases, Tokens, View, key_of, range_of,
        successor,
    },
};

/// Returns the spellings of `prefix` under which service tokens are stored, if it has a username
/// that can have several. It may be a whole lease ID.
pub(crate) fn token_spellings(
    context: Context<'_>,
    prefix: &str,
) -> Result<BTreeSet<String>, ReadError> {
    search::<TokenLeases>(context, prefix, |view, row| {
        Ok(view
            .peek_row::<Tokens>(&row.value)?
            .map(|token| token.value.path))
    })
}

/// Like [`token_spellings`], for the batch tokens that own leases.
pub(super) fn batch_lease_spellings(
    context: Context<'_>,
    prefix: &str,
) -> Result<BTreeSet<String>, ReadError> {
    search::<BatchLeases>(context, prefix, |view, row| {
        let lease = view.peek_row::<Leases>(&row.key.1)?;
        Ok(lease
            .and_then(|lease| lease.value.batch)
            .map(|owner| owner.path))
    })
}

/// Searches an index whose keys start with the hashes of a source path.
fn search<T: Table>(
    context: Context<'_>,
    prefix: &str,
    source_path: impl Fn(&View<'_>, &Row<T>) -> Result<Option<String>, ReadError>,
) -> Result<BTreeSet<String>, ReadError> {
    let mut spellings = BTreeSet::new();
    let Some(name) = username_with_spellings(context, prefix)? else {
        return Ok(spellings);
    };

    let view = context.view;
    let depth = prefix.split('/').count();
    let (mut start, end) = range_of::<T>(hash_segments(view, prefix, name.segment).as_bytes());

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
    view.barrier().name_chain(path.split('/').take(count))
}
