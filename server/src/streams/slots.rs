//! Limits the number of open streams per token, per token tree and per client address. When a limit
//! is reached, the keep-alive stream that has been idle longest is evicted.

use std::{
    hash::Hash,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tenure_core::{barrier::TokenHash, token::top_of};
use tenure_places::{
    Bounds, Claim, Network, Place, Places, Preemptible, PreemptionPriority, PreemptionSignal,
};
use tokio::time::Instant;

use crate::{
    error::Error,
    limits::{KEEP_ALIVE_SILENT_MS, STREAMS_MAX, STREAMS_PER_TOKEN_MAX, WATCH_TOKENS_ALL_MAX},
    pipeline::Scope,
};

/// The client that a stream is counted against.
pub struct Owner {
    token: TokenHash,
    /// The top token of its tree.
    top: TokenHash,
    is_root: bool,
    from: Network,
}

impl Owner {
    /// Creates the owner from the caller and its address.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn new(scope: &Scope<'_>) -> Result<Self, Error> {
        let entry = scope.caller.entry();
        Ok(Self {
            token: *entry.hash(),
            top: top_of(scope.context, entry)?,
            is_root: scope.caller.is_root(),
            from: Network::of(scope.context.remote),
        })
    }
}

/// A node's stream limits.
#[derive(Clone)]
pub(super) struct Slots {
    of_address: Places<Network>,
    /// Keyed by the top token of the tree.
    of_tree: Places<TokenHash>,
    of_token: Places<TokenHash>,
    /// Counts each token that a watch names.
    of_names: Places<Network>,
}

impl Default for Slots {
    fn default() -> Self {
        Self {
            of_address: Places::new(Bounds::shared(STREAMS_MAX)),
            // The node-wide total is enforced by the address limiter above.
            of_tree: Places::new(Bounds {
                all: usize::MAX,
                each: Bounds::shared(STREAMS_MAX).each,
                kept: 0,
            }),
            of_token: Places::new(Bounds {
                all: STREAMS_MAX,
                each: STREAMS_PER_TOKEN_MAX,
                kept: 0,
            }),
            of_names: Places::new(Bounds::shared(WATCH_TOKENS_ALL_MAX)),
        }
    }
}

/// One open stream, counted until it is dropped.
pub(super) struct Slot {
    pulse: Arc<Pulse>,
    _of_token: Place<TokenHash>,
    _of_tree: Place<TokenHash>,
    _of_address: Place<Network>,
    of_names: Place<Network>,
}

/// A keep-alive stream's activity, which determines its eviction priority.
#[derive(Default)]
struct Pulse {
    /// The time of the last renewal, if any.
    renewed: Mutex<Option<Instant>>,
    signal: PreemptionSignal,
}

impl Preemptible for Pulse {
    fn priority(&self) -> Option<PreemptionPriority> {
        let renewed = *self.renewed.lock().unwrap_or_else(PoisonError::into_inner);
        let silent = Duration::from_millis(KEEP_ALIVE_SILENT_MS);
        match renewed {
            None => self.signal.priority(),
            Some(since) if since.elapsed() > silent => Some(PreemptionPriority { level: 0, since }),
            Some(_) => None,
        }
    }

    fn preempt(&self) {
        self.signal.preempt();
    }
}

impl Slots {
    /// Admits a watch that names this many tokens. A watch is never evicted.
    pub(super) fn watch(&self, owner: &Owner, names: usize) -> Result<Slot, Error> {
        let mut slot = self.enter(owner, false)?;
        match slot.of_names.resize(names) {
            true => Ok(slot),
            false => Err(Error::too_many_streams()),
        }
    }

    /// Admits a keep-alive stream, which can be evicted when idle.
    pub(super) fn keep_alive(&self, owner: &Owner) -> Result<Slot, Error> {
        self.enter(owner, true)
    }

    fn enter(&self, owner: &Owner, gives_way: bool) -> Result<Slot, Error> {
        let claim = match owner.is_root {
            true => Claim::Any,
            false => Claim::Common,
        };
        let pulse = Arc::default();
        let holder = gives_way.then_some(&pulse);
        // Check the token's limit first, so that a token over its limit evicts no other stream.
        Ok(Slot {
            _of_token: place(&self.of_token, owner.token, Claim::Common, None)?,
            _of_tree: place(&self.of_tree, owner.top, claim, holder)?,
            _of_address: place(&self.of_address, owner.from, claim, holder)?,
            of_names: self.of_names.none(owner.from),
            pulse,
        })
    }

    /// Returns whether no stream is open.
    pub(super) fn is_empty(&self) -> bool {
        self.of_address.taken() == 0
    }
}

/// Takes one slot, which can be evicted later if it has a `holder`.
fn place<K: Clone + Eq + Hash>(
    places: &Places<K>,
    client: K,
    claim: Claim,
    holder: Option<&Arc<Pulse>>,
) -> Result<Place<K>, Error> {
    let place = match holder {
        Some(pulse) => places.take_preemptible(client, claim, pulse.clone()),
        None => places.take(client, claim),
    };
    place.map_err(|_| Error::too_many_streams())
}

impl Slot {
    /// Records a renewal, which protects the stream from eviction for a while.
    pub(super) fn renewed(&self) {
        let renewed = self.pulse.renewed.lock();
        *renewed.unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// Waits until the stream is evicted.
    pub(super) async fn preempted(&self) {
        self.pulse.signal.preempted().await;
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// A token that is the top of its own tree.
    fn owner(token: u16, address: u8) -> Owner {
        let mut bytes = [0; 32];
        bytes[..2].copy_from_slice(&token.to_be_bytes());
        let token = TokenHash::from_slice(&bytes).unwrap();
        Owner {
            token,
            top: token,
            is_root: false,
            from: Network::of(Some([10, 0, 0, address].into())),
        }
    }

    fn has_given_way(slot: &Slot) -> bool {
        use futures_util::FutureExt;
        slot.preempted().now_or_never().is_some()
    }

    #[test]
    fn neither_a_token_nor_an_address_can_take_all() {
        let slots = Slots::default();
        let share = Bounds::shared(STREAMS_MAX).each;
        let mut held: Vec<Slot> = (0..STREAMS_PER_TOKEN_MAX)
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
        assert_eq!(held.len(), share);
        held.push(slots.watch(&owner(1_000, 2), 0).unwrap());
        let root = Owner {
            is_root: true,
            ..owner(1_001, 1)
        };
        held.push(slots.watch(&root, 0).unwrap());
        drop(held);
        assert!(slots.is_empty() && slots.of_token.taken() == 0);
    }

    #[test]
    fn names_of_tokens_are_shared_out_too() {
        let slots = Slots::default();
        let share = Bounds::shared(WATCH_TOKENS_ALL_MAX).each;
        for _ in 0..3 {
            let _held = slots.watch(&owner(0, 1), share).unwrap();
            assert!(slots.watch(&owner(1, 1), 1).is_err());
            assert!(slots.watch(&owner(1, 1), 0).is_ok() && slots.watch(&owner(1, 2), 1).is_ok());
        }
    }

    #[test]
    fn a_client_gets_no_more_by_making_tokens() {
        let slots = Slots::default();
        let share = Bounds::shared(STREAMS_MAX).each;
        let made = |number: usize| Owner {
            top: owner(0, 0).token,
            ..owner(u16::try_from(number).unwrap(), (number % 100) as u8)
        };
        let mut held: Vec<Slot> = (1..share)
            .map(|number| slots.watch(&made(number), 0).unwrap())
            .collect();
        let silent = slots.keep_alive(&made(share)).unwrap();
        held.push(slots.watch(&made(share + 1), 0).unwrap());
        assert!(has_given_way(&silent));
        assert!(slots.watch(&made(share + 2), 0).is_err());
        held.push(slots.watch(&owner(5_000, 1), 0).unwrap());
        drop((held, silent));
        assert!(slots.is_empty() && slots.of_tree.taken() == 0);
    }

    #[test]
    fn silent_keep_alive_streams_give_way() {
        let slots = Slots::default();
        let share = Bounds::shared(STREAMS_MAX).each;
        let held: Vec<Slot> = (0..share)
            .map(|n| {
                slots
                    .keep_alive(&owner(u16::try_from(n).unwrap(), 1))
                    .unwrap()
            })
            .collect();
        held[0].renewed();
        let _watch = slots.watch(&owner(5_000, 1), 0).unwrap();
        let _other = slots.keep_alive(&owner(5_001, 1)).unwrap();
        let gone: Vec<_> = held.iter().map(has_given_way).collect();
        assert_eq!(gone[..4], [false, true, true, false]);
        assert_eq!(gone.iter().filter(|gone| **gone).count(), 2);
    }
}
