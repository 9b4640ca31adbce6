//! Limits the number of open streams per token, per token tree and per client address. When a limit
//! is reached, the keep-alive stream that has been idle longest is evicted. A slot is one stream's
//! share of a limit.

use std::{
    hash::Hash,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tenure_admission::{
    ClientNetwork, FairLimiter, Preemptible, PreemptionPriority, PreemptionSignal, Slot, SlotClass,
    SlotLimits,
};
use tenure_core::{barrier::TokenHash, token::top_ancestor};
use tokio::time::Instant;

use crate::{
    error::Error,
    limits::{KEEP_ALIVE_IDLE_MS, STREAMS_PER_TOKEN_MAX, WATCH_TOKENS_ALL_MAX},
    pipeline::Scope,
};

/// The client that a stream is counted against.
pub struct StreamOwner {
    token: TokenHash,
    /// The top token of its tree.
    tree_root: TokenHash,
    is_root: bool,
    network: ClientNetwork,
}

impl StreamOwner {
    /// Creates the owner from the caller and its address.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn new(scope: &Scope<'_>) -> Result<Self, Error> {
        let entry = scope.caller.entry();
        Ok(Self {
            token: *entry.hash(),
            tree_root: top_ancestor(scope.context, entry)?,
            is_root: scope.caller.is_root(),
            network: ClientNetwork::from_address(scope.context.remote),
        })
    }
}

/// A node's stream limits.
#[derive(Clone)]
pub(super) struct StreamLimiter {
    by_address: FairLimiter<ClientNetwork>,
    /// Keyed by the top token of the tree.
    by_tree: FairLimiter<TokenHash>,
    by_token: FairLimiter<TokenHash>,
    /// Counts each token whose leases a watch asks to follow.
    named_tokens: FairLimiter<ClientNetwork>,
}

impl StreamLimiter {
    /// Creates the limits of a node with at most `streams_max` streams.
    pub(super) fn new(streams_max: usize) -> Self {
        Self {
            by_address: FairLimiter::new(SlotLimits::with_total(streams_max)),
            // The node-wide total is enforced by the address limiter above.
            by_tree: FairLimiter::new(SlotLimits {
                total: usize::MAX,
                per_client: SlotLimits::with_total(streams_max).per_client,
                reserved: 0,
            }),
            by_token: FairLimiter::new(SlotLimits {
                total: streams_max,
                per_client: STREAMS_PER_TOKEN_MAX,
                reserved: 0,
            }),
            named_tokens: FairLimiter::new(SlotLimits::with_total(WATCH_TOKENS_ALL_MAX)),
        }
    }
}

/// One open stream, counted until it is dropped.
pub(super) struct StreamSlot {
    activity: Arc<Activity>,
    _token_slot: Slot<TokenHash>,
    _tree_slot: Slot<TokenHash>,
    _address_slot: Slot<ClientNetwork>,
    named_tokens: Slot<ClientNetwork>,
}

/// A keep-alive stream's activity, which determines its eviction priority.
#[derive(Default)]
struct Activity {
    /// The time of the last renewal, if any.
    last_renewal: Mutex<Option<Instant>>,
    signal: PreemptionSignal,
}

impl Preemptible for Activity {
    fn priority(&self) -> Option<PreemptionPriority> {
        let renewed = *self
            .last_renewal
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let idle = Duration::from_millis(KEEP_ALIVE_IDLE_MS);
        match renewed {
            None => self.signal.priority(),
            Some(since) if since.elapsed() > idle => Some(PreemptionPriority { level: 0, since }),
            Some(_) => None,
        }
    }

    fn preempt(&self) {
        self.signal.preempt();
    }
}

impl StreamLimiter {
    /// Admits a watch that follows the leases of `token_count` tokens listed in its request. A
    /// watch is never evicted.
    pub(super) fn watch(
        &self,
        owner: &StreamOwner,
        token_count: usize,
    ) -> Result<StreamSlot, Error> {
        let mut slot = self.admit(owner, false)?;
        if slot.named_tokens.resize(token_count) {
            Ok(slot)
        } else {
            Err(Error::too_many_streams())
        }
    }

    /// Admits a keep-alive stream, which can be evicted when idle.
    pub(super) fn keep_alive(&self, owner: &StreamOwner) -> Result<StreamSlot, Error> {
        self.admit(owner, true)
    }

    fn admit(&self, owner: &StreamOwner, is_evictable: bool) -> Result<StreamSlot, Error> {
        let slot_class = if owner.is_root {
            SlotClass::Unrestricted
        } else {
            SlotClass::Common
        };
        let activity = Arc::default();
        let evictable = is_evictable.then_some(&activity);
        // Check the token's limit first, so that a token over its limit evicts no other stream.
        Ok(StreamSlot {
            _token_slot: acquire(&self.by_token, owner.token, SlotClass::Common, None)?,
            _tree_slot: acquire(&self.by_tree, owner.tree_root, slot_class, evictable)?,
            _address_slot: acquire(&self.by_address, owner.network, slot_class, evictable)?,
            named_tokens: self.named_tokens.empty_slot(owner.network),
            activity,
        })
    }
}

/// Takes one slot. If `evictable` is set, the slot can be evicted later, according to that
/// activity.
fn acquire<K: Clone + Eq + Hash>(
    limiter: &FairLimiter<K>,
    client: K,
    slot_class: SlotClass,
    evictable: Option<&Arc<Activity>>,
) -> Result<Slot<K>, Error> {
    let slot = match evictable {
        Some(activity) => limiter.acquire_preemptible(client, slot_class, activity.clone()),
        None => limiter.acquire(client, slot_class),
    };
    slot.map_err(|_| Error::too_many_streams())
}

impl StreamSlot {
    /// Records a renewal, which protects the stream from eviction for a while.
    pub(super) fn record_renewal(&self) {
        let renewed = self.activity.last_renewal.lock();
        *renewed.unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// Waits until the stream is evicted.
    pub(super) async fn preempted(&self) {
        self.activity.signal.preempted().await;
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const STREAMS_MAX: usize = 1_024;

    /// A token that is the top of its own tree.
    fn owner(token: u16, address: u8) -> StreamOwner {
        let mut bytes = [0; 32];
        bytes[..2].copy_from_slice(&token.to_be_bytes());
        let token = TokenHash::from_slice(&bytes).unwrap();
        StreamOwner {
            token,
            tree_root: token,
            is_root: false,
            network: ClientNetwork::from_address(Some([10, 0, 0, address].into())),
        }
    }

    fn is_evicted(slot: &StreamSlot) -> bool {
        use futures_util::FutureExt;
        slot.preempted().now_or_never().is_some()
    }

    #[test]
    fn one_token_or_address_cannot_take_all_slots() {
        let slots = StreamLimiter::new(STREAMS_MAX);
        let per_client_limit = SlotLimits::with_total(STREAMS_MAX).per_client;
        let mut held: Vec<StreamSlot> = (0..STREAMS_PER_TOKEN_MAX)
            .map(|_| slots.watch(&owner(0, 1), 0).unwrap())
            .collect();
        assert!(slots.watch(&owner(0, 1), 0).is_err() && slots.keep_alive(&owner(0, 2)).is_err());
        // Many tokens at one address.
        for token in 1.. {
            match slots.watch(&owner(token, 1), 0) {
                Ok(slot) => held.push(slot),
                Err(_) => break,
            }
        }
        assert_eq!(held.len(), per_client_limit);
        held.push(slots.watch(&owner(1_000, 2), 0).unwrap());
        let root = StreamOwner {
            is_root: true,
            ..owner(1_001, 1)
        };
        held.push(slots.watch(&root, 0).unwrap());
        drop(held);
        assert!(slots.by_address.in_use() == 0 && slots.by_token.in_use() == 0);
    }

    #[test]
    fn named_tokens_are_limited_per_address() {
        let slots = StreamLimiter::new(STREAMS_MAX);
        let per_client_limit = SlotLimits::with_total(WATCH_TOKENS_ALL_MAX).per_client;
        for _ in 0..3 {
            let _held = slots.watch(&owner(0, 1), per_client_limit).unwrap();
            assert!(slots.watch(&owner(1, 1), 1).is_err());
            assert!(slots.watch(&owner(1, 1), 0).is_ok() && slots.watch(&owner(1, 2), 1).is_ok());
        }
    }

    #[test]
    fn child_tokens_share_their_trees_limit() {
        let slots = StreamLimiter::new(STREAMS_MAX);
        let per_client_limit = SlotLimits::with_total(STREAMS_MAX).per_client;
        let child = |number: usize| StreamOwner {
            tree_root: owner(0, 0).token,
            ..owner(u16::try_from(number).unwrap(), (number % 100) as u8)
        };
        let mut held: Vec<StreamSlot> = (1..per_client_limit)
            .map(|number| slots.watch(&child(number), 0).unwrap())
            .collect();
        let idle = slots.keep_alive(&child(per_client_limit)).unwrap();
        held.push(slots.watch(&child(per_client_limit + 1), 0).unwrap());
        assert!(is_evicted(&idle));
        assert!(slots.watch(&child(per_client_limit + 2), 0).is_err());
        held.push(slots.watch(&owner(5_000, 1), 0).unwrap());
        drop((held, idle));
        assert!(slots.by_address.in_use() == 0 && slots.by_tree.in_use() == 0);
    }

    #[test]
    fn idle_keep_alive_streams_are_evicted() {
        let slots = StreamLimiter::new(STREAMS_MAX);
        let per_client_limit = SlotLimits::with_total(STREAMS_MAX).per_client;
        let held: Vec<StreamSlot> = (0..per_client_limit)
            .map(|n| {
                slots
                    .keep_alive(&owner(u16::try_from(n).unwrap(), 1))
                    .unwrap()
            })
            .collect();
        held[0].record_renewal();
        let _watch = slots.watch(&owner(5_000, 1), 0).unwrap();
        let _other = slots.keep_alive(&owner(5_001, 1)).unwrap();
        let evicted: Vec<_> = held.iter().map(is_evicted).collect();
        assert_eq!(evicted[..4], [false, true, true, false]);
        assert_eq!(evicted.iter().filter(|evicted| **evicted).count(), 2);
    }
}
