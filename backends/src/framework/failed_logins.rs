//! Counts consecutive failed logins by name, in a fixed-size table in the active node's memory. The
//! `lockout` module decides what is counted, and commits the locks.

#![expect(
    clippy::disallowed_types,
    reason = "failed login counts are shared between threads"
)]

use std::{
    num::{NonZeroU32, NonZeroU64},
    sync::{Mutex, PoisonError},
};

use tenure_core::{
    barrier::NameHash,
    state::MountRecord,
    types::{MountId, Namespace, Ttl, UnixMillis},
};

use crate::limits::{FAILED_LOGIN_NAMES_MAX, LOGIN_FAILURES_MAX, LOGIN_LOCK_SECONDS};

/// Number of slots in each set of the set-associative table.
const WAYS: usize = 8;
/// Number of sets in the table.
const SETS: usize = FAILED_LOGIN_NAMES_MAX / WAYS;
const DEFAULT_LOCK_DURATION: Ttl = match Ttl::from_seconds(LOGIN_LOCK_SECONDS) {
    Ok(ttl) => ttl,
    Err(_) => Ttl::ZERO,
};

/// The lockout settings of an auth method.
#[derive(Clone, Copy)]
pub(crate) struct LockoutRules {
    threshold: u32,
    lock_duration: Ttl,
    counter_reset: Ttl,
}

impl LockoutRules {
    /// Returns the mount's settings, or `None` if lockout is disabled.
    pub fn for_mount(mount: &MountRecord) -> Option<Self> {
        let lockout = mount.user_lockout.unwrap_or_default();
        (!lockout.disabled).then(|| Self {
            threshold: lockout
                .threshold
                .map_or(LOGIN_FAILURES_MAX, NonZeroU32::get),
            lock_duration: lockout.duration.unwrap_or(DEFAULT_LOCK_DURATION),
            counter_reset: lockout.counter_reset.unwrap_or(DEFAULT_LOCK_DURATION),
        })
    }
}

/// The count of consecutive failed logins for a name. Once the count locks an existing user, it is
/// committed to storage under that user's name.
#[derive(Clone, Copy, prost::Message)]
pub(crate) struct Failures {
    // Tag 1 is reserved: it held the lock's expiry time.
    #[prost(uint32, tag = "2")]
    count: u32,
    #[prost(uint64, tag = "3")]
    last_failure_ms: u64,
}

impl Failures {
    /// Returns whether these failures lock the name at `now`.
    pub fn is_locked(&self, rules: &LockoutRules, now: UnixMillis) -> bool {
        self.count >= rules.threshold
            && now < self.last_failure_at().saturating_add(rules.lock_duration)
    }

    /// Returns the count that a new failure adds to, which is 0 after the counter reset time.
    fn current_count(&self, rules: &LockoutRules, now: UnixMillis) -> u32 {
        if now < self.last_failure_at().saturating_add(rules.counter_reset) {
            self.count
        } else {
            0
        }
    }

    fn last_failure_at(&self) -> UnixMillis {
        UnixMillis::new(self.last_failure_ms)
    }
}

/// The user name that a login attempt claims.
#[derive(Clone)]
pub struct LoginAttempt {
    pub(crate) mount: MountId,
    pub(crate) namespace: Namespace,
    /// The auth method's path from the root namespace, for the log.
    pub mount_path: String,
    /// The user or role name, for the log. Unlike `name`, it is never a secret.
    pub display_name: String,
    pub(crate) name: String,
    /// Whether the user exists. A user created after failed attempts on its name starts with a
    /// count of zero.
    pub(crate) exists: bool,
    /// The key of the name's failure count.
    pub hash: NameHash,
    /// `None` if lockout is disabled for the mount.
    pub(crate) rules: Option<LockoutRules>,
    /// The stored failures from the name's last lockout.
    pub(crate) stored_failures: Failures,
    /// The revision at which they were read.
    pub(crate) revision: u64,
}

impl LoginAttempt {
    /// Returns how long a count resists eviction. All namespaces share the table, so only the root's
    /// settings can extend this.
    fn retention(&self, rules: &LockoutRules) -> Ttl {
        let needed = rules.lock_duration.max(rules.counter_reset);

        if self.namespace.is_root() {
            needed
        } else {
            needed.min(DEFAULT_LOCK_DURATION)
        }
    }

    /// Returns whether a committed lock is in effect.
    pub(crate) fn is_locked(&self, now: UnixMillis) -> bool {
        let rules = self.rules.as_ref();
        rules.is_some_and(|rules| self.stored_failures.is_locked(rules, now))
    }
}

/// The failure count of one name.
#[derive(Clone, Copy, Default)]
struct FailureSlot {
    name: Option<NameHash>,
    exists: bool,
    // A nested `Failures` would add eight bytes of padding to every slot.
    count: u32,
    last_failure_ms: u64,
    /// When the slot stops resisting eviction.
    expires_at: UnixMillis,
    /// The revision from which the committed lock replaces this count.
    stored_at: Option<NonZeroU64>,
}

impl FailureSlot {
    fn failures(&self) -> Failures {
        Failures {
            count: self.count,
            last_failure_ms: self.last_failure_ms,
        }
    }

    fn matches(&self, attempt: &LoginAttempt) -> bool {
        self.applies_to(attempt) && self.exists == attempt.exists
    }

    fn applies_to(&self, attempt: &LoginAttempt) -> bool {
        self.name == Some(attempt.hash)
            && self.stored_at.is_none_or(|at| attempt.revision < at.get())
    }

    /// Returns the eviction priority. The slot with the lowest weight is evicted first.
    fn weight(&self, now: UnixMillis) -> u32 {
        if now < self.expires_at && self.stored_at.is_none() {
            self.count
        } else {
            0
        }
    }
}

/// Counts consecutive failed logins by name. The table is allocated at the first login.
#[derive(Default)]
pub struct FailedLogins(Mutex<Vec<[FailureSlot; WAYS]>>);

impl FailedLogins {
    fn with_set<T>(&self, name: NameHash, f: impl FnOnce(&mut [FailureSlot; WAYS]) -> T) -> T {
        let mut sets = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if sets.is_empty() {
            sets.resize(SETS, Default::default());
        }
        // The hash is keyed, so an attacker cannot target another name's set.
        let [first, second, ..] = *name.as_bytes();
        f(&mut sets[usize::from(u16::from_be_bytes([first, second])) % SETS])
    }

    /// Returns the failures counted on this node, if they currently lock the name.
    pub(crate) fn locking_failures(
        &self,
        attempt: &LoginAttempt,
        now: UnixMillis,
    ) -> Option<Failures> {
        let rules = attempt.rules?;
        self.with_set(attempt.hash, |set| {
            let slot = set.iter().find(|slot| slot.matches(attempt))?;
            slot.failures()
                .is_locked(&rules, now)
                .then_some(slot.failures())
        })
    }

    /// Returns the number of further failures that the name can have until it is locked.
    pub fn remaining_failures(&self, attempt: &LoginAttempt, now: UnixMillis) -> u32 {
        let Some(rules) = attempt.rules else {
            return u32::MAX;
        };
        let count = self.with_set(attempt.hash, |set| {
            set.iter()
                .filter(|slot| slot.applies_to(attempt))
                .map(|slot| slot.failures())
                .chain([attempt.stored_failures])
                .map(|failures| failures.current_count(&rules, now))
                .max()
        });
        rules.threshold.saturating_sub(count.unwrap_or(0))
    }

    /// Counts a failure. Returns whether this failure locks the name.
    pub fn record_failure(&self, attempt: &LoginAttempt, now: UnixMillis) -> bool {
        let Some(rules) = attempt.rules else {
            return false;
        };

        self.with_set(attempt.hash, |set| {
            // Use the name's own slot, or evict the one with the lowest weight.
            let rank = |slot: &&mut FailureSlot| {
                (!slot.matches(attempt), slot.weight(now), slot.expires_at)
            };
            let Some(slot) = set.iter_mut().min_by_key(rank) else {
                return false;
            };

            let (slot_failures, stored_at) = if slot.matches(attempt) {
                (slot.failures(), slot.stored_at)
            } else {
                (Failures::default(), None)
            };
            let current_count = |failures: Failures| failures.current_count(&rules, now);
            let previous_count =
                current_count(slot_failures).max(current_count(attempt.stored_failures));
            let failures = Failures {
                count: previous_count.saturating_add(1),
                last_failure_ms: now.get(),
            };

            *slot = FailureSlot {
                name: Some(attempt.hash),
                exists: attempt.exists,
                count: failures.count,
                last_failure_ms: failures.last_failure_ms,
                expires_at: now.saturating_add(attempt.retention(&rules)),
                stored_at,
            };
            failures.is_locked(&rules, now) && !slot_failures.is_locked(&rules, now)
        })
    }

    /// Records that the state at `revision` has the name's lock. The count then applies only to logins
    /// that read an earlier state, which would otherwise see no lock at all.
    pub fn mark_stored(&self, name: NameHash, revision: u64) {
        self.with_set(name, |set| {
            for slot in set.iter_mut().filter(|slot| slot.name == Some(name)) {
                slot.stored_at = slot.stored_at.or(NonZeroU64::new(revision));
            }
        });
    }

    /// Resets a name's count, including failures from before the user existed. Called after a
    /// successful login or an unlock.
    pub fn forget(&self, name: NameHash) {
        self.with_set(name, |set| {
            for slot in set.iter_mut().filter(|slot| slot.name == Some(name)) {
                *slot = FailureSlot::default();
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use tenure_core::{
        request_error::RequestError, state::Mounts, testing::TestRandom, token::Plan,
    };

    use super::*;
    use crate::{auth::userpass, lock, testing::TestCluster};

    const RULES: LockoutRules = LockoutRules {
        threshold: LOGIN_FAILURES_MAX,
        lock_duration: DEFAULT_LOCK_DURATION,
        counter_reset: DEFAULT_LOCK_DURATION,
    };

    fn login_attempt(mount: MountId, number: u64) -> LoginAttempt {
        let bytes = [number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes(); 2].concat();
        LoginAttempt {
            mount,
            namespace: Namespace::ROOT,
            mount_path: String::new(),
            display_name: String::new(),
            name: String::new(),
            exists: true,
            hash: NameHash::from_slice(&bytes).unwrap(),
            rules: Some(RULES),
            stored_failures: Failures::default(),
            revision: 0,
        }
    }

    #[test]
    fn a_namespace_cannot_occupy_slots_for_longer_than_the_default() {
        let failed = FailedLogins::default();
        let start = UnixMillis::new(1);
        let attempt = LoginAttempt {
            namespace: TestCluster::in_tenant(1).namespace,
            rules: Some(LockoutRules {
                counter_reset: Ttl::from_seconds(86_400).unwrap(),
                ..RULES
            }),
            ..login_attempt(MountId::from_slice(&[1; 16]).unwrap(), 1)
        };

        failed.record_failure(&attempt, start);

        let later = start.saturating_add(DEFAULT_LOCK_DURATION);
        assert!(failed.with_set(attempt.hash, |set| {
            set.iter().all(|slot| slot.weight(later) == 0)
        }));
        assert_eq!(
            failed.remaining_failures(&attempt, later),
            RULES.threshold - 1
        );
    }

    #[test]
    fn a_committed_lock_still_stops_a_login_that_read_an_earlier_state() {
        let failed = FailedLogins::default();
        let now = UnixMillis::new(1_000);
        let earlier = login_attempt(MountId::issue(&mut TestRandom::new(1)), 1);
        let later = LoginAttempt {
            revision: 7,
            ..earlier.clone()
        };
        for _ in 0..LOGIN_FAILURES_MAX {
            failed.record_failure(&earlier, now);
        }

        failed.mark_stored(earlier.hash, 7);

        assert!(failed.locking_failures(&earlier, now).is_some());
        assert_eq!(failed.remaining_failures(&earlier, now), 0);
        assert!(failed.locking_failures(&later, now).is_none());
    }

    #[test]
    fn failures_lock_name_until_reset() {
        let mount = MountId::issue(&mut TestRandom::new(1));
        let (failed, now) = (FailedLogins::default(), UnixMillis::new(1_000));
        let (one, other) = (login_attempt(mount, 1), login_attempt(mount, 2));
        let unknown_user = LoginAttempt {
            exists: false,
            ..login_attempt(mount, 1)
        };
        let is_locked = |claim, now| failed.locking_failures(claim, now).is_some();
        for count in 1..=LOGIN_FAILURES_MAX {
            assert!(!is_locked(&one, now));
            assert_eq!(
                failed.record_failure(&one, now),
                count == LOGIN_FAILURES_MAX
            );
        }
        assert!(is_locked(&one, now));
        assert!(!is_locked(&other, now) && !is_locked(&unknown_user, now));
        let lock_expiry = now.saturating_add(DEFAULT_LOCK_DURATION);
        assert!(!is_locked(&one, lock_expiry));
        assert!(!failed.record_failure(&one, lock_expiry));
        for _ in 2..LOGIN_FAILURES_MAX {
            failed.record_failure(&one, lock_expiry);
        }
        failed.forget(one.hash);
        assert!(!failed.record_failure(&one, lock_expiry) && !is_locked(&one, lock_expiry));
    }

    /// As in Vault and OpenBao, a lock can outlast the failure count, and the count can outlast the
    /// lock.
    #[test]
    fn mount_settings_control_threshold_and_duration() {
        let mount = MountId::issue(&mut TestRandom::new(1));
        let seconds = |seconds| Ttl::from_seconds(seconds).unwrap();
        let at = |at| UnixMillis::new(1_000_000).saturating_add(seconds(at));
        let with_rules = |threshold, lock, reset| LoginAttempt {
            rules: Some(LockoutRules {
                threshold,
                lock_duration: seconds(lock),
                counter_reset: seconds(reset),
            }),
            ..login_attempt(mount, 1)
        };
        let failed = FailedLogins::default();
        let long_lock = with_rules(2, 100, 10);
        assert!(
            !failed.record_failure(&long_lock, at(0)) && !failed.record_failure(&long_lock, at(10))
        );
        assert!(failed.record_failure(&long_lock, at(19)));
        // A concurrent failure does not lock the name a second time.
        assert!(!failed.record_failure(&long_lock, at(19)));
        let is_locked = |claim, now| failed.locking_failures(claim, now).is_some();
        assert!(is_locked(&long_lock, at(118)) && !is_locked(&long_lock, at(119)));
        // The mount's current settings apply.
        let lenient_rules = [with_rules(4, 100, 10), with_rules(2, 5, 10)];
        let lockout_disabled = LoginAttempt {
            rules: None,
            ..login_attempt(mount, 1)
        };
        for claim in lenient_rules.iter().chain([&lockout_disabled]) {
            assert!(!is_locked(claim, at(30)));
        }

        failed.forget(long_lock.hash);
        let slow_reset = with_rules(2, 10, 100);
        assert!(
            !failed.record_failure(&slow_reset, at(0)) && failed.record_failure(&slow_reset, at(0))
        );
        assert!(!is_locked(&slow_reset, at(10)) && failed.record_failure(&slow_reset, at(10)));
        // The same holds when the lock was committed and the count is no longer in memory.
        let stored_lock = failed.locking_failures(&slow_reset, at(10)).unwrap();
        failed.forget(slow_reset.hash);
        let locked = LoginAttempt {
            stored_failures: stored_lock,
            ..slow_reset
        };
        assert!(locked.is_locked(at(19)) && !locked.is_locked(at(20)));
        assert!(failed.record_failure(&locked, at(20)));
        failed.forget(locked.hash);
        assert!(!failed.record_failure(&locked, at(110)));
        for _ in 0..9 {
            assert!(!failed.record_failure(&lockout_disabled, at(110)));
        }
    }

    #[test]
    fn lock_is_not_written_after_unlock() {
        let mut cluster = TestCluster::new(1);
        cluster.mount("auth/up", &userpass::BACKEND);
        let mount = cluster.rows::<Mounts>()[0].value[0].id;
        let (failed, claim) = (FailedLogins::default(), login_attempt(mount, 1));
        for _ in 0..LOGIN_FAILURES_MAX {
            failed.record_failure(&claim, cluster.now);
        }
        let mut writes_lock = || {
            let written = cluster.commit(|context, random| {
                let txn = lock(context, &claim, &failed, random)?;
                let response = !txn.is_empty();
                Ok::<_, RequestError>(Plan { txn, response })
            });
            written.unwrap()
        };
        assert!(writes_lock());
        failed.forget(claim.hash);
        assert!(!writes_lock());
    }

    /// Failed logins with many different names evict each other before they evict a name with more
    /// failures.
    #[test]
    fn name_with_most_failures_is_evicted_last() {
        let mount = MountId::issue(&mut TestRandom::new(1));
        let (failed, now) = (FailedLogins::default(), UnixMillis::new(1_000));
        let attacked_name = login_attempt(mount, 0);
        for _ in 1..LOGIN_FAILURES_MAX {
            failed.record_failure(&attacked_name, now);
        }
        for number in 1..4 * FAILED_LOGIN_NAMES_MAX as u64 {
            failed.record_failure(&login_attempt(mount, number), now);
        }
        assert!(
            failed.record_failure(&attacked_name, now)
                && failed.locking_failures(&attacked_name, now).is_some()
        );
        assert!(size_of::<FailureSlot>() * FAILED_LOGIN_NAMES_MAX <= 3 << 20);
    }
}
