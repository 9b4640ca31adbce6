//! Tests of what the queue accepts, and of when it releases a batch. The clock is paused,
//! because the queue rejects writes behind a batch that has waited too long.

use bytes::Bytes;

use super::*;
use crate::{
    batch::Outcome,
    limits::{BACKLOG_BYTES_MAX, BACKLOG_RESERVED_BYTES_MAX, BACKLOG_TRANSACTIONS_MAX},
    txn::ReadSet,
};

const APPLIED: Revision = 10;
const COUNTER: &[u8] = b"\x02counter";

/// A transaction that was planned on the queue's uncommitted writes, and adds one to a key.
fn increment(queue: &Queue, key: &'static [u8]) -> Proposal {
    let rows = queue.uncommitted().unwrap();
    let count = rows.get(key).flatten().map_or(0, |record| record.value[0]);
    let txn = Txn {
        read_revision: rows.revision(),
        reads: ReadSet {
            keys: vec![key.into()],
            ranges: Vec::new(),
        },
        ops: vec![Op::Put {
            key: key.into(),
            value: Bytes::from(vec![count.wrapping_add(1)]),
            create_revision: None,
        }],
        ..Txn::default()
    };
    Proposal {
        txn,
        basis: Some(rows.basis()),
        visibility: Visibility::Immediate,
        restore: None,
        deadline: Instant::now() + Duration::from_secs(3_600),
    }
}

fn push(queue: &mut Queue, proposal: Proposal) -> Result<Outcome, Rejection> {
    let (reply, outcome) = oneshot::channel();
    queue
        .push(proposal, reply, Instant::now(), 0)
        .map(|_| outcome)
}

fn push_increment(queue: &mut Queue, key: &'static [u8]) -> Outcome {
    let proposal = increment(queue, key);
    push(queue, proposal).unwrap()
}

/// Returns the size of the batch that is released once the time to fill it has passed.
fn release(queue: &mut Queue) -> Option<usize> {
    match queue.next_step(Instant::now() + FILL_TIME_MAX) {
        Step::Propose(batch) => Some(batch.transactions.len()),
        Step::Wait(_) => None,
    }
}

fn conflict(result: Result<Outcome, Rejection>) -> Option<crate::resolver::Conflict> {
    match result {
        Err(Rejection::Conflict(conflict)) => Some(conflict),
        _ => None,
    }
}

#[tokio::test(start_paused = true)]
async fn writes_to_one_key_share_an_entry_unless_planned_at_the_same_time() {
    let mut queue = Queue::new(0, APPLIED);
    let (earlier_view, stale) = (queue.uncommitted().unwrap(), increment(&queue, COUNTER));
    for _ in 0..64 {
        push_increment(&mut queue, COUNTER);
    }
    let counter = queue.uncommitted().unwrap().get(COUNTER).flatten().unwrap();
    assert_eq!((counter.value[0], counter.mod_revision), (64, APPLIED + 64));
    assert!(earlier_view.get(COUNTER).is_none());
    let conflict = conflict(push(&mut queue, stale)).unwrap();
    assert_eq!(conflict.key.as_deref(), Some(COUNTER));
    assert_eq!(conflict.newest_hidden, None);
    assert_eq!(release(&mut queue), Some(64));
}

/// Raft rejects entries while its lease has lapsed, and may accept the next one.
#[tokio::test(start_paused = true)]
async fn a_batch_is_proposed_only_after_the_entries_it_read_are_applied() {
    let mut queue = Queue::new(0, APPLIED);
    push_increment(&mut queue, COUNTER);
    assert_eq!(release(&mut queue), Some(1));
    push_increment(&mut queue, b"\x02other");
    assert_eq!(release(&mut queue), Some(1));
    push_increment(&mut queue, b"\x02other");
    queue.mark_applied();
    assert_eq!(release(&mut queue), None);
    queue.mark_applied();
    assert_eq!(release(&mut queue), Some(1));

    // If the entry in flight fails, its dependents are known not to be applied.
    let mut dependent = push_increment(&mut queue, b"\x02other");
    let late = increment(&queue, b"\x02other");
    queue.close();
    assert_eq!(dependent.try_recv(), Ok(Err(SubmitError::NotActive)));
    assert!(queue.uncommitted().is_none() && release(&mut queue).is_none());

    // The next sequencer reuses the revisions, but must not accept a plan on the lost writes.
    let rejection = push(&mut Queue::new(1, APPLIED + 4), late).unwrap_err();
    assert_eq!(SubmitError::from(rejection), SubmitError::NotActive);
}

#[tokio::test(start_paused = true)]
async fn a_hidden_write_holds_back_only_the_transactions_that_read_it() {
    for is_range_delete in [false, true] {
        let mut queue = Queue::new(0, APPLIED);
        let mut hidden = increment(&queue, COUNTER);
        if is_range_delete {
            (hidden.txn.ops).push(Op::DeleteRange("\x02x".into(), "\x02y".into()));
        } else {
            hidden.visibility = Visibility::AfterCommit;
        }
        push(&mut queue, hidden).unwrap();
        assert!(queue.uncommitted().unwrap().get(COUNTER).is_none());
        let reader = increment(&queue, COUNTER);
        let conflict = conflict(push(&mut queue, reader)).unwrap();
        assert_eq!(conflict.newest_hidden, Some(APPLIED + 1));
        push_increment(&mut queue, b"\x02other");
        push_increment(&mut queue, b"\x02other");
        assert_eq!(release(&mut queue), Some(3));
        queue.mark_applied();
        push_increment(&mut queue, COUNTER);
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_write_is_kept_if_others_may_have_read_it() {
    let mut queue = Queue::new(0, APPLIED);
    for (key, visibility) in [
        (COUNTER, Visibility::Immediate),
        (b"\x02other".as_slice(), Visibility::AfterCommit),
    ] {
        let proposal = Proposal {
            visibility,
            ..increment(&queue, key)
        };
        drop(push(&mut queue, proposal).unwrap());
    }
    let Step::Propose(batch) = queue.next_step(Instant::now()) else {
        panic!("no batch");
    };
    let abandoned = batch.transactions.iter();
    let abandoned = abandoned.map(|queued| queued.is_abandoned(Instant::now()));
    assert_eq!(abandoned.collect::<Vec<_>>(), [false, true]);
}

#[tokio::test(start_paused = true)]
async fn a_small_batch_waits_briefly_behind_a_larger_entry() {
    let mut queue = Queue::new(0, APPLIED);
    let start = Instant::now();
    let push_blind = |queue: &mut Queue| {
        let proposal = Proposal {
            basis: None,
            ..increment(queue, COUNTER)
        };
        queue
            .push(proposal, oneshot::channel().0, start, 0)
            .unwrap()
    };
    assert!(push_blind(&mut queue));
    assert!(!push_blind(&mut queue) && !push_blind(&mut queue));
    assert!(matches!(queue.next_step(start), Step::Propose(_)));
    assert!(push_blind(&mut queue));
    assert!(
        matches!(queue.next_step(start), Step::Wait(Some(due)) if due == start + FILL_TIME_MAX)
    );
    assert!(!push_blind(&mut queue));
    assert!(push_blind(&mut queue), "the task must be woken");
    assert!(matches!(queue.next_step(start), Step::Propose(_)));
}

#[tokio::test(start_paused = true)]
async fn batches_and_the_queue_are_bounded() {
    let mut queue = Queue::new(0, APPLIED);
    for _ in 0..BACKLOG_TRANSACTIONS_MAX {
        push_increment(&mut queue, COUNTER);
    }
    let excess = increment(&queue, COUNTER);
    let rejection = push(&mut queue, excess).unwrap_err();
    assert_eq!(SubmitError::from(rejection), SubmitError::Overloaded);
    assert_eq!(release(&mut queue), Some(ENTRY_TRANSACTIONS_MAX));
    queue.mark_applied();
    push_increment(&mut queue, COUNTER);
}

/// A write of this size that read nothing.
fn blind_write(lane: Lane, bytes: usize) -> Proposal {
    let put = Op::Put {
        key: COUNTER.into(),
        value: vec![0; bytes - COUNTER.len()].into(),
        create_revision: None,
    };
    Proposal {
        txn: Txn {
            ops: vec![put],
            lane,
            ..Txn::default()
        },
        basis: None,
        visibility: Visibility::Immediate,
        restore: None,
        deadline: Instant::now() + Duration::from_secs(3_600),
    }
}

/// Submits writes whose clients leave at once, until one is rejected. Returns the accepted bytes.
fn fill(queue: &mut Queue, lane: Lane, now: Instant) -> usize {
    const BYTES: usize = 512 << 10;
    let mut accepted = 0;
    loop {
        match queue.push(blind_write(lane, BYTES), oneshot::channel().0, now, 0) {
            Ok(_) => accepted += BYTES,
            Err(rejection) => {
                assert_eq!(SubmitError::from(rejection), SubmitError::Overloaded);
                return accepted;
            }
        }
        assert!(accepted < 64 << 20, "the queue has no limit on bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn each_lane_has_its_own_limit_on_bytes_until_they_are_applied() {
    let (mut queue, now) = (Queue::new(0, APPLIED), Instant::now());
    assert!(!queue.is_congested(now));
    assert_eq!(fill(&mut queue, Lane::Ordinary, now), BACKLOG_BYTES_MAX);
    assert!(queue.is_congested(now));
    for lane in [Lane::Renewal, Lane::Revocation] {
        assert_eq!(fill(&mut queue, lane, now), BACKLOG_RESERVED_BYTES_MAX);
    }
    assert_eq!(release(&mut queue), Some(8));
    assert_eq!(fill(&mut queue, Lane::Ordinary, now), 0);
    queue.mark_applied();
    assert_eq!(fill(&mut queue, Lane::Ordinary, now), BACKLOG_BYTES_MAX);
    assert_eq!(fill(&mut queue, Lane::Revocation, now), 0);
}

#[tokio::test(start_paused = true)]
async fn throttling_limits_only_the_number_of_ordinary_writes() {
    let mut queue = Queue::new(0, APPLIED);
    queue.is_throttled = true;
    let accepted = |queue: &mut Queue, lane| {
        let accepts = |_: &usize| push(queue, blind_write(lane, 16)).is_ok();
        (0..2 * ENTRY_TRANSACTIONS_MAX).take_while(accepts).count()
    };
    assert_eq!(
        accepted(&mut queue, Lane::Ordinary),
        THROTTLED_TRANSACTIONS_MAX
    );
    for lane in [Lane::Renewal, Lane::Revocation] {
        assert_eq!(accepted(&mut queue, lane), 2 * ENTRY_TRANSACTIONS_MAX);
    }
    queue.is_throttled = false;
    assert!(accepted(&mut queue, Lane::Ordinary) > 0);
}

#[tokio::test(start_paused = true)]
async fn a_burst_is_accepted_only_as_far_as_a_slow_disk_commits_it_in_time() {
    let mut queue = Queue::new(0, APPLIED);
    push(&mut queue, blind_write(Lane::Ordinary, 16)).unwrap();
    let entry_time = BACKLOG_AGE_MAX / 4;
    queue.next_step(Instant::now() - entry_time);
    queue.mark_applied();
    assert!(queue.entry_time >= entry_time);
    queue.entry_time = entry_time;
    let accepts = |_: &usize| push(&mut queue, blind_write(Lane::Ordinary, 16)).is_ok();
    assert_eq!(
        (0..).take_while(accepts).count(),
        4 * ENTRY_TRANSACTIONS_MAX
    );
    push(&mut queue, blind_write(Lane::Revocation, 16)).unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_old_batch_holds_back_only_ordinary_writes() {
    let mut queue = Queue::new(0, APPLIED);
    push_increment(&mut queue, COUNTER);
    let later = Instant::now() + BACKLOG_AGE_MAX;
    assert_eq!(fill(&mut queue, Lane::Ordinary, later), 0);
    for lane in [Lane::Renewal, Lane::Revocation] {
        assert_eq!(fill(&mut queue, lane, later), BACKLOG_RESERVED_BYTES_MAX);
    }
}

/// However long the batches wait, the entry before a renewal is stamped before the old expiry time.
#[tokio::test(start_paused = true)]
async fn no_renewal_follows_an_entry_that_is_stamped_past_the_expiry() {
    const EXPIRY_MS: u64 = 5_000;
    let (mut queue, now) = (Queue::new(0, APPLIED), Instant::now());
    let mut push_at = |proposal, time_ms| queue.push(proposal, oneshot::channel().0, now, time_ms);
    let renewal = || {
        let mut renewal = blind_write(Lane::Renewal, 100);
        renewal.txn.valid_until_ms = Some(EXPIRY_MS);
        renewal
    };
    for _ in 0..2 {
        push_at(blind_write(Lane::Ordinary, ENTRY_BYTES_MAX / 2), 4_000).unwrap();
    }
    push_at(renewal(), EXPIRY_MS - 1).unwrap();
    push_at(blind_write(Lane::Revocation, 100), EXPIRY_MS).unwrap();
    // This submitter read the clock before the previous one did.
    let late = push_at(renewal(), EXPIRY_MS - 1).unwrap_err();
    assert_eq!(SubmitError::from(late), SubmitError::Conflict);

    for expected in [(4_000, 2), (EXPIRY_MS, 2)] {
        let Step::Propose(batch) = queue.next_step(now + Duration::from_secs(60)) else {
            panic!("no batch");
        };
        assert_eq!((batch.time_ms, batch.transactions.len()), expected);
    }
}
