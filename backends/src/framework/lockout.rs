//! User lockout, which limits password guessing. After too many consecutive failed logins, a name
//! is locked for a time, even for correct credentials. An auth method with guessable credentials
//! only has to call [`Request::begin_login_attempt`]. The threshold and duration can be tuned per
//! mount.
//!
//! Failures are counted in a fixed-size table in the active node's memory. The lock of an existing
//! user is committed, so that it survives a failover. It is stored with the mount's records and
//! deleted with them. Other names are locked only in memory, so guessing cannot fill storage and a
//! lock does not reveal which users exist.

use std::{
    cell::{Cell, RefCell},
    sync::Arc,
};

use tenure_core::{
    barrier::NameHash,
    random::Random,
    request_error::RequestError,
    state::{BackendKey, BackendRows, Txn},
    token::{Context, ErrorKind, TokenError},
    types::{MountId, UnixMillis},
};

use super::{
    failed_logins::{FailedLogins, Failures, LockoutRules, LoginAttempt},
    mfa::is_second_factor_error,
    records::{self, Record},
    request::Request,
};

const LOCKED: RequestError = RequestError::new(
    ErrorKind::PermissionDenied,
    "PERMISSION_DENIED",
    "permission denied: the user is temporarily locked out after too many failed logins",
);

impl Record for Failures {
    const KIND: u8 = u8::MAX;
}

impl Request<'_> {
    /// Records a login attempt for `name` with guessable credentials. Call this before verifying
    /// them. The pipeline then counts the outcome.
    ///
    /// # Errors
    /// Fails if the name is locked.
    pub fn begin_login_attempt(
        &mut self,
        name: &str,
        display_name: &str,
        exists: bool,
    ) -> Result<(), RequestError> {
        let context = self.context;
        let mount = self.mount.id;
        let key = BackendKey::new(context.view.barrier(), mount, Failures::KIND, name);
        let stored = self.get::<Failures>(name)?;
        let attempt = LoginAttempt {
            mount,
            namespace: context.namespace().clone(),
            mount_path: self.full_mount_path() + "/",
            display_name: display_name.to_owned(),
            name: name.to_owned(),
            exists,
            hash: key.name,
            rules: LockoutRules::for_mount(self.mount),
            stored_failures: stored.unwrap_or_default(),
            revision: context.view.revision(),
        };

        let failed_logins = &self.calls.login.failed_logins;
        if attempt.is_locked(context.now)
            || failed_logins
                .locking_failures(&attempt, context.now)
                .is_some()
        {
            return Err(LOCKED);
        }

        // The deletion is committed only if the login succeeds.
        if stored.is_some() {
            self.delete::<Failures>(name);
        }
        *self.calls.login.attempt.borrow_mut() = Some(attempt);
        Ok(())
    }

    /// Keeps the request's outcome from being counted, because its credentials are not the cause.
    pub fn cancel_login_attempt(&mut self) {
        self.calls.login.attempt.take();
    }

    /// Unlocks a name and resets its failure count, on behalf of an operator.
    pub fn unlock(&mut self, name: &str) {
        let context = self.context;
        let mount = self.mount.id;
        self.calls.login.unlock(context, mount, name, &mut self.txn);
    }
}

/// Tracks whether a request is a login, and whose failure count it affects. Unlike a plan's results,
/// this state outlives a plan that stops at an external call, such as a password check.
#[derive(Default)]
pub struct LoginTracker {
    /// Whether the request's endpoint needs no token.
    is_unauthenticated: Cell<bool>,
    /// The login attempt, if the request is a login with guessable credentials.
    attempt: RefCell<Option<LoginAttempt>>,
    /// The hash of the user name whose lockout the request clears.
    unlocked_name: Cell<Option<NameHash>>,
    pub(crate) failed_logins: Arc<FailedLogins>,
}

impl LoginTracker {
    pub(super) fn new(failed_logins: Arc<FailedLogins>) -> Self {
        Self {
            failed_logins,
            ..Self::default()
        }
    }

    /// Records that the request's endpoint needs no token.
    pub(crate) fn mark_unauthenticated(&self) {
        self.is_unauthenticated.set(true);
    }

    /// Returns whether the request has a valid token and is not a login.
    pub fn is_authorized(&self) -> bool {
        self.attempt.borrow().is_none() && !self.is_unauthenticated.get()
    }

    /// Returns the request's login attempt, if its mount has lockout enabled.
    pub fn limited_attempt(&self) -> Option<LoginAttempt> {
        let attempt = self.attempt.borrow().clone();
        attempt.filter(|attempt| attempt.rules.is_some())
    }

    /// Unlocks a name in an auth method. The in-memory count is reset after the commit.
    pub(crate) fn unlock(&self, context: Context<'_>, mount: MountId, name: &str, txn: &mut Txn) {
        let key = BackendKey::new(context.view.barrier(), mount, Failures::KIND, name);
        txn.delete::<BackendRows>(&key);
        self.unlocked_name.set(Some(key.name));
    }

    /// Records a request's outcome, with the error reason if it failed. Call this once per request.
    /// Returns the attempt if its user must now be [locked](lock).
    pub fn record_outcome(
        &self,
        error_reason: Option<&str>,
        now: UnixMillis,
    ) -> Option<LoginAttempt> {
        if let (Some(name), None) = (self.unlocked_name.take(), error_reason) {
            self.failed_logins.forget(name);
        }
        let attempt = self.attempt.take()?;
        match error_reason {
            None => self.failed_logins.forget(attempt.hash),
            Some(reason) if reason == TokenError::WrongCredentials.reason() => {
                let is_now_locked = self.failed_logins.record_failure(&attempt, now);
                return (is_now_locked && attempt.exists).then_some(attempt);
            }
            Some(reason) if is_second_factor_error(reason) => {
                self.failed_logins.forget(attempt.hash)
            }
            Some(_) => {}
        }
        None
    }
}

/// Plans the transaction that locks a user on every node. It is empty if the auth method was
/// disabled, or if the name was unlocked and `failed_logins` no longer has its count. The context
/// can be in any namespace.
pub fn lock(
    context: Context<'_>,
    attempt: &LoginAttempt,
    failed_logins: &FailedLogins,
    random: &mut dyn Random,
) -> Result<Txn, RequestError> {
    let mut txn = Txn::default();
    let view = context.view.in_namespace(&attempt.namespace);
    let mounts = context.cache.mounts.singleton(&view)?;
    let mut mounts = mounts.iter().flat_map(|mounts| mounts.iter());
    // Read the row so that a concurrent unlock, which deletes it, conflicts with this transaction.
    let key = BackendKey::new(
        context.view.barrier(),
        attempt.mount,
        Failures::KIND,
        &attempt.name,
    );
    context.view.get::<BackendRows>(&key)?;
    if mounts.any(|mount| mount.id == attempt.mount)
        && let Some(failures) = failed_logins.locking_failures(attempt, context.now)
    {
        let record_id = (attempt.mount, attempt.name.as_str().into());
        records::write(context, record_id, &failures, &mut txn, random)?;
    }
    Ok(txn)
}
