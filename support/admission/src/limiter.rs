//! The fair limiter, which grants slots (units of a resource's capacity) to clients and preempts
//! low-priority holders when no slot is free.

use std::{
    collections::{BTreeMap, HashMap},
    hash::{BuildHasher, Hash, RandomState},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};

use crate::{Preemptible, PreemptionPriority, SlotClass, SlotLimits};

/// The number of locks over the client table, so that different clients rarely contend.
const SHARDS: usize = 16;
/// How many of a client's lowest-priority (level 0) slot holders, oldest first, are compared when
/// choosing one to preempt. Without this bound, each connection of a flood would scan all holders.
const PREEMPTION_CANDIDATES_MAX: usize = 32;

/// The reason why no slot was available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdmissionError {
    /// The client already holds its full share.
    ClientLimit,
    /// All slots are in use.
    Exhausted,
}

impl AdmissionError {
    /// Returns the metric label value.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ClientLimit => "share",
            Self::Exhausted => "full",
        }
    }
}

/// Shares one resource's slots fairly between clients identified by `K`. Clones share the same
/// state.
pub struct FairLimiter<K>(Arc<Shared<K>>);

struct Shared<K> {
    limits: SlotLimits,
    in_use: AtomicUsize,
    next_id: AtomicU64,
    hasher: RandomState,
    shards: [Mutex<HashMap<K, ClientState>>; SHARDS],
}

#[derive(Default)]
struct ClientState {
    in_use: usize,
    /// The client's preemptible holders, in order of arrival.
    holders: BTreeMap<u64, HolderEntry>,
}

struct HolderEntry {
    amount: usize,
    holder: Arc<dyn Preemptible>,
}

/// One or more acquired slots, released on drop.
pub struct Slot<K: Clone + Eq + Hash> {
    shared: Arc<Shared<K>>,
    client: K,
    id: u64,
    amount: usize,
    is_preemptible: bool,
}

impl<K> Clone for FairLimiter<K> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<K> std::fmt::Debug for FairLimiter<K> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FairLimiter")
            .field("limits", &self.0.limits)
            .field("in_use", &self.in_use())
            .finish()
    }
}

impl<K: Clone + Eq + Hash> std::fmt::Debug for Slot<K> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Slot").field(&self.amount).finish()
    }
}

impl<K> FairLimiter<K> {
    /// Creates a limiter with all slots free.
    pub fn new(limits: SlotLimits) -> Self {
        Self(Arc::new(Shared {
            limits,
            in_use: AtomicUsize::new(0),
            next_id: AtomicU64::new(0),
            hasher: RandomState::new(),
            shards: std::array::from_fn(|_| Mutex::default()),
        }))
    }

    /// Returns the number of slots in use.
    pub fn in_use(&self) -> usize {
        self.0.in_use.load(Ordering::Acquire)
    }

    /// Returns the limits.
    pub fn limits(&self) -> SlotLimits {
        self.0.limits
    }
}

impl<K: Clone + Eq + Hash> FairLimiter<K> {
    /// Acquires one slot that cannot be preempted.
    ///
    /// # Errors
    /// No slot is free, and no holder can be preempted.
    pub fn acquire(&self, client: K, class: SlotClass) -> Result<Slot<K>, AdmissionError> {
        self.admit(client, class, 1, None)
    }

    /// Acquires one slot that may later be preempted.
    ///
    /// # Errors
    /// No slot is free, and no holder can be preempted.
    pub fn acquire_preemptible(
        &self,
        client: K,
        class: SlotClass,
        holder: Arc<dyn Preemptible>,
    ) -> Result<Slot<K>, AdmissionError> {
        self.admit(client, class, 1, Some(holder))
    }

    /// Returns a handle that holds no slots yet. Grow it with [`Slot::resize`].
    pub fn empty_slot(&self, client: K) -> Slot<K> {
        Slot {
            shared: Arc::clone(&self.0),
            client,
            id: 0,
            amount: 0,
            is_preemptible: false,
        }
    }

    fn admit(
        &self,
        client: K,
        class: SlotClass,
        amount: usize,
        holder: Option<Arc<dyn Preemptible>>,
    ) -> Result<Slot<K>, AdmissionError> {
        let shared = &self.0;
        let id = shared.next_id.fetch_add(1, Ordering::Relaxed);
        let is_preemptible = holder.is_some();

        let mut preempted = None;
        {
            let mut shard = shared.shard(&client);
            let state = shard.entry(client.clone()).or_default();
            if class != SlotClass::Unrestricted && state.in_use + amount > shared.limits.per_client
            {
                preempted = state
                    .lowest_priority(id)
                    .and_then(|(_, lowest)| state.remove(lowest));
                if preempted.is_none() {
                    if state.in_use == 0 {
                        shard.remove(&client);
                    }
                    let share_is_total = shared.limits.per_client >= shared.limits.total;
                    let error = if share_is_total {
                        AdmissionError::Exhausted
                    } else {
                        AdmissionError::ClientLimit
                    };
                    return Err(error);
                }
            }

            state.in_use += amount;
            if let Some(holder) = holder {
                state.holders.insert(id, HolderEntry { amount, holder });
            }
        }

        shared.in_use.fetch_add(amount, Ordering::AcqRel);
        // From here on, dropping `slot` undoes the accounting, including on the error path.
        let slot = Slot {
            shared: Arc::clone(shared),
            client,
            id,
            amount,
            is_preemptible,
        };

        if let Some(preempted) = preempted {
            shared.preempt_holder(&preempted);
        }
        let capacity = shared.capacity_for(class);
        while shared.in_use.load(Ordering::Acquire) > capacity {
            let preempted = shared
                .remove_lowest_priority(id)
                .ok_or(AdmissionError::Exhausted)?;
            shared.preempt_holder(&preempted);
        }

        Ok(slot)
    }
}

impl<K> Shared<K> {
    fn capacity_for(&self, class: SlotClass) -> usize {
        match class {
            SlotClass::Common => self.limits.total.saturating_sub(self.limits.reserved),
            SlotClass::Reserved | SlotClass::Unrestricted => self.limits.total,
        }
    }

    /// Releases a preempted holder's slots and notifies it. Must be called without holding a lock.
    fn preempt_holder(&self, preempted: &HolderEntry) {
        self.in_use.fetch_sub(preempted.amount, Ordering::AcqRel);
        preempted.holder.preempt();
    }
}

impl<K: Clone + Eq + Hash> Shared<K> {
    fn shard(&self, client: &K) -> MutexGuard<'_, HashMap<K, ClientState>> {
        let hash = self.hasher.hash_one(client);
        let index = usize::try_from(hash % SHARDS as u64).unwrap_or(0);
        lock(&self.shards[index])
    }

    /// Removes and returns the lowest-priority holder other than `new_id`.
    fn remove_lowest_priority(&self, new_id: u64) -> Option<HolderEntry> {
        // Retry if the chosen holder released its slot in the meantime. The loop makes progress,
        // because each retry means that a slot was freed.
        loop {
            let mut lowest: Option<(PreemptionPriority, u64, K)> = None;
            for shard in &self.shards {
                for (key, client) in lock(shard).iter() {
                    let found = client.lowest_priority(new_id);
                    if let Some((priority, id)) = found
                        && lowest
                            .as_ref()
                            .is_none_or(|(lowest_so_far, _, _)| priority < *lowest_so_far)
                    {
                        lowest = Some((priority, id, key.clone()));
                    }
                }
            }

            let (_, id, key) = lowest?;
            let mut shard = self.shard(&key);
            if let Some(client) = shard.get_mut(&key)
                && let Some(entry) = client.remove(id)
            {
                if client.in_use == 0 {
                    shard.remove(&key);
                }
                return Some(entry);
            }
        }
    }
}

/// Ignores poisoning: no code under these locks can panic partway through an update.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ClientState {
    /// Returns the client's lowest-priority holder other than `new_id`.
    fn lowest_priority(&self, new_id: u64) -> Option<(PreemptionPriority, u64)> {
        let mut lowest = None;
        let mut compared = 0;
        for (id, entry) in &self.holders {
            let Some(priority) = entry.holder.priority().filter(|_| *id != new_id) else {
                continue;
            };
            lowest = Some(lowest.map_or((priority, *id), |current| (priority, *id).min(current)));
            compared += usize::from(priority.level == 0);
            if compared == PREEMPTION_CANDIDATES_MAX {
                break;
            }
        }
        lowest
    }

    fn remove(&mut self, id: u64) -> Option<HolderEntry> {
        let entry = self.holders.remove(&id)?;
        self.in_use = self.in_use.saturating_sub(entry.amount);
        Some(entry)
    }
}

impl<K: Clone + Eq + Hash> Slot<K> {
    /// Grows or shrinks the handle to `amount` slots, as a [`SlotClass::Common`] client. Returns
    /// false, and changes nothing, if too few are available.
    pub fn resize(&mut self, amount: usize) -> bool {
        if amount <= self.amount {
            self.release(self.amount - amount);
            return true;
        }

        let more = amount - self.amount;
        let shared = Arc::clone(&self.shared);
        let capacity = shared.capacity_for(SlotClass::Common);
        let in_use = &shared.in_use;
        let fits = |now: usize| now.checked_add(more).filter(|sum| *sum <= capacity);
        if in_use
            .try_update(Ordering::AcqRel, Ordering::Acquire, fits)
            .is_err()
        {
            return false;
        }

        let mut shard = shared.shard(&self.client);
        let state = shard.entry(self.client.clone()).or_default();
        if state.in_use + more > shared.limits.per_client {
            if state.in_use == 0 {
                shard.remove(&self.client);
            }
            in_use.fetch_sub(more, Ordering::AcqRel);
            return false;
        }

        state.in_use += more;
        self.amount = amount;
        true
    }

    fn release(&mut self, amount: usize) {
        if amount == 0 {
            return;
        }

        let mut shard = self.shared.shard(&self.client);
        let Some(state) = shard.get_mut(&self.client) else {
            return;
        };
        if self.is_preemptible {
            // The holder was preempted, which already released its slot.
            if state.remove(self.id).is_none() {
                return;
            }
        } else {
            state.in_use = state.in_use.saturating_sub(amount);
        }
        if state.in_use == 0 {
            shard.remove(&self.client);
        }
        drop(shard);

        self.amount -= amount;
        self.shared.in_use.fetch_sub(amount, Ordering::AcqRel);
    }
}

impl<K: Clone + Eq + Hash> Drop for Slot<K> {
    fn drop(&mut self) {
        self.release(self.amount);
    }
}

#[cfg(test)]
mod tests;
