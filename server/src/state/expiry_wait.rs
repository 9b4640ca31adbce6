//! Waits until an expiry is final.
//!
//! A renewal that was sequenced just before its token's expiry time can commit long after it. A node
//! therefore calls a token or lease expired only once it has applied an entry that is stamped with
//! the expiry time or a later one, which no such renewal can follow. The expiration manager commits
//! that entry, if no other write does. If a renewal or a revocation commits first, nothing is due and
//! no such entry need follow, so a waiting request is repeated after every commit.

use std::time::Duration;

use tenure_core::{
    state::{Store, View},
    types::UnixMillis,
};
use tokio::time::{Instant, timeout_at};

use super::{Pinned, State};
use crate::{error::Error, limits::EXPIRY_WAIT_MS_MAX};

/// An expiry time that had passed during an attempt, but was not final.
#[derive(Clone, Copy)]
pub struct PendingExpiry {
    expiry: UnixMillis,
    /// The cluster time of the attempt.
    now: UnixMillis,
    /// The revision that the attempt's state had applied.
    revision: u64,
}

impl PendingExpiry {
    /// Returns the pending expiry of an attempt that read `pinned` through `view`, if it has one.
    pub fn find(pinned: &Pinned, view: &View<'_>) -> Option<Self> {
        Some(Self {
            expiry: view.pending_expiry()?,
            now: pinned.now,
            revision: pinned.state.committed_revision(),
        })
    }
}

/// One request's waits for expiries.
#[derive(Default)]
pub struct ExpiryWait {
    give_up_at: Option<Instant>,
    /// The cluster time of the attempt that is being repeated.
    repeats: Option<UnixMillis>,
}

impl ExpiryWait {
    /// Waits until the expiry is final or the state has changed. The caller then repeats its attempt,
    /// which sees any renewal.
    ///
    /// # Errors
    /// UNAVAILABLE if no such entry is applied in time.
    pub async fn wait(
        &mut self,
        state: &State,
        pending: PendingExpiry,
        deadline: Instant,
    ) -> Result<(), Error> {
        tenure_platform::reached("request waits until an expiry is final");
        let wait_max = Duration::from_millis(EXPIRY_WAIT_MS_MAX);
        let give_up_at = *self
            .give_up_at
            .get_or_insert_with(|| Instant::now() + wait_max);
        self.repeats = Some(pending.now);
        let mut applied = state.node.watch_applied()?;
        let expiry_ms = pending.expiry.get();
        let has_changed = applied.wait_for(|applied| {
            applied.time_ms >= expiry_ms || applied.revision > pending.revision
        });
        match timeout_at(give_up_at.min(deadline), has_changed).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(Error::expiry_pending()),
        }
    }

    /// Gives a repeated attempt the time of the previous one, or the time of its state if that is
    /// later. Otherwise a list of leases that expire one after another would never finish.
    pub fn adjust_time(&mut self, pinned: &mut Pinned) {
        if let Some(earlier) = self.repeats.take() {
            pinned.rewind_time(earlier);
        }
    }
}
