//! Fair admission control for a bounded resource such as connections, requests or bytes.
//!
//! Capacity is measured in slots. No client may hold more than its share, and some slots are
//! reserved for cluster members and operators. When the resource is full, the lowest-priority
//! holder is preempted. Acquiring a slot never waits.

use std::{
    collections::{BTreeMap, HashMap},
    hash::{BuildHasher, Hash, RandomState},
    net::IpAddr,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// One client may hold at most a quarter of the capacity.
const PLACES_OF_ONE_CLIENT_PART: usize = 4;
/// A client's minimum share, if the total capacity allows it.
const PLACES_OF_ONE_CLIENT_MIN: usize = 16;
/// One sixteenth of the capacity is reserved for members and operators.
const PLACES_KEPT_PART: usize = 16;
/// The number of locks over the client table, so that different clients rarely contend.
const SHARDS: usize = 16;
/// The number of a client's level-0 holders, oldest first, that are compared when choosing one to
/// preempt. Without this bound, each connection of a flood would scan all holders.
const COMPARED_MAX: usize = 32;

/// Identifies a client by address: an IPv4 address, or the /64 of an IPv6 address, since one host
/// can usually use its whole /64. All clients without an address share one value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Network([u8; 16]);

impl Network {
    /// Returns the network that `address` belongs to.
    pub fn of(address: Option<IpAddr>) -> Self {
        let Some(address) = address else {
            return Self::default();
        };
        match address.to_canonical() {
            IpAddr::V4(v4) => Self(v4.to_ipv6_mapped().octets()),
            IpAddr::V6(v6) => {
                let mut network = v6.octets();
                network[8..].fill(0);
                Self(network)
            }
        }
    }

    /// Returns the network's first address as IPv6 octets.
    pub fn octets(self) -> [u8; 16] {
        self.0
    }
}

/// The slot limits of a [`FairLimiter`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The total number of slots.
    pub all: usize,
    /// The maximum number of slots per client.
    pub each: usize,
    /// How many of the total are reserved for members and operators.
    pub kept: usize,
}

impl Bounds {
    /// Returns the default split of `total` slots: a quarter per client, and a sixteenth reserved.
    pub fn shared(all: usize) -> Self {
        let least = PLACES_OF_ONE_CLIENT_MIN.min(all);
        Self {
            all,
            each: (all / PLACES_OF_ONE_CLIENT_PART).max(least),
            kept: all / PLACES_KEPT_PART,
        }
    }
}

/// The slots that a client may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// Unreserved slots, up to the client's share. This is the default.
    Common,
    /// Reserved slots too, up to the client's share. For requests that only operators need.
    Kept,
    /// Any slot, with no per-client limit. For members, root tokens, and proxies that serve many
    /// clients.
    Any,
}

/// The reason why no slot was available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Full {
    /// The client already holds its full share.
    Share,
    /// All slots are in use.
    All,
}

impl Full {
    /// Returns the metric label value.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Share => "share",
            Self::All => "full",
        }
    }
}

/// A holder's priority. The lowest `level` is preempted first, and within a level the oldest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PreemptionPriority {
    /// The priority level. Lower levels are preempted first.
    pub level: u8,
    /// When the holder entered this level.
    pub since: Instant,
}

/// A slot holder that can be preempted.
pub trait Preemptible: Send + Sync {
    /// Returns the holder's current priority, or `None` if it cannot be preempted now.
    fn priority(&self) -> Option<PreemptionPriority>;
    /// Notifies the holder that it has lost its slot. Must not block or acquire a slot.
    fn preempt(&self);
}

/// A holder with a fixed priority, so that the oldest is preempted first.
#[derive(Debug)]
pub struct PreemptionSignal {
    since: Instant,
    gone: CancellationToken,
}

impl Default for PreemptionSignal {
    fn default() -> Self {
        Self::new(CancellationToken::new())
    }
}

impl PreemptionSignal {
    /// Creates a holder that cancels `cancel` when it is preempted.
    pub fn new(gone: CancellationToken) -> Self {
        Self {
            since: Instant::now(),
            gone,
        }
    }

    /// Waits until the holder is preempted.
    pub async fn preempted(&self) {
        self.gone.cancelled().await;
    }
}

impl Preemptible for PreemptionSignal {
    fn priority(&self) -> Option<PreemptionPriority> {
        Some(PreemptionPriority {
            level: 0,
            since: self.since,
        })
    }

    fn preempt(&self) {
        self.gone.cancel();
    }
}

/// Shares one resource's slots fairly between clients identified by `K`. Clones share the same
/// state.
pub struct Places<K>(Arc<Shared<K>>);

struct Shared<K> {
    bounds: Bounds,
    taken: AtomicUsize,
    next: AtomicU64,
    hasher: RandomState,
    shards: [Mutex<HashMap<K, Client>>; SHARDS],
}

#[derive(Default)]
struct Client {
    taken: usize,
    /// The client's preemptible holders, in order of arrival.
    holders: BTreeMap<u64, Held>,
}

struct Held {
    amount: usize,
    holder: Arc<dyn Preemptible>,
}

/// One or more acquired slots, released on drop.
pub struct Place<K: Clone + Eq + Hash> {
    shared: Arc<Shared<K>>,
    client: K,
    id: u64,
    amount: usize,
    yields: bool,
}

impl<K> Clone for Places<K> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<K> std::fmt::Debug for Places<K> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FairLimiter")
            .field("limits", &self.0.bounds)
            .field("in_use", &self.taken())
            .finish()
    }
}

impl<K: Clone + Eq + Hash> std::fmt::Debug for Place<K> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Slot").field(&self.amount).finish()
    }
}

impl<K> Places<K> {
    /// Creates a limiter with all slots free.
    pub fn new(bounds: Bounds) -> Self {
        Self(Arc::new(Shared {
            bounds,
            taken: AtomicUsize::new(0),
            next: AtomicU64::new(0),
            hasher: RandomState::new(),
            shards: std::array::from_fn(|_| Mutex::default()),
        }))
    }

    /// Returns the number of slots in use.
    pub fn taken(&self) -> usize {
        self.0.taken.load(Ordering::Acquire)
    }

    /// Returns the limits.
    pub fn bounds(&self) -> Bounds {
        self.0.bounds
    }
}

impl<K: Clone + Eq + Hash> Places<K> {
    /// Acquires one slot that cannot be preempted.
    ///
    /// # Errors
    /// No slot is free, and no holder can be preempted.
    pub fn take(&self, client: K, claim: Claim) -> Result<Place<K>, Full> {
        self.enter(client, claim, 1, None)
    }

    /// Acquires one slot that may later be preempted.
    ///
    /// # Errors
    /// No slot is free, and no holder can be preempted.
    pub fn take_preemptible(
        &self,
        client: K,
        claim: Claim,
        holder: Arc<dyn Preemptible>,
    ) -> Result<Place<K>, Full> {
        self.enter(client, claim, 1, Some(holder))
    }

    /// Returns a handle that holds no slots yet. Grow it with [`Slot::resize`].
    pub fn none(&self, client: K) -> Place<K> {
        Place {
            shared: Arc::clone(&self.0),
            client,
            id: 0,
            amount: 0,
            yields: false,
        }
    }

    fn enter(
        &self,
        client: K,
        claim: Claim,
        amount: usize,
        holder: Option<Arc<dyn Preemptible>>,
    ) -> Result<Place<K>, Full> {
        let shared = &self.0;
        let id = shared.next.fetch_add(1, Ordering::Relaxed);
        let yields = holder.is_some();
        let mut gone = None;
        {
            let mut shard = shared.shard(&client);
            let known = shard.entry(client.clone()).or_default();
            if claim != Claim::Any && known.taken + amount > shared.bounds.each {
                gone = known.least(id).and_then(|(_, least)| known.remove(least));
                if gone.is_none() {
                    if known.taken == 0 {
                        shard.remove(&client);
                    }
                    let is_all = shared.bounds.each >= shared.bounds.all;
                    return Err(if is_all { Full::All } else { Full::Share });
                }
            }
            known.taken += amount;
            if let Some(holder) = holder {
                known.holders.insert(id, Held { amount, holder });
            }
        }
        shared.taken.fetch_add(amount, Ordering::AcqRel);
        // From here on, dropping `slot` undoes the accounting, including on the error path.
        let place = Place {
            shared: Arc::clone(shared),
            client,
            id,
            amount,
            yields,
        };
        if let Some(gone) = gone {
            shared.leave(&gone);
        }
        let most = shared.most(claim);
        while shared.taken.load(Ordering::Acquire) > most {
            let gone = shared.make_room(id).ok_or(Full::All)?;
            shared.leave(&gone);
        }
        Ok(place)
    }
}

impl<K> Shared<K> {
    fn most(&self, claim: Claim) -> usize {
        match claim {
            Claim::Common => self.bounds.all.saturating_sub(self.bounds.kept),
            Claim::Kept | Claim::Any => self.bounds.all,
        }
    }

    /// Releases a preempted holder's slots and notifies it. Must be called without holding a lock.
    fn leave(&self, gone: &Held) {
        self.taken.fetch_sub(gone.amount, Ordering::AcqRel);
        gone.holder.preempt();
    }
}

impl<K: Clone + Eq + Hash> Shared<K> {
    fn shard(&self, client: &K) -> MutexGuard<'_, HashMap<K, Client>> {
        let hash = self.hasher.hash_one(client);
        let index = usize::try_from(hash % SHARDS as u64).unwrap_or(0);
        lock(&self.shards[index])
    }

    /// Removes and returns the lowest-priority holder other than `new_id`.
    fn make_room(&self, newcomer: u64) -> Option<Held> {
        // Retry if the chosen holder released its slot in the meantime. The loop makes progress,
        // because each retry means that a slot was freed.
        loop {
            let mut least: Option<(PreemptionPriority, u64, K)> = None;
            for shard in &self.shards {
                for (key, client) in lock(shard).iter() {
                    let found = client.least(newcomer);
                    if let Some((priority, id)) = found
                        && least.as_ref().is_none_or(|(known, _, _)| priority < *known)
                    {
                        least = Some((priority, id, key.clone()));
                    }
                }
            }
            let (_, id, key) = least?;
            let mut shard = self.shard(&key);
            if let Some(client) = shard.get_mut(&key)
                && let Some(held) = client.remove(id)
            {
                if client.taken == 0 {
                    shard.remove(&key);
                }
                return Some(held);
            }
        }
    }
}

/// Ignores poisoning: no code under these locks can panic partway through an update.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Client {
    /// Returns the client's lowest-priority holder other than `new_id`.
    fn least(&self, newcomer: u64) -> Option<(PreemptionPriority, u64)> {
        let mut least = None;
        let mut compared = 0;
        for (id, held) in &self.holders {
            let Some(priority) = held.holder.priority().filter(|_| *id != newcomer) else {
                continue;
            };
            least = Some(least.map_or((priority, *id), |known| (priority, *id).min(known)));
            compared += usize::from(priority.level == 0);
            if compared == COMPARED_MAX {
                break;
            }
        }
        least
    }

    fn remove(&mut self, id: u64) -> Option<Held> {
        let held = self.holders.remove(&id)?;
        self.taken = self.taken.saturating_sub(held.amount);
        Some(held)
    }
}

impl<K: Clone + Eq + Hash> Place<K> {
    /// Grows or shrinks the handle to `amount` slots, as a [`SlotClass::Common`] client. Returns
    /// false, and changes nothing, if too few are available.
    pub fn resize(&mut self, amount: usize) -> bool {
        if amount <= self.amount {
            self.release(self.amount - amount);
            return true;
        }
        let more = amount - self.amount;
        let shared = Arc::clone(&self.shared);
        let most = shared.most(Claim::Common);
        let taken = &shared.taken;
        let fits = |now: usize| now.checked_add(more).filter(|sum| *sum <= most);
        if taken
            .fetch_update(Ordering::AcqRel, Ordering::Acquire, fits)
            .is_err()
        {
            return false;
        }
        let mut shard = shared.shard(&self.client);
        let known = shard.entry(self.client.clone()).or_default();
        if known.taken + more > shared.bounds.each {
            if known.taken == 0 {
                shard.remove(&self.client);
            }
            taken.fetch_sub(more, Ordering::AcqRel);
            return false;
        }
        known.taken += more;
        self.amount = amount;
        true
    }

    fn release(&mut self, amount: usize) {
        if amount == 0 {
            return;
        }
        let mut shard = self.shared.shard(&self.client);
        let Some(known) = shard.get_mut(&self.client) else {
            return;
        };
        if self.yields {
            // The holder was preempted, which already released its slot.
            if known.remove(self.id).is_none() {
                return;
            }
        } else {
            known.taken = known.taken.saturating_sub(amount);
        }
        if known.taken == 0 {
            shard.remove(&self.client);
        }
        drop(shard);
        self.amount -= amount;
        self.shared.taken.fetch_sub(amount, Ordering::AcqRel);
    }
}

impl<K: Clone + Eq + Hash> Drop for Place<K> {
    fn drop(&mut self) {
        self.release(self.amount);
    }
}

#[cfg(test)]
mod tests;
