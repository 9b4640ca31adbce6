//! Resolves a lease ID to a valid lease. This is the only module that decides whether a lease is
//! valid.

use std::collections::{BTreeMap, btree_map::Entry};

use super::{
    LeaseError,
    location::{LeaseLocation, locate},
};
use crate::{
    barrier::{NameChain, TokenHash},
    state::{Event, EventKind, EventSubject, Leases, PrefixTombstones, Row},
    token::{
        Action, CallerToken, Context, Permit, TokenEntry, batch_token_valid_until, find_by_hash,
    },
    types::{Accessor, DisplayName, LeaseId, RoleName, UnixMillis},
};

/// A lease that has been checked to be valid.
pub(super) struct ValidLease {
    pub(super) row: Row<Leases>,
    /// Accessor of the owning token. A batch token has none.
    pub(super) accessor: Option<Accessor>,
    /// Display name of the owning token.
    pub(super) name: DisplayName,
    /// Role that the owning token was created with.
    pub(super) role: Option<RoleName>,
    /// When the owning token or one of its ancestors expires.
    pub(super) token_expires: Option<UnixMillis>,
}

impl ValidLease {
    /// Returns the event for a grant or renewal at `now`.
    pub(super) fn event(&self, kind: EventKind, now: UnixMillis) -> Event {
        let record = &self.row.value;
        Event {
            namespace: record.namespace.clone(),
            kind,
            subject: EventSubject::Lease(record.id.clone()),
            at: now,
            token: Some(record.token),
            owner: self.accessor.clone(),
            expires: Some(record.expires),
        }
    }

    /// Returns whether the caller owns this lease.
    pub(super) fn is_owned_by(&self, caller: &CallerToken) -> bool {
        self.row.value.token == *caller.entry().hash()
    }
}

/// Returns a valid lease that the caller may manage: its own, or with `sudo` any. Unknown and
/// terminated leases, and those of other tokens, all produce the same error.
pub(super) fn resolve<A: Action>(
    permit: &Permit<'_, A>,
    id: &LeaseId,
) -> Result<ValidLease, LeaseError> {
    let context = permit.context;
    let caller = permit.caller.entry();
    let LeaseLocation { key, has_sudo } = locate(permit, id)?;
    let lease = match context.view.get::<Leases>(&key)? {
        // The permit's caller was validated in this view, so its rows need not be read again.
        Some(row) if row.value.token == *caller.hash() && row.value.batch.is_none() => {
            let is_valid = !row.value.is_issuing() && !is_terminated(context, &row);
            is_valid.then(|| with_owner(row, caller)).flatten()
        }
        Some(row) => validate(context, row)?,
        None => None,
    };
    lease
        .filter(|lease| has_sudo || lease.is_owned_by(&permit.caller))
        .ok_or_else(|| LeaseError::not_found(permit, id))
}

/// Returns the lease if it is valid, regardless of its owner.
pub(super) fn find(context: Context<'_>, id: &LeaseId) -> Result<Option<ValidLease>, LeaseError> {
    let key = context.view.name_chain(id.segments());
    match context.view.get::<Leases>(&key)? {
        Some(row) => validate(context, row),
        None => Ok(None),
    }
}

/// Returns the row's lease if it is valid. Everything that the result depends on enters the view's
/// read set, so a transaction built on it conflicts with any change.
pub(super) fn validate(
    context: Context<'_>,
    row: Row<Leases>,
) -> Result<Option<ValidLease>, LeaseError> {
    validate_cached(context, row, &mut BTreeMap::new())
}

/// Like [`validate`], but caches token lookups in `owners` across rows of one view. A lease that is
/// still being issued is treated as absent.
pub(super) fn validate_cached(
    context: Context<'_>,
    row: Row<Leases>,
    owners: &mut BTreeMap<TokenHash, Option<TokenEntry>>,
) -> Result<Option<ValidLease>, LeaseError> {
    if row.value.is_issuing() {
        Ok(None)
    } else {
        validate_including_issuing(context, row, owners)
    }
}

/// Like [`validate_cached`], but also accepts a lease whose credential is still being issued.
pub(super) fn validate_including_issuing(
    context: Context<'_>,
    row: Row<Leases>,
    owners: &mut BTreeMap<TokenHash, Option<TokenEntry>>,
) -> Result<Option<ValidLease>, LeaseError> {
    if is_terminated(context, &row) {
        return Ok(None);
    }
    if let Some(batch) = row.value.batch.clone() {
        let valid_until = batch_token_valid_until(context, &batch)?;
        return Ok(valid_until.map(|expires| ValidLease {
            row,
            accessor: None,
            name: batch.display_name,
            role: batch.role,
            token_expires: Some(expires),
        }));
    }
    let owner = match owners.entry(row.value.token) {
        Entry::Occupied(cached) => cached.into_mut(),
        Entry::Vacant(vacant) => vacant.insert(find_by_hash(context, &row.value.token)?),
    };
    Ok(owner.as_ref().and_then(|owner| with_owner(row, owner)))
}

/// Returns whether the lease has expired or was revoked by prefix, regardless of its token.
fn is_terminated(context: Context<'_>, row: &Row<Leases>) -> bool {
    depend_on_prefix_tombstones(context, &row.key);
    context
        .revocations
        .revokes_lease(&row.key, row.create_revision)
        || context.view.has_expired(row.value.expires, context.now)
}

/// Completes a lease with the details of `owner`, the valid token that has its owner's hash.
fn with_owner(row: Row<Leases>, owner: &TokenEntry) -> Option<ValidLease> {
    // A token newer than the lease is a different token that reuses the same custom ID.
    (owner.created_revision() < row.create_revision).then(|| ValidLease {
        row,
        accessor: owner.record().accessor.clone(),
        name: owner.record().display_name.clone(),
        role: owner.record().role.clone(),
        token_expires: owner.valid_until(),
    })
}

/// Adds to the read set the key of every prefix tombstone (the record of a prefix revocation) that
/// could revoke this lease.
pub(super) fn depend_on_prefix_tombstones(context: Context<'_>, key: &NameChain) {
    for prefix in key.prefixes() {
        context.view.depend_on::<PrefixTombstones>(&prefix);
    }
}
