//! The application's view of a secret or credential that a background task keeps current.

use std::{fmt, mem, sync::Arc, time::Instant};

use tokio::sync::watch;

use super::{Session, lifetime::Lifetime, task::Task};
use crate::error::Error;

/// A secret or credential that is kept current in the background. A [`Session`] creates it.
///
/// Clones are cheap and share the value. The background task stops when the last clone is dropped,
/// and a credential then expires at the end of its TTL.
pub struct Handle<T> {
    state: watch::Receiver<State<T>>,
    _task: Arc<Task>,
}

struct State<T> {
    value: Result<Arc<T>, Error>,
    /// For a leased value, the lifetimes of the lease and of its token.
    lifetimes: Vec<Arc<Lifetime>>,
    /// The failure of the last attempt to update the value.
    error: Option<Error>,
}

/// The background task's end of a [`Handle`].
pub(super) struct Publisher<T>(watch::Sender<State<T>>);

impl<T> Handle<T> {
    /// Creates a handle with its first value, and starts the task that `update` returns.
    pub(super) fn start<F>(
        session: &Session,
        value: T,
        lifetimes: Vec<Arc<Lifetime>>,
        update: impl FnOnce(Publisher<T>) -> F,
    ) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (sender, mut state) = watch::channel(State::new(value, lifetimes));
        state.mark_changed();
        let _task = session.spawn(update(Publisher(sender)));
        Self { state, _task }
    }

    /// Returns the current value, without calling the server.
    ///
    /// # Errors
    /// Fails while a secret is deleted or access to it is denied, while a credential has expired or
    /// been revoked without a replacement ([`ErrorKind::Expired`](crate::ErrorKind::Expired)), and
    /// after [`Session::logout`]. The handle recovers by itself from all but the last. A secret
    /// keeps its last value while the cluster is unreachable.
    pub fn current(&self) -> Result<Arc<T>, Error> {
        if self.state.has_changed().is_err() {
            return Err(stopped());
        }
        self.state.borrow().current()
    }

    /// Returns the current value on the first call, and then waits for each new one. A slow reader
    /// skips to the latest. This method is cancel safe.
    ///
    /// # Errors
    /// Fails once each time that the value becomes unavailable, as for [`Handle::current`]. Call it
    /// again to wait for the recovery. After [`Session::logout`], every call fails at once, with
    /// [`ErrorKind::Config`](crate::ErrorKind::Config).
    pub async fn next(&mut self) -> Result<Arc<T>, Error> {
        self.state.changed().await.map_err(|_| stopped())?;
        self.state.borrow_and_update().current()
    }

    /// Returns when the current credential expires unless it and its token are renewed, or `None`
    /// for a value without a lease.
    pub fn expires_at(&self) -> Option<Instant> {
        let state = self.state.borrow();
        let expiries = state
            .lifetimes
            .iter()
            .filter_map(|lifetime| lifetime.expires_at());
        expiries.min().map(Into::into)
    }

    /// Returns why the last attempt to update the value failed, or `None` if it succeeded.
    pub fn last_error(&self) -> Option<Error> {
        self.state.borrow().error.clone()
    }
}

fn stopped() -> Error {
    Error::config("the session has been logged out")
}

impl<T> State<T> {
    fn new(value: T, lifetimes: Vec<Arc<Lifetime>>) -> Self {
        Self {
            value: Ok(Arc::new(value)),
            lifetimes,
            error: None,
        }
    }

    fn is_expired(&self) -> bool {
        !self.lifetimes.iter().all(|lifetime| lifetime.is_valid())
    }

    /// Replaces the value with an error, and returns whether there was a value.
    fn withdraw(&mut self, error: &Error) -> bool {
        mem::replace(&mut self.value, Err(error.clone())).is_ok()
    }

    fn current(&self) -> Result<Arc<T>, Error> {
        if self.is_expired() {
            Err(Error::expired(self.error.as_ref()))
        } else {
            self.value.clone()
        }
    }
}

impl<T> Publisher<T> {
    /// Replaces the value.
    pub(super) fn publish(&self, value: T, lifetimes: Vec<Arc<Lifetime>>) {
        self.0.send_replace(State::new(value, lifetimes));
    }

    /// Replaces a value that has no lease. Readers are woken only if it differs.
    pub(super) fn publish_if_changed(&self, value: T)
    where
        T: PartialEq,
    {
        self.0.send_if_modified(|state| {
            let is_same = state.value.as_ref().is_ok_and(|current| **current == value);
            *state = State::new(value, Vec::new());
            !is_same
        });
    }

    /// Returns whether the last update failed.
    pub(super) fn has_error(&self) -> bool {
        self.0.borrow().error.is_some()
    }

    /// Records a failed update. The value is kept, unless it has expired.
    pub(super) fn report(&self, error: &Error) {
        self.0.send_if_modified(|state| {
            state.error = Some(error.clone());
            state.is_expired() && state.withdraw(error)
        });
    }

    /// Records a failed update that makes the value unavailable.
    pub(super) fn withdraw(&self, error: &Error) {
        self.0.send_if_modified(|state| {
            state.error = Some(error.clone());
            state.withdraw(error)
        });
    }
}

impl<T> Clone for Handle<T> {
    fn clone(&self) -> Self {
        let mut state = self.state.clone();
        state.mark_changed();
        let _task = Arc::clone(&self._task);
        Self { state, _task }
    }
}

impl<T> fmt::Debug for Handle<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle")
            .field("last_error", &self.last_error())
            .finish_non_exhaustive()
    }
}
