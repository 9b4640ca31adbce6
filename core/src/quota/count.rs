//! Enforces lease count quotas.
//!
//! Creating a lease or token requires [admission](admit_lease) by every quota that covers its path.
//! A transaction accumulates a [`Tally`] of what it creates and removes, and [`apply_tally`]
//! converts that into counter updates once, at the end.
//!
//! Creations and removals use separate counters, and a grant does not add the removal counter to
//! its read set. That counter only grows, so a stale value can reject too early but never exceed
//! the quota. Grants under one quota therefore conflict with each other, but not with removals.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::{
    barrier::{BarrierError, NameChain, TokenHash},
    random::Random,
    state::{
        Credentials, LeaseQuotaEndedRecord, LeaseQuotaRecord, LeaseQuotas, LeaseQuotasEnded,
        LeaseQuotasMade, Leases, ReadError, Row, Search, Tokens, Txn, View, key_of, strip,
    },
    types::Path,
};

/// The source path of root tokens from init and generate-root. They are exempt, so that a quota
/// cannot prevent recovering a cluster.
const NOT_COUNTED: &str = "auth/token/root";

/// A lease count quota is exhausted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("lease count quota {name:?} is exhausted: the limit is {max} leases and tokens")]
pub struct Exceeded {
    /// The quota's name.
    pub name: String,
    /// The maximum number of leases and tokens.
    pub max: u64,
}

/// An error from checking or updating lease count quotas.
#[derive(Debug, thiserror::Error)]
pub enum CountError {
    /// A quota is exhausted.
    #[error(transparent)]
    Exceeded(#[from] Exceeded),
    /// Storage could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A counter could not be encrypted.
    #[error(transparent)]
    Seal(#[from] BarrierError),
}

/// The leases and tokens that a transaction creates and removes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    made: Vec<NameChain>,
    /// Keyed by storage key, so a record that is removed twice in one transaction counts once.
    gone: BTreeMap<Bytes, Gone>,
}

/// A removed record's path and creation revision.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Gone {
    place: Place,
    created: u64,
}

/// The path under which a record is counted.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Place {
    Chain(NameChain),
    /// A plaintext path, which is hashed only if a quota exists.
    Path(Path),
}

impl Tally {
    /// Records the removal of a lease that was granted at revision `created`.
    pub(crate) fn lease_gone(&mut self, key: &NameChain, created: u64) {
        let place = Place::Chain(key.clone());
        self.gone
            .insert(key_of::<Leases>(key), Gone { place, created });
    }

    /// Records that an external service revoked a credential whose lease was granted at revision
    /// `created`. The credential counts against quotas until then.
    pub(crate) fn credential_gone(&mut self, key: &NameChain, created: u64) {
        let place = Place::Chain(key.clone());
        self.gone
            .insert(key_of::<Credentials>(key), Gone { place, created });
    }

    /// Records the removal of a token that `path` issued at revision `created`.
    fn token_gone(&mut self, hash: &TokenHash, path: Path, created: u64) {
        let place = Place::Path(path);
        self.gone
            .insert(key_of::<Tokens>(hash), Gone { place, created });
    }

    /// Merges the tally of a later part of the transaction.
    pub(crate) fn append(&mut self, other: Self) {
        self.made.extend(other.made);
        self.gone.extend(other.gone);
    }
}

/// Returns the path under which a token with this source path counts, or `None` if it is exempt.
pub(super) fn counted_path(path: &str) -> Option<Path> {
    if path == NOT_COUNTED {
        return None;
    }
    Path::parse(path).ok()
}

/// Records in `txn` the removal of a token that `path` issued at revision `created`.
pub(crate) fn tally_token(txn: &mut Txn, hash: &TokenHash, path: &str, created: u64) {
    if let Some(path) = counted_path(path) {
        txn.tally.token_gone(hash, path, created);
    }
}

/// Checks the quotas for a new lease with this key, and adds it to the transaction's tally.
pub(crate) fn admit_lease(
    view: &View<'_>,
    txn: &mut Txn,
    key: &NameChain,
) -> Result<(), CountError> {
    let Some(row) = view.get::<LeaseQuotas>(&())? else {
        return Ok(());
    };
    admit(view, &row, key)?;
    txn.tally.made.push(key.clone());
    Ok(())
}

/// Checks the quotas for a new token with this source path, and adds it to the transaction's tally.
pub(crate) fn admit_token(view: &View<'_>, txn: &mut Txn, path: &str) -> Result<(), CountError> {
    let Some(path) = counted_path(path) else {
        return Ok(());
    };
    let Some(row) = view.get::<LeaseQuotas>(&())? else {
        return Ok(());
    };
    let chain = view.barrier().name_chain(path.segments());
    admit(view, &row, &chain)?;
    txn.tally.made.push(chain);
    Ok(())
}

fn admit(view: &View<'_>, row: &Row<LeaseQuotas>, place: &NameChain) -> Result<(), CountError> {
    for quota in row
        .value
        .quotas
        .iter()
        .filter(|q| place.starts_with(&q.chain))
    {
        let made = view.get::<LeaseQuotasMade>(&quota.id)?;
        let ended = view.glance::<LeaseQuotasEnded>(&quota.id)?;
        if live(made.as_ref(), ended.as_ref()) >= quota.max {
            return Err(Exceeded {
                name: quota.name.as_str().to_owned(),
                max: quota.max,
            }
            .into());
        }
    }
    Ok(())
}

/// Returns a quota's current count. It is a lower bound until the initial scan finishes.
pub(super) fn live(
    made: Option<&Row<LeaseQuotasMade>>,
    ended: Option<&Row<LeaseQuotasEnded>>,
) -> u64 {
    let made = made.map_or(0, |row| row.value);
    let (found, ended) = ended.map_or((0, 0), |row| (row.value.found, row.value.ended));
    made.saturating_add(found).saturating_sub(ended)
}

/// Converts the transaction's tally into counter updates. Call it exactly once, after all other
/// writes, with the view that the transaction was planned on.
///
/// # Errors
/// Storage cannot be read, or a counter cannot be encrypted.
pub fn settle(view: &View<'_>, txn: &mut Txn, random: &mut dyn Random) -> Result<(), CountError> {
    let tally = std::mem::take(&mut txn.tally);
    if tally.made.is_empty() && tally.gone.is_empty() {
        return Ok(());
    }
    let Some(row) = view.get::<LeaseQuotas>(&())? else {
        return Ok(());
    };
    let barrier = view.barrier();
    let gone: Vec<(Bytes, NameChain, u64)> = tally
        .gone
        .into_iter()
        .map(|(key, gone)| {
            let chain = match gone.place {
                Place::Chain(chain) => chain,
                Place::Path(path) => barrier.name_chain(path.segments()),
            };
            (key, chain, gone.created)
        })
        .collect();
    for quota in &row.value.quotas {
        let made = tally.made.iter().filter(|at| at.starts_with(&quota.chain));
        let made = made.count() as u64;
        if made > 0
            && let Some(mut counter) = view.get::<LeaseQuotasMade>(&quota.id)?
        {
            counter.value = counter.value.saturating_add(made);
            txn.update::<LeaseQuotasMade>(barrier, &counter, random)?;
        }
        end(view, txn, quota, &gone, random)?;
    }
    Ok(())
}

/// Adds the removed records that `quota` covers to its removal counter.
fn end(
    view: &View<'_>,
    txn: &mut Txn,
    quota: &LeaseQuotaRecord,
    gone: &[(Bytes, NameChain, u64)],
    random: &mut dyn Random,
) -> Result<(), CountError> {
    let mut covered = gone
        .iter()
        .filter(|(_, chain, _)| chain.starts_with(&quota.chain))
        .peekable();
    if covered.peek().is_none() {
        return Ok(());
    }
    let Some(mut counter) = view.get::<LeaseQuotasEnded>(&quota.id)? else {
        return Ok(());
    };
    let mut ended = 0;
    for (key, _, created) in covered {
        // If another transaction removes the record first, that one counts it and this one
        // conflicts.
        view.note_key(key.clone());
        // A record older than the quota was counted only if the initial scan has passed it.
        // Otherwise the scan will no longer find it, so there is nothing to subtract.
        if *created > counter.create_revision || has_seen(&counter.value, key) {
            ended += 1;
        }
    }
    if ended > 0 {
        counter.value.ended = counter.value.ended.saturating_add(ended);
        txn.update::<LeaseQuotasEnded>(view.barrier(), &counter, random)?;
    }
    Ok(())
}

/// Returns whether the quota's initial scan has passed `key`. It scans leases, then credentials,
/// then tokens.
fn has_seen(counter: &LeaseQuotaEndedRecord, key: &Bytes) -> bool {
    let place = match key {
        key if strip::<Tokens>(key).is_some() => (2, key),
        key if strip::<Credentials>(key).is_some() => (1, key),
        key => (0, key),
    };
    match &counter.search {
        Search::Leases(at) => place < (0, at),
        Search::Credentials(at) => place < (1, at),
        Search::Tokens(at) => place < (2, at),
        Search::Done => true,
    }
}
