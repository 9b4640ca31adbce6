use std::sync::atomic::AtomicBool;

use proptest::prelude::*;

use super::*;
use crate::{ClientNetwork, PreemptionSignal};

const LIMITS: SlotLimits = SlotLimits {
    total: 8,
    per_client: 4,
    reserved: 2,
};

/// A holder that can be preempted unless it is pinned.
#[derive(Default)]
struct TestHolder {
    pinned: AtomicBool,
    preempted: AtomicBool,
    level: u8,
    signal: PreemptionSignal,
}

impl Preemptible for TestHolder {
    fn priority(&self) -> Option<PreemptionPriority> {
        let priority = self.signal.priority()?;
        (!self.pinned.load(Ordering::SeqCst)).then_some(PreemptionPriority {
            level: self.level,
            ..priority
        })
    }

    fn preempt(&self) {
        self.preempted.store(true, Ordering::SeqCst);
    }
}

fn holder(level: u8) -> Arc<TestHolder> {
    Arc::new(TestHolder {
        level,
        ..TestHolder::default()
    })
}

fn is_preempted(holder: &TestHolder) -> bool {
    holder.preempted.load(Ordering::SeqCst)
}

#[test]
fn client_share_and_reserve_are_enforced() {
    let limiter = FairLimiter::new(LIMITS);
    let mut held: Vec<_> = (0..4)
        .map(|_| limiter.acquire(1, SlotClass::Common).unwrap())
        .collect();
    assert_eq!(
        limiter.acquire(1, SlotClass::Common).unwrap_err(),
        AdmissionError::ClientLimit
    );
    assert_eq!(
        limiter.acquire(1, SlotClass::Reserved).unwrap_err(),
        AdmissionError::ClientLimit
    );
    held.extend((0..2).map(|_| limiter.acquire(2, SlotClass::Common).unwrap()));
    assert_eq!(
        limiter.acquire(3, SlotClass::Common).unwrap_err(),
        AdmissionError::Exhausted
    );
    held.push(limiter.acquire(3, SlotClass::Reserved).unwrap());
    // The per-client limit does not apply to the unrestricted class.
    held.push(limiter.acquire(1, SlotClass::Unrestricted).unwrap());
    assert_eq!(
        limiter.acquire(4, SlotClass::Unrestricted).unwrap_err(),
        AdmissionError::Exhausted
    );
    assert_eq!(limiter.in_use(), 8);
    held.clear();
    assert_eq!(limiter.in_use(), 0);
    assert!(limiter.0.shards.iter().all(|shard| lock(shard).is_empty()));
}

#[test]
fn lowest_priority_holder_is_preempted_own_client_first() {
    let limiter = FairLimiter::new(LIMITS);
    let holders = [holder(1), holder(0), holder(0), holder(0)];
    holders[1].pinned.store(true, Ordering::SeqCst);
    let held: Vec<_> = holders
        .iter()
        .map(|test_holder| {
            limiter
                .acquire_preemptible(1, SlotClass::Common, test_holder.clone())
                .unwrap()
        })
        .collect();
    // The client is at the per-client limit, so its own oldest unpinned holder at the lowest level
    // is preempted.
    let fifth = limiter.acquire(1, SlotClass::Common).unwrap();
    let preempted: Vec<_> = holders
        .iter()
        .map(|test_holder| is_preempted(test_holder))
        .collect();
    assert_eq!(preempted, [false, false, true, false]);
    assert_eq!(limiter.in_use(), 4);
    let others = [holder(0), holder(0)];
    let more: Vec<_> = others
        .iter()
        .map(|test_holder| {
            limiter
                .acquire_preemptible(2, SlotClass::Common, test_holder.clone())
                .unwrap()
        })
        .collect();
    // All unreserved slots are in use, so the oldest lowest-level holder of any client is
    // preempted.
    let third = limiter.acquire(3, SlotClass::Common).unwrap();
    assert!(is_preempted(&holders[3]) && !is_preempted(&others[0]));
    assert_eq!(limiter.in_use(), 6);
    // Dropping a preempted slot does not release it a second time.
    drop(held);
    assert_eq!(limiter.in_use(), 4);
    drop((more, third, fifth));
    assert_eq!(limiter.in_use(), 0);
    assert!(limiter.0.shards.iter().all(|shard| lock(shard).is_empty()));
}

#[test]
fn new_holder_never_preempts_itself() {
    let limiter = FairLimiter::new(LIMITS);
    let pinned_slots: Vec<_> = (0..6)
        .map(|client| limiter.acquire(client, SlotClass::Common).unwrap())
        .collect();
    let new_holder = holder(0);
    let result = limiter.acquire_preemptible(9, SlotClass::Common, new_holder.clone());
    assert_eq!(result.unwrap_err(), AdmissionError::Exhausted);
    assert!(!is_preempted(&new_holder));
    assert_eq!(limiter.in_use(), pinned_slots.len());
}

#[test]
fn resize_respects_the_limits() {
    let limiter = FairLimiter::new(LIMITS);
    let (mut one, mut same, mut other) = (
        limiter.empty_slot(1),
        limiter.empty_slot(1),
        limiter.empty_slot(2),
    );
    assert!(one.resize(3) && same.resize(1) && !same.resize(2));
    assert!(other.resize(2) && !other.resize(3));
    assert!(one.resize(2) && other.resize(3));
    assert_eq!(limiter.in_use(), 6);
    assert!(!other.resize(usize::MAX));
    drop((one, same, other));
    assert_eq!(limiter.in_use(), 0);
    assert!(limiter.0.shards.iter().all(|shard| lock(shard).is_empty()));
}

#[test]
fn clients_are_grouped_by_ipv4_address_or_ipv6_prefix() {
    let network = |text: &str| ClientNetwork::from_address(Some(text.parse().unwrap()));
    assert_eq!(network("10.0.0.1"), network("::ffff:10.0.0.1"));
    assert_ne!(network("10.0.0.1"), network("10.0.0.2"));
    assert_eq!(network("2001:db8::1"), network("2001:db8::ffff:1"));
    assert_ne!(network("2001:db8::1"), network("2001:db8:0:1::1"));
    assert_eq!(ClientNetwork::from_address(None), ClientNetwork::default());
}

proptest! {
    /// After any sequence of acquiring, preempting and dropping, the counts match the held slots
    /// and no limit is exceeded.
    #[test]
    fn counts_match_the_held_slots(steps in prop::collection::vec((0u8..4, 0u8..4, any::<usize>()), 1..200)) {
        let limiter = FairLimiter::new(LIMITS);
        let mut held: Vec<(u8, Arc<TestHolder>, Slot<u8>)> = Vec::new();
        for (action, client, index) in steps {
            match action {
                0 if !held.is_empty() => drop(held.remove(index % held.len())),
                1 => {
                    let pinned = holder(0);
                    pinned.pinned.store(true, Ordering::SeqCst);
                    if let Ok(slot) = limiter.acquire(client, SlotClass::Common) {
                        held.push((client, pinned, slot));
                    }
                }
                _ => {
                    let test_holder = holder(action % 2);
                    if let Ok(slot) = limiter.acquire_preemptible(client, SlotClass::Common, test_holder.clone()) {
                        held.push((client, test_holder, slot));
                    }
                }
            }
            held.retain(|(_, test_holder, _)| !is_preempted(test_holder));
            prop_assert_eq!(limiter.in_use(), held.len());
            prop_assert!(held.len() <= LIMITS.total - LIMITS.reserved);
            for client in 0..4 {
                let client_slots = held.iter().filter(|(owner, _, _)| *owner == client).count();
                prop_assert!(client_slots <= LIMITS.per_client);
            }
        }
        held.clear();
        prop_assert!(limiter.0.shards.iter().all(|shard| lock(shard).is_empty()));
    }
}
