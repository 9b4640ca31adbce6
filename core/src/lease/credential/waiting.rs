//! Somebody waits until credentials are gone: what is left of them, what is tried at once, and what is let go of.

use super::{
    connection_key,
    ending::{forget, put},
};
use crate::{
    barrier::{NameChain, TokenHash},
    lease::LeaseError,
    random::Random,
    state::{
        ConnectionKey, CredentialQueue, CredentialRecord, Credentials, Leases, ReadError, Row,
        Stage, Txn, View, key_of, range_of, successor,
    },
    token::Context,
    types::{MountId, UnixMillis, limits::PAGE_ROWS_MAX},
};

/// The end of a credential, as far as it has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pending {
    /// Where they exist that are to be ended.
    pub connections: Vec<ConnectionKey>,
    /// The last refusal of another system, and when that was.
    pub refused: Option<(String, UnixMillis)>,
}

impl Pending {
    fn add(&mut self, view: &View<'_>, record: &CredentialRecord) {
        let connection = connection_key(view, record.mount, &record.connection);
        if !self.connections.contains(&connection) {
            self.connections.push(connection);
        }
        let is_newer = |(_, at): &&(String, UnixMillis)| {
            let known = self.refused.as_ref();
            known.is_none_or(|(_, known)| known < at)
        };
        if let Some(refused) = record.refused.as_ref().filter(is_newer) {
            self.refused = Some(refused.clone());
        }
    }
}

/// Whose end is waited for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EndOf {
    /// Credentials whose leases lie under a prefix and have ended: those of one token, or all.
    Prefix(NameChain, Option<TokenHash>),
    /// A mount, with all credentials that it has made.
    Mount(MountId),
}

/// Whether leases under a path have made credentials that are still there.
///
/// # Errors
/// The state can't be read.
pub fn are_under(view: &View<'_>, prefix: &NameChain) -> Result<bool, ReadError> {
    let range = range_of::<Credentials>(prefix.as_bytes());
    Ok(!view.peek_ages::<Credentials>(range, 1)?.is_empty())
}

/// Whether a commit has ended the lease of a credential: it was removed, or lies under a revoked prefix. A revocation
/// waits only for such leases. Running out of time doesn't count: a renewal may still commit.
fn end_is_committed(
    context: Context<'_>,
    key: &NameChain,
    created: u64,
) -> Result<bool, ReadError> {
    let lease = context.view.peek_revision::<Leases>(key)?;
    Ok(lease.is_none() || context.revocations.kill_lease(key, created))
}

/// What is left of an end that somebody waits for; `None`: nothing. It looks no further than it has to.
///
/// # Errors
/// The state can't be read.
pub fn pending(context: Context<'_>, end: &EndOf) -> Result<Option<Pending>, ReadError> {
    let view = context.view;
    let mut found = Pending::default();
    match end {
        EndOf::Prefix(prefix, owner) => {
            let (mut start, end) = range_of::<Credentials>(prefix.as_bytes());
            while found.connections.is_empty() {
                let page = view.peek_ages::<Credentials>((start, end.clone()), PAGE_ROWS_MAX)?;
                let Some((last, _)) = page.last() else {
                    return Ok(None);
                };
                start = successor(&key_of::<Credentials>(last));
                for (key, created) in &page {
                    if !end_is_committed(context, key, *created)? {
                        continue;
                    }
                    let row = view.glance::<Credentials>(key)?;
                    let is_its =
                        |row: &Row<Credentials>| owner.is_none_or(|owner| row.value.token == owner);
                    if let Some(row) = row.filter(is_its) {
                        found.add(view, &row.value);
                    }
                }
            }
            Ok(Some(found))
        }
        EndOf::Mount(mount) => {
            let mounts = context.cache.mounts.of(view)?;
            let mut mounts = mounts.iter().flat_map(|mounts| mounts.iter());
            if !mounts.any(|known| known.id == *mount) {
                return Ok(None);
            }
            let rows =
                view.peek_ages::<CredentialQueue>(CredentialQueue::of_mount(mount), PAGE_ROWS_MAX)?;
            for (queued, _) in rows {
                if let Some(row) = view.glance::<Credentials>(&queued.lease)? {
                    found.add(view, &row.value);
                }
            }
            Ok(Some(found))
        }
    }
}

/// Puts credentials whose end was refused before at the front of the queue, as far as somebody waits for it.
///
/// # Errors
/// The state can't be read or sealed.
pub fn hurry(
    context: Context<'_>,
    end: &EndOf,
    random: &mut dyn Random,
) -> Result<Txn, LeaseError> {
    let (view, mut txn) = (context.view, Txn::default());
    let keys: Vec<NameChain> = match end {
        EndOf::Prefix(prefix, _) => {
            let range = range_of::<Credentials>(prefix.as_bytes());
            let rows = view.peek_ages::<Credentials>(range, PAGE_ROWS_MAX)?;
            rows.into_iter().map(|(key, _)| key).collect()
        }
        EndOf::Mount(mount) => {
            let range = CredentialQueue::of_mount(mount);
            let rows = view.peek_ages::<CredentialQueue>(range, PAGE_ROWS_MAX)?;
            rows.into_iter().map(|(row, _)| row.lease).collect()
        }
    };
    for key in keys {
        let row = view.glance::<Credentials>(&key)?;
        let waits = row.is_some_and(|row| row.value.queued.is_some_and(|(_, at)| at > context.now));
        if waits
            && let Some(mut row) = view.get::<Credentials>(&key)?
            && row.value.unsettled_until.is_none()
        {
            put(view, &mut txn, &mut row, (Stage::Revoked, context.now));
            txn.update(view.barrier(), &row, random)?;
        }
    }
    Ok(txn)
}

/// Lets go of credentials under a prefix whose leases have ended, `limit` at most, whatever the other system says:
/// nobody will end them there. One that is being made stays: its user may still come, and has to be ended then. The
/// transaction is empty when there are none.
///
/// # Errors
/// The state can't be read.
pub fn let_go(context: Context<'_>, prefix: &NameChain, limit: usize) -> Result<Txn, LeaseError> {
    let (view, mut txn) = (context.view, Txn::default());
    let (mut start, end) = range_of::<Credentials>(prefix.as_bytes());
    let mut gone = 0;
    while gone < limit {
        let rows = view.peek::<Credentials>((start, end.clone()), limit)?;
        let Some(last) = rows.last() else { break };
        start = successor(&key_of::<Credentials>(&last.key));
        for row in &rows {
            let unsettled = row.value.unsettled_until;
            let is_settled = unsettled.is_none_or(|until| until <= context.now);
            if is_settled && end_is_committed(context, &row.key, row.create_revision)? {
                view.note::<Credentials>(&row.key);
                forget(view, &mut txn, row);
                gone += 1;
            }
        }
    }
    Ok(txn)
}
