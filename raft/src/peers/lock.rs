//! Locking for the peer tables.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Ignores poisoning: code that holds these locks cannot panic midway.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
