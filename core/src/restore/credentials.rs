//! Keeps tokens and leases invalid that were deleted since the snapshot, and carries over spent uses
//! and earlier expiry times.
//!
//! A deleted one is restored as expired, which needs no tombstone in memory and keeps its indexes and
//! quota counts intact. Expiration deletes it later, and revokes its external credential again. One
//! that is revoked but still stored has a tombstone, which [`super::revocations`] copies.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{Corrections, Difference, States};
use crate::{
    lease::{self, Termination, credential::connection_key},
    mount::with_mount,
    request_error::RequestError,
    state::{
        Credentials, Due, DueKind, EventKind, LeasedCredential, Leases, ReadError, TimeIndex,
        Tokens, Txn, range_of, strip_table_prefix, successor,
    },
    types::{Expiry, UnixMillis},
};

/// Returns the ranges of the storage keys that [`correct_changed`] must be given.
pub fn credential_ranges() -> Vec<(Bytes, Bytes)> {
    vec![range_of::<Tokens>(&[]), range_of::<Leases>(&[])]
}

/// Corrects all tokens and leases of the snapshot.
///
/// # Errors
/// A state cannot be read, or a correction cannot be emitted.
pub fn correct_credentials(
    states: States<'_>,
    out: &mut Corrections<'_>,
) -> Result<(), RequestError> {
    states.for_each_difference(&[], |token| correct_token(states, out, &token))?;
    states.for_each_difference(&[], |lease| correct_lease(states, out, &lease))
}

/// Corrects the tokens and leases with these storage keys again, on a later live state.
///
/// # Errors
/// A state cannot be read, or a correction cannot be emitted.
pub fn correct_changed(
    states: States<'_>,
    keys: &BTreeSet<Bytes>,
    out: &mut Corrections<'_>,
) -> Result<(), RequestError> {
    for key in keys {
        let range = (key.clone(), successor(key));
        if strip_table_prefix::<Tokens>(key).is_some() {
            states.differences_in(range, |token| correct_token(states, out, &token))?;
        } else {
            states.differences_in(range, |lease| correct_lease(states, out, &lease))?;
        }
    }
    Ok(())
}

fn correct_token(
    states: States<'_>,
    out: &mut Corrections<'_>,
    difference: &Difference<'_, Tokens>,
) -> Result<(), RequestError> {
    let now = states.live.now;
    let has_expired = |expiry: Option<UnixMillis>| expiry.is_some_and(|at| at <= now);
    let saved = difference.saved()?;
    let Some(mut row) = saved.filter(|row| !has_expired(row.value.expiry.at())) else {
        return Ok(());
    };

    // Another create revision belongs to a different token that reuses the same custom ID.
    let live = difference.live()?;
    let (live_expiry, live_uses) = match live {
        Some(live) if live.create_revision == row.create_revision => {
            (live.value.expiry.at(), live.value.uses_left)
        }
        _ => (Some(now), None),
    };

    let saved_expiry = row.value.expiry.at();
    let expiry = saved_expiry.into_iter().chain(live_expiry).min();
    let uses_left = row.value.uses_left.into_iter().chain(live_uses).min();
    if (expiry, uses_left) == (saved_expiry, row.value.uses_left) {
        return Ok(());
    }

    let mut txn = Txn::default();
    if let Some(at) = expiry {
        move_due(&mut txn, DueKind::Token(row.key), saved_expiry, at);
        row.value.expiry = Expiry::At(at);
    }
    row.value.uses_left = uses_left;
    txn.update(states.snapshot.view.barrier(), &row, out.random)?;

    out.report.tokens += u64::from(has_expired(expiry));
    out.write(txn)
}

fn correct_lease(
    states: States<'_>,
    out: &mut Corrections<'_>,
    difference: &Difference<'_, Leases>,
) -> Result<(), RequestError> {
    let now = states.live.now;
    let barrier = states.snapshot.view.barrier();
    let Some(mut row) = difference.saved()?.filter(|row| now < row.value.expires) else {
        return Ok(());
    };

    let live = difference.live()?;
    let live = live.filter(|live| live.create_revision == row.create_revision);
    let mut txn = Txn::default();

    if let (None, Some(credential)) = (&live, &row.value.credential) {
        // A revocation that is still pending must not wait until expiration is resumed.
        let pending = states.live.view.peek_revision::<Credentials>(&row.key)?;
        if pending.is_some() {
            let termination = Termination::new(EventKind::Revoked, now);
            lease::remove(barrier, &mut txn, &row, termination);
            out.report.leases += 1;
            return out.write(txn);
        }
        if is_certificate_of_deleted_mount(states, credential)? {
            return Ok(());
        }
    }

    let expires = live.map_or(now, |live| live.value.expires);
    if expires >= row.value.expires {
        return Ok(());
    }

    let kind = DueKind::Lease(row.key.clone());
    move_due(&mut txn, kind, Some(row.value.expires), expires);
    row.value.expires = expires;
    txn.update(barrier, &row, out.random)?;

    out.report.leases += u64::from(expires <= now);
    out.write(txn)
}

/// Returns whether a lease belongs to a certificate whose mount returns. The lease grants nothing,
/// and its expiry would revoke a certificate that the restore is meant to save.
fn is_certificate_of_deleted_mount(
    states: States<'_>,
    credential: &LeasedCredential,
) -> Result<bool, ReadError> {
    let unnamed = connection_key(states.snapshot.view, credential.mount, "");
    Ok(credential.connection == unnamed.name
        && with_mount(states.live, credential.mount, |_, _| ())?.is_none())
}

/// Moves a record's row in the time index. A row from an earlier correction stays, and is ignored.
fn move_due(txn: &mut Txn, kind: DueKind, from: Option<UnixMillis>, to: UnixMillis) {
    if let Some(at) = from {
        let kind = kind.clone();
        txn.delete::<TimeIndex>(&Due { at, kind });
    }
    txn.insert_key::<TimeIndex>(&Due { at: to, kind });
}
