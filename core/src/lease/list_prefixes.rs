//! The key prefixes of a listing. There are several if a user's tokens are stored under several
//! spellings of their name, or if the keys of child namespaces must be skipped.

use std::collections::BTreeSet;

use super::{LeaseError, LeaseListScope, ListLeases, misdirected};
use crate::{
    barrier::NameChain,
    namespace,
    state::{
        Credentials, Leases, LeasesByToken, Namespaces, ReadError, SharedTable, View, key_of,
        range_of, successor,
    },
    token::{self, Permit},
    types::NamespaceId,
};

/// Disjoint key prefixes, in storage order.
pub(super) enum KeyPrefixes {
    /// These prefixes, which contain no other namespace.
    Fixed(BTreeSet<NameChain>),
    /// The first path segments of a namespace that has children. They are found one at a time.
    TopLevel,
}

impl KeyPrefixes {
    /// Finds the prefixes of a listing, and checks that the cursor belongs to it.
    pub(super) fn find(
        permit: &Permit<'_, ListLeases>,
        after: Option<&NameChain>,
    ) -> Result<Self, LeaseError> {
        let context = permit.context;
        let Some(prefix) = permit.action.prefix() else {
            let chain = context.namespace().chain();
            check_cursor(after, &chain)?;

            return Ok(if namespace::has_children(context.view)? {
                Self::TopLevel
            } else {
                Self::Fixed([chain].into())
            });
        };
        if after.is_none() {
            misdirected::check_listing(permit, prefix)?;
        }

        let normalized = token::normalize_source_path(context, prefix.as_str())?;

        // The cursor can be in a spelling whose last token has gone since.
        let name = token::username_with_spellings(context, &normalized)?;
        let depth = name.map_or_else(|| prefix.segments().count(), |name| name.segment);
        let common = context.view.name_chain(normalized.split('/').take(depth));
        check_cursor(after, &common)?;

        // Only a caller with `sudo` sees tokens.
        let mut spellings = BTreeSet::from([normalized]);
        if permit.has_sudo() {
            spellings.extend(token::cached_token_spellings(context, prefix.as_str())?);
        }

        Ok(Self::Fixed(
            spellings
                .iter()
                .map(|spelling| context.view.name_chain(spelling.split('/')))
                .collect(),
        ))
    }

    /// Returns the first prefix that follows `finished` and can have keys after the cursor.
    pub(super) fn next(
        &self,
        permit: &Permit<'_, ListLeases>,
        scope: LeaseListScope,
        after: Option<&NameChain>,
        finished: Option<&NameChain>,
    ) -> Result<Option<NameChain>, ReadError> {
        match self {
            Self::Fixed(prefixes) => Ok(prefixes
                .iter()
                .filter(|prefix| Some(*prefix) > finished)
                .find(|prefix| {
                    after.is_none_or(|after| after < *prefix || after.starts_with(prefix))
                })
                .cloned()),
            Self::TopLevel => {
                let after = finished
                    .map(NameChain::last_below)
                    .or_else(|| after.cloned());
                next_top_level(
                    permit,
                    scope,
                    after.unwrap_or_else(|| permit.context.namespace().chain()),
                )
            }
        }
    }
}

fn check_cursor(after: Option<&NameChain>, prefix: &NameChain) -> Result<(), LeaseError> {
    if after.is_some_and(|after| !after.starts_with(prefix)) {
        return Err(LeaseError::argument(
            "page_token",
            "does not belong to a listing of this prefix",
        ));
    }

    Ok(())
}

/// Returns the first segment of the namespace's next key. Skipping a child takes one step, and its ID
/// never becomes a cursor.
fn next_top_level(
    permit: &Permit<'_, ListLeases>,
    scope: LeaseListScope,
    mut after: NameChain,
) -> Result<Option<NameChain>, ReadError> {
    let view = permit.context.view;
    let depth = view.namespace().depth();

    while let Some(key) = next_key(permit, scope, &after)? {
        let prefix: NameChain = key.names().take(depth + 1).collect();
        let id = key
            .names()
            .nth(depth)
            .and_then(|name| NamespaceId::from_slice(name.as_bytes()));

        match id {
            Some(id) if view.peek_revision::<Namespaces>(&id)?.is_some() => {
                after = prefix.last_below().max(key)
            }
            _ => return Ok(Some(prefix)),
        }
    }

    Ok(None)
}

/// Returns the next key of the namespace or a descendant, in the tables that the listing reads.
fn next_key(
    permit: &Permit<'_, ListLeases>,
    scope: LeaseListScope,
    after: &NameChain,
) -> Result<Option<NameChain>, ReadError> {
    let view = permit.context.view;
    let ids = view.namespace().ids();

    if scope == LeaseListScope::Managed && !permit.has_sudo() {
        let owner = *permit.caller.entry().hash();
        let prefix = [owner.as_bytes(), ids].concat();
        let found = key_after::<LeasesByToken>(view, &prefix, &(owner, after.clone()))?;
        return Ok(found.map(|(_, key)| key));
    }

    let lease = key_after::<Leases>(view, ids, after)?;
    let credential = key_after::<Credentials>(view, ids, after)?;
    Ok(lease.into_iter().chain(credential).min())
}

fn key_after<T: SharedTable>(
    view: &View<'_>,
    prefix: &[u8],
    after: &T::Key,
) -> Result<Option<T::Key>, ReadError> {
    let range = (successor(&key_of::<T>(after)), range_of::<T>(prefix).1);
    Ok(view.peek_keys::<T>(range, 1)?.pop().map(|(key, _)| key))
}
