//! Collects the key shares of one rekey, rekey verification or generate-root attempt, and decides
//! when the attempt expires and who may cancel it.

use std::time::{Duration, Instant};

use tenure_core::{barrier::shamir::Share, random};
use tonic::Code;

use crate::{
    error::Error,
    limits::{ATTEMPT_IDLE_MS_MAX, UNAUTHENTICATED_ATTEMPT_MS_MAX},
    random::SystemRandom,
    requester::Requester,
};

/// Collects key shares, one at a time, under a nonce.
pub(super) struct ShareCollector {
    pub(super) nonce: String,
    shares: Vec<Share>,
    /// Whether the threshold was reached and the shares are being processed.
    pub(super) is_processing: bool,
    last_progress: Instant,
    /// When the attempt started, if it was started without an authorized token.
    unauthenticated_since: Option<Instant>,
}

impl Default for ShareCollector {
    fn default() -> Self {
        Self {
            nonce: hex::encode(random::array::<16>(&mut SystemRandom)),
            shares: Vec::new(),
            is_processing: false,
            last_progress: Instant::now(),
            unauthenticated_since: None,
        }
    }
}

impl ShareCollector {
    pub(super) fn started_by(requester: &Requester<'_>) -> Self {
        Self {
            unauthenticated_since: (!requester.is_authorized).then(Instant::now),
            ..Self::default()
        }
    }

    pub(super) fn is_expired(&self) -> bool {
        let idle = self.last_progress.elapsed() >= Duration::from_millis(ATTEMPT_IDLE_MS_MAX);
        // An unauthenticated client must not be able to block other attempts indefinitely.
        let is_overdue = self.unauthenticated_since.is_some_and(|started| {
            started.elapsed() >= Duration::from_millis(UNAUTHENTICATED_ATTEMPT_MS_MAX)
        });
        !self.is_processing && (idle || is_overdue)
    }

    /// Returns whether this requester may replace the attempt. An authorized caller can replace one
    /// that was started without a token.
    pub(super) fn can_be_replaced_by(&self, requester: &Requester<'_>) -> bool {
        requester.is_authorized && self.unauthenticated_since.is_some() && !self.is_processing
    }

    pub(super) fn progress(&self) -> u8 {
        u8::try_from(self.shares.len()).unwrap_or(u8::MAX)
    }

    pub(super) fn check_nonce(&self, nonce: &str) -> Result<(), Error> {
        if self.nonce == nonce {
            return Ok(());
        }
        let message = "the nonce does not match the attempt in progress";
        Err(Error::new(Code::InvalidArgument, "WRONG_NONCE", message))
    }

    /// Fails while the shares are being verified or committed. The attempt then accepts no shares
    /// and cannot be cancelled.
    pub(super) fn check_not_processing(&self) -> Result<(), Error> {
        if !self.is_processing {
            return Ok(());
        }
        let message = "the threshold of key shares was reached, and they are being verified";
        Err(Error::new(
            Code::FailedPrecondition,
            "BEING_JUDGED",
            message,
        ))
    }

    /// Adds a share. When `needed` is reached, removes and returns all shares for verification.
    pub(super) fn add(
        &mut self,
        share: Share,
        nonce: &str,
        needed: u8,
    ) -> Result<Option<Vec<Share>>, Error> {
        self.check_nonce(nonce)?;
        self.check_not_processing()?;
        // A duplicate share does not count.
        if !self.shares.contains(&share) {
            self.last_progress = Instant::now();
            self.shares.push(share);
        }
        if self.shares.len() < usize::from(needed) {
            return Ok(None);
        }
        self.is_processing = true;
        Ok(Some(std::mem::take(&mut self.shares)))
    }

    /// Marks processing as finished, so that the attempt can continue.
    pub(super) fn finish_processing(&mut self) {
        self.is_processing = false;
        self.last_progress = Instant::now();
    }

    /// Checks that the caller may cancel the attempt. That needs an authorized token or the nonce,
    /// which status responses hide from unauthenticated clients.
    pub(super) fn check_cancel(&self, requester: &Requester<'_>, nonce: &str) -> Result<(), Error> {
        if requester.is_authorized || nonce == self.nonce {
            return self.check_not_processing();
        }
        let message = "cancelling an attempt requires an authorized token or the attempt's nonce";
        Err(Error::new(Code::InvalidArgument, "WRONG_NONCE", message))
    }
}

pub(super) fn no_attempt() -> Error {
    let message = "no such attempt is in progress on the active node; start one first";
    Error::new(Code::FailedPrecondition, "NO_ATTEMPT", message)
}

pub(super) fn attempt_in_progress() -> Error {
    let message = "an attempt is already in progress; complete or cancel it first";
    Error::new(Code::FailedPrecondition, "ATTEMPT_UNDER_WAY", message)
}
