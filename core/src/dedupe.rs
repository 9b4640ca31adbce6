//! Request deduplication: a request that is retried with the same request ID takes effect once.
//!
//! The idempotency record is written in the request's own transaction, so both commit or neither
//! does. This module does not decide which requests may be retried.

use crate::{
    barrier::{BarrierError, RequestHash, TokenHash},
    random::Random,
    state::{DedupeRecord, Dedupes, Due, DueKind, ReadError, TimeIndex, Txn, View},
    types::{
        Secret, UnixMillis,
        limits::{DEDUPE_WINDOW_MS, REQUEST_ID_BYTES_MAX},
    },
};

/// An error from checking a request ID.
#[derive(Debug, thiserror::Error)]
pub enum DedupeError {
    /// The ID is empty, too long or contains invalid characters.
    #[error("request ID must be 1 to {REQUEST_ID_BYTES_MAX} printable ASCII characters")]
    Malformed,
    /// The ID was already used with a different method or body.
    #[error("request ID was already used for a different request")]
    Reused,
    /// An earlier attempt is still waiting for an external call.
    #[error("a request with this ID is still in progress")]
    Pending,
    /// Storage could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl DedupeError {
    /// Returns the stable, machine-readable error reason.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Malformed => "INVALID_REQUEST_ID",
            Self::Reused => "REQUEST_ID_REUSED",
            Self::Pending => "REQUEST_PENDING",
            Self::Read(_) => "STORAGE",
        }
    }
}

/// The saved response to a request, as encoded by the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedAnswer {
    /// The encoded response.
    pub bytes: Secret<Vec<u8>>,
    /// Whether the response was wrapped. If so, `bytes` holds the wrapping information.
    pub wrapped: bool,
}

/// A request ID bound to its caller, method and body.
#[derive(Clone)]
pub struct RequestKey {
    hash: RequestHash,
    fingerprint: [u8; 32],
}

impl RequestKey {
    /// Validates `request_id` and binds it to the caller, method and body.
    pub fn new(
        view: &View<'_>,
        caller: &TokenHash,
        request_id: &str,
        method: &str,
        body: &[u8],
    ) -> Result<Self, DedupeError> {
        let fits = (1..=REQUEST_ID_BYTES_MAX).contains(&request_id.len())
            && request_id.bytes().all(|byte| byte.is_ascii_graphic());
        if !fits {
            return Err(DedupeError::Malformed);
        }
        let barrier = view.barrier();
        Ok(Self {
            hash: barrier.request_hash(caller, request_id),
            fingerprint: barrier.request_fingerprint(caller, method, body),
        })
    }

    /// Returns the saved response to this request, if there is one.
    ///
    /// A missing record also enters the read set. Of two concurrent attempts, one therefore
    /// conflicts, is planned again, and finds the other's response.
    pub fn answer(
        &self,
        view: &View<'_>,
        now: UnixMillis,
    ) -> Result<Option<RecordedAnswer>, DedupeError> {
        match view.get::<Dedupes>(&self.hash)? {
            Some(row) if now < row.value.expires => {
                let found = row.value;
                match found.fingerprint == self.fingerprint {
                    true if found.pending => Err(DedupeError::Pending),
                    true => Ok(Some(RecordedAnswer {
                        bytes: found.answer,
                        wrapped: found.wrapped,
                    })),
                    false => Err(DedupeError::Reused),
                }
            }
            _ => Ok(None),
        }
    }

    /// Adds the idempotency record for this request to `txn`.
    pub fn record(
        &self,
        view: &View<'_>,
        txn: &mut Txn,
        answer: RecordedAnswer,
        now: UnixMillis,
        random: &mut dyn Random,
    ) -> Result<(), BarrierError> {
        let row = DedupeRecord {
            fingerprint: self.fingerprint,
            answer: answer.bytes,
            expires: now.saturating_add_ms(DEDUPE_WINDOW_MS),
            wrapped: answer.wrapped,
            pending: false,
        };
        self.write(view, txn, &row, random)
    }

    fn write(
        &self,
        view: &View<'_>,
        txn: &mut Txn,
        row: &DedupeRecord,
        random: &mut dyn Random,
    ) -> Result<(), BarrierError> {
        txn.insert::<Dedupes>(view.barrier(), &self.hash, row, random)?;
        let due = Due {
            at: row.expires,
            kind: DueKind::Dedupe(self.hash),
        };
        txn.insert::<TimeIndex>(view.barrier(), &due, &(), random)
    }
}

/// A request that makes an external call after its transaction commits. Its response is saved when
/// that call completes.
#[derive(Clone)]
pub struct PendingRequest {
    key: RequestKey,
    /// The response to return, unless the external result completes it.
    pub answer: RecordedAnswer,
    /// Until this time, retries fail with [`DedupeError::Pending`]. Afterwards a new attempt may
    /// start.
    until: UnixMillis,
}

impl PendingRequest {
    /// Creates a pending request that must finish before `until`.
    pub fn new(key: RequestKey, answer: RecordedAnswer, until: UnixMillis) -> Self {
        Self { key, answer, until }
    }

    /// Marks the request as in progress, in its first transaction.
    pub fn begin(
        &self,
        view: &View<'_>,
        txn: &mut Txn,
        random: &mut dyn Random,
    ) -> Result<(), BarrierError> {
        let row = DedupeRecord {
            fingerprint: self.key.fingerprint,
            answer: Secret::new(Vec::new()),
            expires: self.until,
            wrapped: false,
            pending: true,
        };
        self.key.write(view, txn, &row, random)
    }

    /// Marks the request as complete and saves the response for retries.
    pub fn finish(
        &self,
        view: &View<'_>,
        txn: &mut Txn,
        answer: RecordedAnswer,
        now: UnixMillis,
        random: &mut dyn Random,
    ) -> Result<(), BarrierError> {
        self.key.record(view, txn, answer, now, random)
    }

    /// Deletes the in-progress marker after a failure, so that a retry starts over.
    ///
    /// If this attempt timed out and a newer one has started, the newer marker is left in place.
    /// Deleting it would let a third attempt run concurrently with the second.
    pub fn forget(&self, view: &View<'_>, txn: &mut Txn) -> Result<(), ReadError> {
        let row = view.get::<Dedupes>(&self.key.hash)?;
        if row.is_some_and(|row| row.value.pending && row.value.expires == self.until) {
            txn.delete::<Dedupes>(&self.key.hash);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        barrier::{Barrier, Keyring},
        testing::{MemoryStore, TestRandom},
    };

    const NOW: UnixMillis = UnixMillis::new(1_000);

    struct Fixture {
        store: MemoryStore,
        barrier: Barrier,
        random: TestRandom,
    }

    impl Fixture {
        fn new() -> Self {
            let mut random = TestRandom::new(1);
            let keyring = Keyring::generate(NOW, &mut random);
            Self {
                store: MemoryStore::default(),
                barrier: Barrier::new(&keyring).unwrap(),
                random,
            }
        }

        fn ask(
            &self,
            caller: u8,
            id: &str,
            body: &[u8],
            now: UnixMillis,
        ) -> Result<Option<Vec<u8>>, DedupeError> {
            let view = View::new(&self.store, &self.barrier);
            let caller = TokenHash::from_slice(&[caller; 32]).unwrap();
            let key = RequestKey::new(&view, &caller, id, "Create", body)?;
            Ok(key
                .answer(&view, now)?
                .map(|answer| answer.bytes.expose().clone()))
        }

        fn record(&mut self, caller: u8, id: &str, body: &[u8], answer: &[u8]) {
            let view = View::new(&self.store, &self.barrier);
            let caller = TokenHash::from_slice(&[caller; 32]).unwrap();
            let key = RequestKey::new(&view, &caller, id, "Create", body).unwrap();
            let mut txn = Txn::default();
            let answer = RecordedAnswer {
                bytes: Secret::new(answer.to_vec()),
                wrapped: false,
            };
            key.record(&view, &mut txn, answer, NOW, &mut self.random)
                .unwrap();
            self.store.commit(txn.into_ops());
        }

        fn begin(&mut self, until: UnixMillis) -> PendingRequest {
            let view = View::new(&self.store, &self.barrier);
            let caller = TokenHash::from_slice(&[1; 32]).unwrap();
            let key = RequestKey::new(&view, &caller, "id", "Create", b"body").unwrap();
            let answer = RecordedAnswer {
                bytes: Secret::new(Vec::new()),
                wrapped: false,
            };
            let request = PendingRequest::new(key, answer, until);
            let mut txn = Txn::default();
            request.begin(&view, &mut txn, &mut self.random).unwrap();
            self.store.commit(txn.into_ops());
            request
        }

        fn forget(&mut self, request: &PendingRequest) {
            let mut txn = Txn::default();
            let view = View::new(&self.store, &self.barrier);
            request.forget(&view, &mut txn).unwrap();
            self.store.commit(txn.into_ops());
        }
    }

    #[test]
    fn an_id_gives_its_answer_within_the_window() {
        let mut fixture = Fixture::new();
        assert_eq!(fixture.ask(1, "id", b"body", NOW).unwrap(), None);
        fixture.record(1, "id", b"body", b"answer");
        assert_eq!(
            fixture.ask(1, "id", b"body", NOW).unwrap(),
            Some(b"answer".to_vec())
        );
        let end = NOW.saturating_add_ms(DEDUPE_WINDOW_MS);
        assert_eq!(fixture.ask(1, "id", b"body", end).unwrap(), None);
        assert!(matches!(
            fixture.ask(1, "id", b"other", NOW),
            Err(DedupeError::Reused)
        ));
        // Request IDs are scoped to their caller.
        assert_eq!(fixture.ask(2, "id", b"body", NOW).unwrap(), None);
    }

    #[test]
    fn a_repetition_waits_for_a_request_that_is_being_carried_out() {
        let mut fixture = Fixture::new();
        let until = NOW.saturating_add_ms(5);
        let ask = |fixture: &Fixture, now| fixture.ask(1, "id", b"body", now);
        let first = fixture.begin(until);
        assert!(matches!(ask(&fixture, NOW), Err(DedupeError::Pending)));
        // The attempt has timed out.
        assert_eq!(ask(&fixture, until).unwrap(), None);
        fixture.forget(&first);
        assert_eq!(ask(&fixture, NOW).unwrap(), None);
    }

    #[test]
    fn an_attempt_that_ends_late_forgets_no_other_one() {
        let mut fixture = Fixture::new();
        let until = NOW.saturating_add_ms(5);
        let first = fixture.begin(until);
        let second = fixture.begin(until.saturating_add_ms(5));
        fixture.forget(&first);
        let ask = |fixture: &Fixture| fixture.ask(1, "id", b"body", until);
        assert!(matches!(ask(&fixture), Err(DedupeError::Pending)));
        fixture.forget(&second);
        assert_eq!(ask(&fixture).unwrap(), None);
        // The second attempt's saved response is not deleted either.
        fixture.record(1, "id", b"body", b"answer");
        fixture.forget(&first);
        assert_eq!(ask(&fixture).unwrap(), Some(b"answer".to_vec()));
    }

    #[test]
    fn malformed_ids_are_refused() {
        let fixture = Fixture::new();
        for id in ["", "a b", "\n", "\u{e9}", &"x".repeat(129)] {
            assert!(
                matches!(fixture.ask(1, id, b"", NOW), Err(DedupeError::Malformed)),
                "{id:?}"
            );
        }
    }
}
