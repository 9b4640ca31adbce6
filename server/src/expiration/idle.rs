//! Computes how long the expiration manager sleeps when no job has work.

use std::time::Duration;

use tenure_core::{
    state::{ReadError, View},
    types::UnixMillis,
};

use super::{due_reader::DueReader, jobs::expiry, retry_queue::RetryQueue};

/// The longest sleep. It is short because cluster time can jump forward.
const SLEEP_MAX_MS: u64 = 250;
const SLEEP_MAX: Duration = Duration::from_millis(SLEEP_MAX_MS);

/// How long an idle manager sleeps.
pub(super) struct IdleWait {
    /// A newly written row that is due before this time ends the sleep early.
    pub(super) until: UnixMillis,
    pub(super) timeout: Duration,
}

/// Returns how long to sleep. Due rows (time index entries whose expiry time has passed) do not
/// wake the manager while the expiry job cannot run: either expiration is suspended after a restore
/// (`is_expiration_held`), or the whole job is in the retry queue.
pub(super) fn idle_wait(
    cursor: &DueReader,
    retry_queue: &RetryQueue,
    is_expiration_held: bool,
    view: &View<'_>,
    now: UnixMillis,
) -> Result<IdleWait, ReadError> {
    if !expiry::JOB.can_run(is_expiration_held, retry_queue) {
        return Ok(IdleWait {
            until: UnixMillis::new(0),
            timeout: SLEEP_MAX,
        });
    }

    // Looking further ahead would cross the deleted row of every renewed or revoked lease.
    let horizon = now.saturating_add_ms(SLEEP_MAX_MS);
    let next = cursor.read(view, horizon, 1)?;
    Ok(sleep_until(next.first().map_or(horizon, |row| row.at), now))
}

/// Returns a wait that lasts until `until`, but between 1 ms and `SLEEP_MAX`.
fn sleep_until(until: UnixMillis, now: UnixMillis) -> IdleWait {
    let remaining = Duration::from_millis(until.get().saturating_sub(now.get()));
    IdleWait {
        until,
        timeout: remaining.clamp(Duration::from_millis(1), SLEEP_MAX),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tenure_core::{
        barrier::{Barrier, Keyring, TokenHash},
        state::{Due, DueKind, TimeIndex, Txn},
        testing::{MemoryStore, TestRandom},
    };

    use super::*;

    #[test]
    fn sleep_ends_when_next_row_is_due() {
        for (due, expected) in [(1_040, 40), (1_000, 1), (5, 1), (9_000, 250)] {
            let wait = sleep_until(UnixMillis::new(due), UnixMillis::new(1_000));
            assert_eq!(wait.timeout.as_millis(), expected);
        }
    }

    /// Newly written rows must not wake the manager either, or each new lease would trigger a step.
    #[test]
    fn due_rows_do_not_wake_manager_while_expiry_cannot_run() {
        let keyring = Keyring::generate(UnixMillis::new(0), &mut TestRandom::new(1));
        let barrier = Barrier::new(&keyring).unwrap();
        let (mut store, mut txn) = (MemoryStore::default(), Txn::default());
        let due = Due {
            at: UnixMillis::new(900),
            kind: DueKind::Token(TokenHash::from_slice(&[1; 32]).unwrap()),
        };
        txn.insert_plain::<TimeIndex>(&due, &()).unwrap();
        store.commit(txn.into_ops());
        let view = View::root(&store, &barrier);
        let cursor = DueReader::default();
        let wait_for = |queue: &RetryQueue, is_expiration_held| {
            let sleep = idle_wait(
                &cursor,
                queue,
                is_expiration_held,
                &view,
                UnixMillis::new(1_000),
            )
            .unwrap();
            (sleep.until.get(), sleep.timeout)
        };
        let mut queue = RetryQueue::default();
        assert_eq!(wait_for(&queue, false), (900, Duration::from_millis(1)));
        assert_eq!(wait_for(&queue, true), (0, SLEEP_MAX));
        // The failing row is unknown, so the whole job is deferred.
        queue.defer(expiry::JOB.name, None, None);
        assert_eq!(wait_for(&queue, false), (0, SLEEP_MAX));
    }
}
