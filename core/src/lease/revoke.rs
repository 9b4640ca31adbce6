//! Revokes one lease, or all leases under a prefix, in one transaction. They are invalid on every
//! node once it commits. Cleanup deletes any remaining records later.

use super::{
    LeaseError, LeasePrecondition, RevokeLease, RevokePrefix,
    cleanup::{Termination, remove},
    entry::resolve,
    location::locate,
    misdirected, pending_revocation, token_lease,
};
use crate::{
    barrier::NameChain,
    random::Random,
    state::{
        Event, EventKind, EventSubject, Leases, LeasesByToken, PrefixTombstones, Txn, range_of,
    },
    token::{self, Context, ErrorKind, MissingPrivilege, Permit, Plan, TokenError},
    types::{Path, limits::LEASES_REVOKED_AT_ONCE_MAX},
};

/// Revokes a lease. Also accepts a terminated lease whose external credential is not yet revoked,
/// so that the caller can wait for that revocation.
pub fn revoke(
    permit: &Permit<'_, RevokeLease>,
    random: &mut dyn Random,
) -> Result<Plan<()>, LeaseError> {
    misdirected::check_id(permit)?;

    if permit.action.0.is_token_lease() {
        return revoke_token(permit, random);
    }

    let id = &permit.action.0;
    let view = permit.context.view;
    let row = match resolve(permit, id) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            pending_revocation::find(permit, id)?.ok_or(error)?;
            // The terminated lease's row may not have been deleted yet. Deleting it now queues its
            // credential for revocation.
            view.get::<Leases>(&key_of_lease(permit)?)?
        }
        lease => Some(lease?.row),
    };

    let mut txn = Txn::default();
    if let Some(row) = row {
        let termination = Termination::new(EventKind::Revoked, permit.context.now);
        remove(view.barrier(), &mut txn, &row, termination);
    }

    Ok(Plan { txn, response: () })
}

/// Returns the key of the lease to revoke, and of its credential.
///
/// # Errors
/// The caller cannot reach the lease's namespace.
pub fn key_of_lease(permit: &Permit<'_, RevokeLease>) -> Result<NameChain, LeaseError> {
    Ok(locate(permit, &permit.action.0)?.key)
}

/// Revokes a token by its lease ID.
fn revoke_token(
    permit: &Permit<'_, RevokeLease>,
    random: &mut dyn Random,
) -> Result<Plan<()>, LeaseError> {
    let token = token_lease::resolve(permit, &permit.action.0)?;
    let mut txn = Txn::default();
    // A caller on its last use is already being revoked.
    if !(permit.caller.is_last_use() && token.hash() == permit.caller.entry().hash()) {
        token::revoke_token_entry(permit.context, &mut txn, &token, random)?;
    }
    Ok(Plan { txn, response: () })
}

/// Revokes the leases under a prefix.
///
/// One tombstone (a revocation record that every node holds in memory) revokes any number of leases,
/// and tokens issued under the prefix are revoked too. That requires `sudo`. The caller's own leases
/// are instead deleted immediately, up to a limit: letting every token write tombstones could
/// exhaust the memory of every node.
pub fn revoke_prefix(
    permit: &Permit<'_, RevokePrefix>,
    random: &mut dyn Random,
) -> Result<Plan<()>, LeaseError> {
    let prefix = permit.action.prefix();
    let covers_tokens = token::issues_tokens(prefix);
    if !permit.has_sudo() && !permit.action.is_own() {
        let operation = if covers_tokens {
            "revoke tokens by path prefix"
        } else {
            "revoke a prefix, unless the request has own_leases_only (-own in the CLI)"
        };
        return Err(TokenError::from(MissingPrivilege::NoSudo(operation)).into());
    }
    misdirected::check_revocation(permit)?;

    if !permit.action.is_own() {
        return Ok(write_prefix_tombstone(permit.context, prefix, random)?);
    }
    if covers_tokens {
        let problem = "cannot be combined with a prefix under auth/, which revokes tokens";
        return Err(LeaseError::argument("own_leases_only", problem));
    }

    let mut txn = Txn::default();
    let chain = permit.context.view.name_chain(prefix.segments());
    revoke_caller_leases(permit, &mut txn, &chain)?;
    Ok(Plan { txn, response: () })
}

/// Revokes all tokens and leases of the context's namespace, which must not be the root.
pub(crate) fn revoke_namespace(
    context: Context<'_>,
    txn: &mut Txn,
    random: &mut dyn Random,
) -> Result<(), TokenError> {
    let chain = context.namespace().chain();
    txn.insert::<PrefixTombstones>(context.view.barrier(), &chain, &context.now, random)?;
    token::revoke_path(context, txn, &chain, random)
}

/// Revokes all leases under a prefix with one tombstone.
pub(crate) fn write_prefix_tombstone(
    context: Context<'_>,
    prefix: &Path,
    random: &mut dyn Random,
) -> Result<Plan<()>, TokenError> {
    let barrier = context.view.barrier();
    let chain = context.view.name_chain(prefix.segments());
    let mut txn = Txn::default();

    // No tombstone is needed if there is no lease. The range enters the read set, so a concurrent
    // grant causes a conflict.
    let first = context
        .view
        .scan::<Leases>(range_of::<Leases>(chain.as_bytes()), 1)?;
    if !first.is_empty() {
        txn.insert::<PrefixTombstones>(barrier, &chain, &context.now, random)?;
        txn.emit(Event {
            namespace: context.namespace().clone(),
            kind: EventKind::Revoked,
            subject: EventSubject::Prefix(prefix.clone()),
            at: context.now,
            token: None,
            owner: None,
            expires: None,
        });
    }

    if token::issues_tokens(prefix) {
        for spelling in token::source_path_spellings(context, prefix)? {
            let chain = context.view.name_chain(spelling.split('/'));
            token::revoke_path(context, &mut txn, &chain, random)?;
        }
    }

    Ok(Plan { txn, response: () })
}

fn revoke_caller_leases(
    permit: &Permit<'_, RevokePrefix>,
    txn: &mut Txn,
    prefix: &NameChain,
) -> Result<(), LeaseError> {
    let view = permit.context.view;
    let index_prefix = [permit.caller.entry().hash().as_bytes(), prefix.as_bytes()].concat();
    let rows = view.scan::<LeasesByToken>(
        range_of::<LeasesByToken>(&index_prefix),
        LEASES_REVOKED_AT_ONCE_MAX + 1,
    )?;
    if rows.len() > LEASES_REVOKED_AT_ONCE_MAX {
        return Err(LeasePrecondition::TooMany.into());
    }

    let termination = Termination::new(EventKind::Revoked, permit.context.now);
    for row in rows {
        let (_, key) = row.key;
        let lease = view.get::<Leases>(&key)?;
        // A batch token's leases are also indexed under its parent, but the parent does not own
        // them.
        if let Some(lease) = lease.filter(|row| row.value.token == *permit.caller.entry().hash()) {
            remove(view.barrier(), txn, &lease, termination);
        }
    }

    Ok(())
}
