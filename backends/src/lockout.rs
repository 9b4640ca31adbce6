//! Against guessing: a name under which too many logins in a row have failed is locked for a while, whatever
//! is shown for it. An auth method whose proofs can be guessed calls [`Request::claim`], and that is all.
//! How many failures lock a name, and for how long, its mount may say.
//!
//! Failures are counted in memory of a fixed size, on the active node alone. The lock of a user who exists is
//! committed, so that it holds on the next active node, too; it lies among the rows of the mount and ends with
//! it. Other names are locked in memory: guessing fills no storage, and a lock doesn't tell who exists.

#![expect(
    clippy::disallowed_types,
    reason = "what one call is refused for counts for those of other threads"
)]

use std::{
    num::NonZeroU32,
    sync::{Mutex, PoisonError},
};

use tenure_core::{
    barrier::NameHash,
    random::Random,
    refusal::Refusal,
    state::{BackendKey, BackendRows, MountRecord, Txn},
    token::{Context, ErrorKind, TokenError},
    types::{MountId, Ttl, UnixMillis},
};

use crate::{
    limits::{FAILED_LOGIN_NAMES_MAX, LOGIN_FAILURES_MAX, LOGIN_LOCK_SECONDS},
    question::Answers,
    records::{self, Record},
    request::Request,
};

/// Names that share a part of the table.
const WAYS: usize = 8;
/// Its parts.
const SETS: usize = FAILED_LOGIN_NAMES_MAX / WAYS;
const LOCK: Ttl = match Ttl::from_seconds(LOGIN_LOCK_SECONDS) {
    Ok(ttl) => ttl,
    Err(_) => Ttl::ZERO,
};

const LOCKED: Refusal = Refusal::new(
    ErrorKind::PermissionDenied,
    "PERMISSION_DENIED",
    "permission denied: too many logins under this name have failed; it is locked for a while",
);

/// When an auth method locks names.
#[derive(Clone, Copy)]
pub(crate) struct Rules {
    threshold: u32,
    lock: Ttl,
    reset: Ttl,
}

impl Rules {
    /// Those of this mount; `None`: it locks none.
    pub fn of(mount: &MountRecord) -> Option<Self> {
        let lockout = mount.user_lockout.unwrap_or_default();
        (!lockout.disabled).then(|| Self {
            threshold: lockout
                .threshold
                .map_or(LOGIN_FAILURES_MAX, NonZeroU32::get),
            lock: lockout.duration.unwrap_or(LOCK),
            reset: lockout.counter_reset.unwrap_or(LOCK),
        })
    }
}

/// How many logins have failed in a row under a name. Those that lock a user are a record under its name.
#[derive(Clone, Copy, prost::Message)]
pub(crate) struct Failures {
    // 1 was the end of the lock.
    #[prost(uint32, tag = "2")]
    count: u32,
    #[prost(uint64, tag = "3")]
    last_ms: u64,
}

impl Record for Failures {
    const KIND: u8 = u8::MAX;
}

impl Failures {
    /// Whether they lock the name now.
    pub fn lock(&self, rules: &Rules, now: UnixMillis) -> bool {
        self.count >= rules.threshold && now < self.last().saturating_add(rules.lock)
    }

    /// How many of them still count when there is one more.
    fn remembered(&self, rules: &Rules, now: UnixMillis) -> u32 {
        match now < self.last().saturating_add(rules.reset) {
            true => self.count,
            false => 0,
        }
    }

    fn last(&self) -> UnixMillis {
        UnixMillis::new(self.last_ms)
    }
}

/// Who somebody says to be at an auth method.
pub struct LoginAttempt {
    mount: MountId,
    /// The auth method's path, for the log.
    pub mount_path: String,
    /// The user or role name, for the log. Unlike `name`, it is never a secret.
    pub display_name: String,
    name: String,
    /// Whether there is such a user. Who is made after others have tried the name begins anew.
    exists: bool,
    /// By what its failures are found.
    pub hash: NameHash,
    /// `None`: no name is locked there.
    rules: Option<Rules>,
    /// The failures that locked it last.
    before: Failures,
}

impl LoginAttempt {
    /// Whether the name is locked on every node.
    fn is_locked(&self, now: UnixMillis) -> bool {
        let rules = self.rules.as_ref();
        rules.is_some_and(|rules| self.before.lock(rules, now))
    }
}

impl Request<'_> {
    /// Somebody says to be `name`, and shows what could be guessed. To be called before that is looked at;
    /// whoever runs the login counts how it ends.
    ///
    /// # Errors
    /// Too many logins under this name have failed.
    pub fn claim(&mut self, name: &str, display_name: &str, exists: bool) -> Result<(), Refusal> {
        let (context, mount) = (self.context, self.mount.id);
        let key = BackendKey::new(context.view.barrier(), mount, Failures::KIND, name);
        let kept = self.get::<Failures>(name)?;
        let claim = LoginAttempt {
            mount,
            mount_path: format!("{}/", self.mount.path.as_str()),
            display_name: display_name.to_owned(),
            name: name.to_owned(),
            exists,
            hash: key.name,
            rules: Rules::of(self.mount),
            before: kept.unwrap_or_default(),
        };
        let failed = &self.answers.failed_logins;
        if claim.is_locked(context.now) || failed.that_lock(&claim, context.now).is_some() {
            return Err(LOCKED);
        }
        // Only if the login succeeds: nothing else is committed.
        if kept.is_some() {
            self.delete::<Failures>(name);
        }
        *self.answers.claim.borrow_mut() = Some(claim);
        Ok(())
    }

    /// Ends the lock of a name, and forgets its failures: an operator has vouched for who it is.
    pub fn unlock(&mut self, name: &str) {
        let (context, mount) = (self.context, self.mount.id);
        self.answers.unlock(context, mount, name, &mut self.txn);
    }
}

impl Answers {
    /// Ends the lock of a name at this auth method, and forgets its failures once that is committed.
    pub(crate) fn unlock(&self, context: Context<'_>, mount: MountId, name: &str, txn: &mut Txn) {
        let key = BackendKey::new(context.view.barrier(), mount, Failures::KIND, name);
        txn.delete::<BackendRows>(&key);
        *self.unlocked.borrow_mut() = Some(key.name);
    }

    /// To be told once how a call has ended: the reason of its refusal, if it was refused. Gives the claim
    /// of a user who is to be [locked](lock).
    pub fn ended(&self, refusal: Option<&str>, now: UnixMillis) -> Option<LoginAttempt> {
        if let (Some(name), None) = (self.unlocked.take(), refusal) {
            self.failed_logins.forget(name);
        }
        let claim = self.claim.take()?;
        match refusal {
            None => self.failed_logins.forget(claim.hash),
            Some(reason) if reason == TokenError::WrongCredentials.reason() => {
                let locks = self.failed_logins.count(&claim, now);
                return (locks && claim.exists).then_some(claim);
            }
            Some(_) => {}
        }
        None
    }
}

/// Locks a user on every node. There is nothing to write once the auth method is gone, or the name was unlocked
/// here: `failed` has forgotten it then.
///
/// # Errors
/// The state can't be read or sealed.
pub fn lock(
    context: Context<'_>,
    claim: &LoginAttempt,
    failed: &FailedLogins,
    random: &mut dyn Random,
) -> Result<Txn, Refusal> {
    let mut txn = Txn::default();
    let mounts = context.cache.mounts.of(context.view)?;
    let mut mounts = mounts.iter().flat_map(|mounts| mounts.iter());
    // Whoever unlocks the name meanwhile deletes this row, which sends the lock back.
    let key = BackendKey::new(
        context.view.barrier(),
        claim.mount,
        Failures::KIND,
        &claim.name,
    );
    context.view.get::<BackendRows>(&key)?;
    if mounts.any(|mount| mount.id == claim.mount)
        && let Some(failures) = failed.that_lock(claim, context.now)
    {
        let at = (claim.mount, claim.name.as_str().into());
        records::write(context, at, &failures, &mut txn, random)?;
    }
    Ok(txn)
}

/// The failures of a name.
#[derive(Clone, Copy, Default)]
struct Slot {
    name: Option<NameHash>,
    exists: bool,
    failures: Failures,
    /// When they say nothing any more.
    until: UnixMillis,
}

impl Slot {
    fn is_of(&self, claim: &LoginAttempt) -> bool {
        self.name == Some(claim.hash) && self.exists == claim.exists
    }

    /// How much it says.
    fn weight(&self, now: UnixMillis) -> u32 {
        match now < self.until {
            true => self.failures.count,
            false => 0,
        }
    }
}

/// How many logins have failed in a row, by name. Empty until the first login.
#[derive(Default)]
pub struct FailedLogins(Mutex<Vec<[Slot; WAYS]>>);

impl FailedLogins {
    fn with<T>(&self, name: NameHash, look: impl FnOnce(&mut [Slot; WAYS]) -> T) -> T {
        let mut sets = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if sets.is_empty() {
            sets.resize(SETS, Default::default());
        }
        // The hash has a key: nobody can aim at the place of another name.
        let [first, second, ..] = *name.as_bytes();
        look(&mut sets[usize::from(u16::from_be_bytes([first, second])) % SETS])
    }

    /// The failures that lock a name now, as far as this node has counted them.
    fn that_lock(&self, claim: &LoginAttempt, now: UnixMillis) -> Option<Failures> {
        let rules = claim.rules?;
        self.with(claim.hash, |set| {
            let slot = set.iter().find(|slot| slot.is_of(claim))?;
            (slot.failures.lock(&rules, now)).then_some(slot.failures)
        })
    }

    /// Counts a failure, and says whether it is the one that locks the name.
    fn count(&self, claim: &LoginAttempt, now: UnixMillis) -> bool {
        let Some(rules) = claim.rules else {
            return false;
        };
        self.with(claim.hash, |set| {
            // The slot of the name, or else the one that says least.
            let rank = |slot: &&mut Slot| (!slot.is_of(claim), slot.weight(now), slot.until);
            let Some(slot) = set.iter_mut().min_by_key(rank) else {
                return false;
            };
            let counted = match slot.is_of(claim) {
                true => slot.failures,
                false => Failures::default(),
            };
            let remembered = |failures: Failures| failures.remembered(&rules, now);
            let before = remembered(counted).max(remembered(claim.before));
            let failures = Failures {
                count: before.saturating_add(1),
                last_ms: now.get(),
            };
            *slot = Slot {
                name: Some(claim.hash),
                exists: claim.exists,
                failures,
                until: now.saturating_add(rules.lock.max(rules.reset)),
            };
            failures.lock(&rules, now) && !counted.lock(&rules, now)
        })
    }

    /// Forgets the failures of a name, also from before there was such a user: a login has succeeded, an
    /// operator has unlocked it, or its lock is committed.
    pub fn forget(&self, name: NameHash) {
        self.with(name, |set| {
            for slot in set.iter_mut().filter(|slot| slot.name == Some(name)) {
                *slot = Slot::default();
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use tenure_core::{state::Mounts, testing::TestRandom, token::Plan};

    use super::*;
    use crate::{auth::userpass, testing::TestCluster};

    const RULES: Rules = Rules {
        threshold: LOGIN_FAILURES_MAX,
        lock: LOCK,
        reset: LOCK,
    };

    fn claim(mount: MountId, number: u64) -> LoginAttempt {
        let bytes = [number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes(); 2].concat();
        LoginAttempt {
            mount,
            mount_path: String::new(),
            display_name: String::new(),
            name: String::new(),
            exists: true,
            hash: NameHash::from_slice(&bytes).unwrap(),
            rules: Some(RULES),
            before: Failures::default(),
        }
    }

    #[test]
    fn failures_lock_a_name_until_they_are_forgotten() {
        let mount = MountId::issue(&mut TestRandom::new(1));
        let (failed, now) = (FailedLogins::default(), UnixMillis::new(1_000));
        let (one, other) = (claim(mount, 1), claim(mount, 2));
        let nobody = LoginAttempt {
            exists: false,
            ..claim(mount, 1)
        };
        let is_locked = |claim, now| failed.that_lock(claim, now).is_some();
        for count in 1..=LOGIN_FAILURES_MAX {
            assert!(!is_locked(&one, now));
            assert_eq!(failed.count(&one, now), count == LOGIN_FAILURES_MAX);
        }
        assert!(is_locked(&one, now));
        assert!(!is_locked(&other, now) && !is_locked(&nobody, now));
        let over = now.saturating_add(LOCK);
        assert!(!is_locked(&one, over));
        assert!(!failed.count(&one, over));
        for _ in 2..LOGIN_FAILURES_MAX {
            failed.count(&one, over);
        }
        failed.forget(one.hash);
        assert!(!failed.count(&one, over) && !is_locked(&one, over));
    }

    /// As Vault and OpenBao do it, to the letter: a lock outlasts the memory of failures, and the other way around.
    #[test]
    fn a_mount_says_what_locks_a_name_and_for_how_long() {
        let mount = MountId::issue(&mut TestRandom::new(1));
        let seconds = |seconds| Ttl::from_seconds(seconds).unwrap();
        let at = |at| UnixMillis::new(1_000_000).saturating_add(seconds(at));
        let ruled = |threshold, lock, reset| LoginAttempt {
            rules: Some(Rules {
                threshold,
                lock: seconds(lock),
                reset: seconds(reset),
            }),
            ..claim(mount, 1)
        };
        let failed = FailedLogins::default();
        let long_lock = ruled(2, 100, 10);
        assert!(!failed.count(&long_lock, at(0)) && !failed.count(&long_lock, at(10)));
        assert!(failed.count(&long_lock, at(19)));
        // Who tries meanwhile, together with the one that locked it, locks it no second time.
        assert!(!failed.count(&long_lock, at(19)));
        let is_locked = |claim, now| failed.that_lock(claim, now).is_some();
        assert!(is_locked(&long_lock, at(118)) && !is_locked(&long_lock, at(119)));
        // What the mount says now counts.
        let milder = [ruled(4, 100, 10), ruled(2, 5, 10)];
        let none = LoginAttempt {
            rules: None,
            ..claim(mount, 1)
        };
        for claim in milder.iter().chain([&none]) {
            assert!(!is_locked(claim, at(30)));
        }

        failed.forget(long_lock.hash);
        let long_memory = ruled(2, 10, 100);
        assert!(!failed.count(&long_memory, at(0)) && failed.count(&long_memory, at(0)));
        assert!(!is_locked(&long_memory, at(10)) && failed.count(&long_memory, at(10)));
        // The same where the lock was committed, and its failures are in no memory.
        let before = failed.that_lock(&long_memory, at(10)).unwrap();
        failed.forget(long_memory.hash);
        let locked = LoginAttempt {
            before,
            ..long_memory
        };
        assert!(locked.is_locked(at(19)) && !locked.is_locked(at(20)));
        assert!(failed.count(&locked, at(20)));
        failed.forget(locked.hash);
        assert!(!failed.count(&locked, at(110)));
        for _ in 0..9 {
            assert!(!failed.count(&none, at(110)));
        }
    }

    #[test]
    fn a_lock_that_comes_after_an_unlock_is_none() {
        let mut world = TestCluster::new(1);
        world.mount("auth/up", &userpass::BACKEND);
        let mount = world.rows::<Mounts>()[0].value[0].id;
        let (failed, claim) = (FailedLogins::default(), claim(mount, 1));
        for _ in 0..LOGIN_FAILURES_MAX {
            failed.count(&claim, world.now);
        }
        let mut locks = || {
            let written = world.commit(|context, random| {
                let txn = lock(context, &claim, &failed, random)?;
                let response = !txn.is_empty();
                Ok::<_, Refusal>(Plan { txn, response })
            });
            written.unwrap()
        };
        assert!(locks());
        failed.forget(claim.hash);
        assert!(!locks());
    }

    /// A crowd of names pushes out other names of the crowd first.
    #[test]
    fn who_was_tried_most_is_forgotten_last() {
        let mount = MountId::issue(&mut TestRandom::new(1));
        let (failed, now) = (FailedLogins::default(), UnixMillis::new(1_000));
        let tried = claim(mount, 0);
        for _ in 1..LOGIN_FAILURES_MAX {
            failed.count(&tried, now);
        }
        for number in 1..4 * FAILED_LOGIN_NAMES_MAX as u64 {
            failed.count(&claim(mount, number), now);
        }
        assert!(failed.count(&tried, now) && failed.that_lock(&tried, now).is_some());
        assert!(size_of::<Slot>() * FAILED_LOGIN_NAMES_MAX <= 3 << 20);
    }
}
