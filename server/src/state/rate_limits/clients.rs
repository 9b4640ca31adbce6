//! Per-client rate limit usage, in a fixed-size, set-associative table. A per-process keyed hash of
//! the client's address selects a set of slots.
//!
//! A slot holds one client's window: its usage in the limit's current interval. The slot is reused
//! only once that window has expired. A client that finds no slot shares a window with others under
//! the same limit. A client thus gains nothing by evicting others or by being evicted. With more
//! clients than slots, some may be rejected before they reach their limit, but none can exceed it.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher, RandomState},
    sync::{Mutex, PoisonError},
};

use tenure_core::quota::{RateDecision, RateRule, RateWindow};

use crate::limits::{RATE_CLIENTS_SHARDS, RATE_CLIENTS_SLOTS, RATE_SHARED_WINDOWS};

/// The number of slots per set.
const WAYS: usize = 8;
/// The number of sets per shard.
const SETS: usize = RATE_CLIENTS_SLOTS / RATE_CLIENTS_SHARDS / WAYS;

#[derive(Clone, Copy, Default)]
struct Slot {
    address: [u8; 16],
    /// The ID of the rate limit.
    rule: u64,
    window: RateWindow,
}

/// A part of the table with its own lock.
struct Shard {
    slots: Box<[[Slot; WAYS]]>,
    /// The windows shared by clients without a slot, keyed by limit and part of the client's hash.
    shared: BTreeMap<(u64, usize), RateWindow>,
}

/// The usage of all clients.
pub struct ClientTable {
    shards: Box<[Mutex<Shard>]>,
    hasher: RandomState,
}

impl Default for ClientTable {
    fn default() -> Self {
        let shard = || Shard {
            slots: vec![[Slot::default(); WAYS]; SETS].into_boxed_slice(),
            shared: BTreeMap::new(),
        };
        Self {
            shards: (0..RATE_CLIENTS_SHARDS)
                .map(|_| Mutex::new(shard()))
                .collect(),
            hasher: RandomState::new(),
        }
    }
}

impl ClientTable {
    /// Counts one request from a client.
    pub fn take(&self, rule: &RateRule, address: [u8; 16], now_ms: u64) -> RateDecision {
        let hash = self.hasher.hash_one((address, rule.id));
        let index = |hash: u64, count: usize| usize::try_from(hash % count as u64).unwrap_or(0);
        let shard = &self.shards[index(hash, RATE_CLIENTS_SHARDS)];
        let hash = hash / RATE_CLIENTS_SHARDS as u64;
        let mut shard = shard.lock().unwrap_or_else(PoisonError::into_inner);
        let Shard { slots, shared } = &mut *shard;
        let set = &mut slots[index(hash, SETS)];

        let belongs_to_client = |slot: &Slot| slot.rule == rule.id && slot.address == address;
        if let Some(slot) = set.iter_mut().find(|slot| belongs_to_client(slot)) {
            return slot.window.try_acquire(rule, now_ms);
        }

        let key = (rule.id, index(hash / SETS as u64, RATE_SHARED_WINDOWS));
        let shared_window = shared.get(&key).filter(|window| !window.is_expired(now_ms));
        match set.iter_mut().find(|slot| slot.window.is_expired(now_ms)) {
            Some(slot) => {
                *slot = Slot {
                    address,
                    rule: rule.id,
                    // The client may have used the shared window, so it inherits that usage.
                    window: shared_window.copied().unwrap_or_default(),
                };
                slot.window.try_acquire(rule, now_ms)
            }
            None => {
                if shared_window.is_none() {
                    shared.retain(|_, window| !window.is_expired(now_ms));
                }
                shared.entry(key).or_default().try_acquire(rule, now_ms)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(id: u64, rate: u32, interval_ms: u64) -> RateRule {
        RateRule {
            id,
            rate,
            interval_ms,
            block_ms: None,
        }
    }

    fn address(n: u64) -> [u8; 16] {
        u128::from(n).to_be_bytes()
    }

    #[test]
    fn no_client_exceeds_its_limit_when_the_table_overflows() {
        let clients = ClientTable::default();
        let rule = rule(1, 3, 60_000);
        for n in 0..3 {
            assert_eq!(
                clients.take(&rule, address(7), n),
                RateDecision::Allowed(2 - n as u32)
            );
        }
        let client_count = 4 * RATE_CLIENTS_SLOTS as u64;
        let mut served = 0_u64;
        for n in 1_000..1_000 + client_count {
            served += u64::from(matches!(
                clients.take(&rule, address(n), 10),
                RateDecision::Allowed(_)
            ));
        }
        // Most slots are assigned before the shared windows run out, and the shared allowance is
        // bounded.
        assert!(served > RATE_CLIENTS_SLOTS as u64 * 2 / 3, "{served}");
        let shared = RATE_CLIENTS_SHARDS * RATE_SHARED_WINDOWS * 3;
        assert!(served <= (RATE_CLIENTS_SLOTS + shared) as u64, "{served}");
        assert!(matches!(
            clients.take(&rule, address(7), 20),
            RateDecision::Rejected(_)
        ));
        // Clients that shared a window get no second allowance.
        for n in 1_000..1_000 + client_count {
            clients.take(&rule, address(n), 30);
            clients.take(&rule, address(n), 30);
        }
        let again = (1_000..1_000 + client_count).filter(|n| {
            matches!(
                clients.take(&rule, address(*n), 40),
                RateDecision::Allowed(_)
            )
        });
        assert_eq!(again.count(), 0);
        // All usage resets after the interval.
        assert_eq!(
            clients.take(&rule, address(7), 60_001),
            RateDecision::Allowed(2)
        );
    }

    #[test]
    fn limits_are_counted_separately_and_memory_is_bounded() {
        let clients = ClientTable::default();
        let (one, other) = (rule(1, 1, 1_000), rule(2, 1, 1_000));
        assert_eq!(clients.take(&one, address(1), 0), RateDecision::Allowed(0));
        assert_eq!(
            clients.take(&one, address(1), 1),
            RateDecision::Rejected(999)
        );
        assert_eq!(
            clients.take(&other, address(1), 1),
            RateDecision::Allowed(0)
        );
        assert_eq!(clients.take(&one, address(2), 1), RateDecision::Allowed(0));
        assert_eq!(
            clients.take(&one, address(1), 1_000),
            RateDecision::Allowed(0)
        );
        let slots = RATE_CLIENTS_SLOTS * size_of::<Slot>();
        assert!(slots <= 4 << 20, "{slots}");
        for n in 0..1_000_000 {
            clients.take(&one, address(n), 5_000);
        }
        for shard in &clients.shards {
            assert!(shard.lock().unwrap().shared.len() <= RATE_SHARED_WINDOWS);
        }
    }
}
