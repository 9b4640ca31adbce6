//! Queues for requests that conflict on a row. Requests take turns in arrival order, and a turn
//! lasts from planning until the transaction has its revision, not until it commits.
//!
//! The queues affect only order and cost. The sequencer checks every transaction for conflicts
//! whether or not it had a turn, so a queue that has stalled can safely be bypassed.

use std::{
    collections::HashMap,
    hash::{BuildHasher, Hash, RandomState},
    pin::pin,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use tokio::{
    sync::OwnedMutexGuard,
    time::{Instant, timeout, timeout_at},
};

/// A queue is bypassed once a turn has lasted this long, so that a slow request cannot stall others.
const TURN_TIME_MAX: Duration = Duration::from_millis(100);
/// How long a hint lasts after the last request that confirmed it.
const HINT_LIFETIME: Duration = Duration::from_secs(1);
/// Number of slots for hints. A collision only makes a request be planned twice.
const HINT_SLOTS: usize = 4_096;

/// The queues of a node, and hints about which requests will need them.
pub struct Contention {
    /// The queues that have a member, by storage key.
    queues: Mutex<HashMap<Bytes, Members>>,
    hints: Mutex<Vec<Option<Hint>>>,
    /// When the newest hint expires, in milliseconds since `started`. Until a row is contended,
    /// requests read only this.
    hints_expire_ms: AtomicU64,
    started: Instant,
    hasher: RandomState,
}

struct Members {
    queue: Arc<Queue>,
    count: usize,
}

struct Queue {
    /// Tokio grants a mutex in the order that it was requested.
    turn: Arc<tokio::sync::Mutex<()>>,
    /// When the current turn has lasted too long.
    stalls_at: Mutex<Instant>,
}

/// Records that a kind of request recently conflicted on a row.
#[derive(Clone)]
struct Hint {
    request: u64,
    key: Bytes,
    expires: Instant,
}

/// A request's turn at a row, or its permission to bypass a stalled queue. Ends when dropped.
pub struct Turn<'a> {
    contention: &'a Contention,
    key: Bytes,
    queue: Arc<Queue>,
    /// `None` while waiting, and when bypassing the queue.
    guard: Option<OwnedMutexGuard<()>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Default for Contention {
    fn default() -> Self {
        Self {
            queues: Mutex::default(),
            hints: Mutex::default(),
            hints_expire_ms: AtomicU64::new(0),
            started: Instant::now(),
            hasher: RandomState::new(),
        }
    }
}

impl Contention {
    /// Waits for a turn at the row with this storage key. Returns early if the queue stalls or the
    /// deadline passes.
    pub async fn wait_for_turn(&self, key: Bytes, deadline: Instant) -> Turn<'_> {
        let mut turn = self.join(key);
        let mut granted = pin!(Arc::clone(&turn.queue.turn).lock_owned());
        loop {
            let give_up_at = turn.stalls_at().min(deadline);
            if let Ok(guard) = timeout_at(give_up_at, granted.as_mut()).await {
                turn.guard = Some(guard);
                turn.extend(TURN_TIME_MAX);
                return turn;
            }
            if turn.stalls_at().min(deadline) <= Instant::now() {
                return turn;
            }
        }
    }

    fn join(&self, key: Bytes) -> Turn<'_> {
        let mut queues = lock(&self.queues);
        let members = queues.entry(key.clone()).or_insert_with(|| Members {
            queue: Arc::new(Queue {
                turn: Arc::default(),
                stalls_at: Mutex::new(Instant::now() + TURN_TIME_MAX),
            }),
            count: 0,
        });
        members.count += 1;
        Turn {
            contention: self,
            key,
            queue: Arc::clone(&members.queue),
            guard: None,
        }
    }

    /// Returns the first of `keys` that requests are queued for.
    pub fn first_queued<'k>(&self, mut keys: impl Iterator<Item = &'k Bytes>) -> Option<Bytes> {
        let queues = lock(&self.queues);
        if queues.is_empty() {
            return None;
        }
        keys.find(|key| queues.contains_key(*key)).cloned()
    }

    /// Records that requests like `request` are contending for the row with this key.
    pub fn set_hint(&self, request: impl Hash, key: Bytes) {
        let request = self.hasher.hash_one(request);
        let expires = Instant::now() + HINT_LIFETIME;
        let mut hints = lock(&self.hints);
        hints.resize(HINT_SLOTS, None);
        hints[request as usize % HINT_SLOTS] = Some(Hint {
            request,
            key,
            expires,
        });
        self.hints_expire_ms
            .fetch_max(self.elapsed_ms(expires), Relaxed);
    }

    /// Returns whether any hint may still be valid.
    pub fn has_hints(&self) -> bool {
        self.elapsed_ms(Instant::now()) < self.hints_expire_ms.load(Relaxed)
    }

    /// Returns the key of the row that requests like `request` recently contended for.
    pub fn hint(&self, request: impl Hash) -> Option<Bytes> {
        let request = self.hasher.hash_one(request);
        let hints = lock(&self.hints);
        let hint = hints.get(request as usize % HINT_SLOTS)?.as_ref()?;
        (hint.request == request && Instant::now() < hint.expires).then(|| hint.key.clone())
    }

    fn elapsed_ms(&self, at: Instant) -> u64 {
        u64::try_from((at - self.started).as_millis()).unwrap_or(u64::MAX)
    }
}

impl Turn<'_> {
    /// Lets this turn last for `duration` from now before the queue is bypassed.
    pub fn extend(&self, duration: Duration) {
        if self.guard.is_some() {
            *lock(&self.queue.stalls_at) = Instant::now() + duration;
        }
    }

    /// Keeps this turn until `wait` completes. If the caller stops polling, the queue is bypassed
    /// within `grace`.
    pub async fn hold_during(&self, wait: impl Future<Output = ()>, grace: Duration) {
        let mut wait = pin!(wait);

        loop {
            self.extend(grace);
            if timeout(grace / 2, &mut wait).await.is_ok() {
                return;
            }
        }
    }

    fn stalls_at(&self) -> Instant {
        *lock(&self.queue.stalls_at)
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        // The next member's time starts now, even if its task is never polled again.
        self.extend(TURN_TIME_MAX);
        let mut queues = lock(&self.contention.queues);
        if let Some(members) = queues.get_mut(&self.key) {
            members.count -= 1;
            if members.count == 0 {
                queues.remove(&self.key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Poll, Waker};

    use super::*;

    const KEY: Bytes = Bytes::from_static(b"row");

    fn far() -> Instant {
        Instant::now() + Duration::from_secs(3_600)
    }

    fn poll<F: Future + Unpin>(future: &mut F) -> Poll<F::Output> {
        std::pin::Pin::new(future).poll(&mut Context::from_waker(Waker::noop()))
    }

    #[tokio::test(start_paused = true)]
    async fn turns_follow_arrival_order_and_skip_cancelled_requests() {
        let contention = Contention::default();
        let first = contention.wait_for_turn(KEY, far()).await;
        let mut waiting = [(); 3].map(|()| Box::pin(contention.wait_for_turn(KEY, far())));
        assert!(waiting.iter_mut().all(|turn| poll(turn).is_pending()));
        let [cancelled, mut second, mut third] = waiting;
        drop((cancelled, first));
        assert!(poll(&mut third).is_pending());
        let turn = poll(&mut second);
        assert!(turn.is_ready() && poll(&mut third).is_pending());
        assert_eq!(contention.first_queued([&KEY].into_iter()), Some(KEY));
        drop(turn);
        assert!(poll(&mut third).is_ready());
        assert_eq!(contention.first_queued([&KEY].into_iter()), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_queue_is_bypassed() {
        let contention = Contention::default();
        let first = contention.wait_for_turn(KEY, far()).await;
        // This request gets the next turn, but its task never runs again.
        let mut stuck = Box::pin(contention.wait_for_turn(KEY, far()));
        assert!(poll(&mut stuck).is_pending());
        drop(first);
        let began = Instant::now();
        let other_row = contention.wait_for_turn(Bytes::new(), far()).await;
        assert!(other_row.guard.is_some() && began.elapsed().is_zero());
        for _ in 0..10 {
            assert!(contention.wait_for_turn(KEY, far()).await.guard.is_none());
        }
        assert!((TURN_TIME_MAX..2 * TURN_TIME_MAX).contains(&began.elapsed()));
        drop(stuck);
        assert!(contention.wait_for_turn(KEY, far()).await.guard.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_held_turn_is_bypassed_only_after_its_wait() {
        let contention = Contention::default();
        let first = contention.wait_for_turn(KEY, far()).await;
        let grace = Duration::from_secs(1);
        let committed_at = Instant::now() + 3 * grace;

        let commit = first.hold_during(tokio::time::sleep_until(committed_at), grace);
        let second = async {
            contention.wait_for_turn(KEY, far()).await;
            Instant::now()
        };
        let ((), bypassed_at) = tokio::join!(commit, second);

        assert!((committed_at..=committed_at + grace).contains(&bypassed_at));
    }

    #[tokio::test(start_paused = true)]
    async fn no_wait_passes_the_deadline() {
        let contention = Contention::default();
        let first = contention.wait_for_turn(KEY, far()).await;
        first.extend(Duration::from_secs(60));
        let deadline = Instant::now() + Duration::from_secs(1);
        contention.wait_for_turn(KEY, deadline).await;
        assert!((deadline..deadline + TURN_TIME_MAX).contains(&Instant::now()));
    }

    #[tokio::test(start_paused = true)]
    async fn hints_expire() {
        let contention = Contention::default();
        assert!(!contention.has_hints() && contention.hint("login").is_none());
        contention.set_hint("login", KEY);
        assert!(contention.has_hints() && contention.hint("renew").is_none());
        assert_eq!(contention.hint("login"), Some(KEY));
        tokio::time::advance(HINT_LIFETIME).await;
        assert!(!contention.has_hints() && contention.hint("login").is_none());
    }
}
