//! Request deduplication: a request that is retried with the same request ID takes effect once.
//!
//! The idempotency record is written in the request's own transaction, so both commit or neither
//! does. This module does not decide which requests may be retried.

use crate::{
    barrier::{BarrierError, RequestHash, TokenHash},
    random::Random,
    state::{DedupeRecord, Dedupes, Due, DueKind, IssueAttempt, ReadError, TimeIndex, Txn, View},
    token::TokenError,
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
    /// The ID was already used with a different namespace, method or body.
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
pub struct SavedResponse {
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
    /// Validates `request_id` and binds it to the caller, the view's namespace, the method and the body.
    pub fn new(
        view: &View<'_>,
        caller: &TokenHash,
        request_id: &str,
        method: &str,
        body: &[u8],
    ) -> Result<Self, DedupeError> {
        let is_valid = (1..=REQUEST_ID_BYTES_MAX).contains(&request_id.len())
            && request_id.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_valid {
            return Err(DedupeError::Malformed);
        }

        let method = view.namespace().id().qualify(method.to_owned());
        let barrier = view.barrier();
        Ok(Self {
            hash: barrier.request_hash(caller, request_id),
            fingerprint: barrier.request_fingerprint(caller, &method, body),
        })
    }

    /// Returns the saved response to this request, if there is one.
    ///
    /// A missing record also enters the read set. If two attempts run concurrently, one therefore
    /// fails its conflict check at commit, is retried, and finds the other's response.
    pub fn saved_response(
        &self,
        view: &View<'_>,
        now: UnixMillis,
    ) -> Result<Option<SavedResponse>, DedupeError> {
        match view.get::<Dedupes>(&self.hash)? {
            Some(row) if now < row.value.expires => {
                let record = row.value;
                if record.fingerprint != self.fingerprint {
                    return Err(DedupeError::Reused);
                }
                if record.pending {
                    return Err(DedupeError::Pending);
                }

                Ok(Some(SavedResponse {
                    bytes: record.response,
                    wrapped: record.wrapped,
                }))
            }
            _ => Ok(None),
        }
    }

    /// Returns the attempt of a pending request if it started in a Raft term other than `term`. The
    /// node that started the attempt has since lost its leadership, so no node is expected to
    /// complete it.
    pub fn interrupted_attempt(
        &self,
        view: &View<'_>,
        term: u64,
    ) -> Result<Option<IssueAttempt>, ReadError> {
        let row = view.get::<Dedupes>(&self.hash)?;
        let attempt = row.and_then(|row| row.value.attempt);
        Ok(attempt.filter(|attempt| attempt.term != term))
    }

    /// Adds the idempotency record for this request to `txn`.
    pub fn record(
        &self,
        view: &View<'_>,
        txn: &mut Txn,
        response: SavedResponse,
        now: UnixMillis,
        random: &mut dyn Random,
    ) -> Result<(), BarrierError> {
        let row = DedupeRecord {
            fingerprint: self.fingerprint,
            response: response.bytes,
            expires: now.saturating_add_ms(DEDUPE_WINDOW_MS),
            wrapped: response.wrapped,
            pending: false,
            attempt: None,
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
    /// The response to return, unless the result of the external call has to be added to it.
    pub response: SavedResponse,
    /// Until this time, retries fail with [`DedupeError::Pending`]. Afterwards a new attempt may
    /// start.
    until: UnixMillis,
}

impl PendingRequest {
    /// Creates a pending request that must finish before `until`.
    pub fn new(key: RequestKey, response: SavedResponse, until: UnixMillis) -> Self {
        Self {
            key,
            response,
            until,
        }
    }

    /// Returns whether both have the same caller and request ID.
    pub fn is_same_as(&self, other: &Self) -> bool {
        self.key.hash == other.key.hash
    }

    /// Marks the request as in progress, in its first transaction. `attempt` is the credential that
    /// it issues, if any.
    pub fn begin(
        &self,
        view: &View<'_>,
        txn: &mut Txn,
        attempt: Option<IssueAttempt>,
        random: &mut dyn Random,
    ) -> Result<(), BarrierError> {
        let row = DedupeRecord {
            fingerprint: self.key.fingerprint,
            response: Secret::new(Vec::new()),
            expires: self.until,
            wrapped: false,
            pending: true,
            attempt,
        };
        self.key.write(view, txn, &row, random)
    }

    /// Marks the request as complete and saves the response for retries.
    pub fn finish(
        &self,
        view: &View<'_>,
        txn: &mut Txn,
        response: SavedResponse,
        now: UnixMillis,
        random: &mut dyn Random,
    ) -> Result<(), BarrierError> {
        self.key.record(view, txn, response, now, random)
    }

    /// Deletes the request's pending idempotency record after a failure, so that a retry starts
    /// over.
    ///
    /// If this attempt timed out and a newer one has started, the newer attempt's record is left in
    /// place. Deleting it would let a third attempt run concurrently with the second.
    pub fn abandon(&self, view: &View<'_>, txn: &mut Txn) -> Result<(), ReadError> {
        let row = view.get::<Dedupes>(&self.key.hash)?;
        if row.is_some_and(|row| row.value.pending && row.value.expires == self.until) {
            txn.delete::<Dedupes>(&self.key.hash);
        }
        Ok(())
    }
}

/// Links work that a background task resumes after an interruption to the request that started it.
/// The task that completes the work saves the request's response, so a retry does not repeat it.
///
/// The link is a pending idempotency record under a hash that no request has. It holds the request's
/// fingerprint, and its hash followed by its response.
#[derive(Debug, PartialEq, Eq)]
pub struct WorkLink(RequestHash);

impl WorkLink {
    /// Creates the link of the work with this unique name.
    pub fn new(view: &View<'_>, name: &[u8]) -> Self {
        Self(view.barrier().work_hash(name))
    }

    /// Stores the link in the request's first transaction. If an earlier request started the work,
    /// its link stays.
    pub fn store(
        &self,
        view: &View<'_>,
        txn: &mut Txn,
        request: &PendingRequest,
        now: UnixMillis,
        random: &mut dyn Random,
    ) -> Result<(), TokenError> {
        if view.get::<Dedupes>(&self.0)?.is_some() {
            return Ok(());
        }

        let response = [
            request.key.hash.as_bytes(),
            &request.response.bytes.expose()[..],
        ];
        let row = DedupeRecord {
            fingerprint: request.key.fingerprint,
            response: Secret::new(response.concat()),
            expires: now.saturating_add_ms(DEDUPE_WINDOW_MS),
            wrapped: request.response.wrapped,
            pending: true,
            attempt: None,
        };

        let key = RequestKey {
            hash: self.0,
            ..request.key
        };
        Ok(key.write(view, txn, &row, random)?)
    }

    /// Moves the link to the work's new name. Returns false if there is no link.
    pub fn move_to(
        &self,
        new: &Self,
        view: &View<'_>,
        txn: &mut Txn,
        random: &mut dyn Random,
    ) -> Result<bool, TokenError> {
        let Some(row) = view.get::<Dedupes>(&self.0)? else {
            return Ok(false);
        };

        if self != new {
            let key = RequestKey {
                hash: new.0,
                fingerprint: row.value.fingerprint,
            };
            txn.delete::<Dedupes>(&self.0);
            key.write(view, txn, &row.value, random)?;
        }
        Ok(true)
    }

    /// Deletes the link, and returns its request.
    pub fn take(
        &self,
        view: &View<'_>,
        txn: &mut Txn,
    ) -> Result<Option<PendingRequest>, ReadError> {
        let Some(row) = view.get::<Dedupes>(&self.0)? else {
            return Ok(None);
        };
        txn.delete::<Dedupes>(&self.0);

        Ok(Self::to_request(&row.value))
    }

    fn to_request(link: &DedupeRecord) -> Option<PendingRequest> {
        let (hash, response) = link
            .response
            .expose()
            .split_at_checked(RequestHash::BYTES)?;

        let key = RequestKey {
            hash: RequestHash::from_slice(hash)?,
            fingerprint: link.fingerprint,
        };
        let response = SavedResponse {
            bytes: Secret::new(response.to_vec()),
            wrapped: link.wrapped,
        };
        Some(PendingRequest::new(key, response, link.expires))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        barrier::{Barrier, Keyring},
        testing::{MemoryStore, TestRandom},
        types::Namespace,
    };

    const NOW: UnixMillis = UnixMillis::new(1_000);
    const TERM: u64 = 4;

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

        fn lookup(
            &self,
            caller: u8,
            id: &str,
            body: &[u8],
            now: UnixMillis,
        ) -> Result<Option<Vec<u8>>, DedupeError> {
            let view = View::root(&self.store, &self.barrier);
            let caller = TokenHash::from_slice(&[caller; 32]).unwrap();
            let key = RequestKey::new(&view, &caller, id, "Create", body)?;
            Ok(key
                .saved_response(&view, now)?
                .map(|response| response.bytes.expose().clone()))
        }

        fn record(&mut self, caller: u8, id: &str, body: &[u8], response: &[u8]) {
            let view = View::root(&self.store, &self.barrier);
            let caller = TokenHash::from_slice(&[caller; 32]).unwrap();
            let key = RequestKey::new(&view, &caller, id, "Create", body).unwrap();
            let mut txn = Txn::default();
            let response = SavedResponse {
                bytes: Secret::new(response.to_vec()),
                wrapped: false,
            };
            key.record(&view, &mut txn, response, NOW, &mut self.random)
                .unwrap();
            self.store.commit(txn.into_ops());
        }

        fn begin(&mut self, until: UnixMillis) -> PendingRequest {
            let view = View::root(&self.store, &self.barrier);
            let caller = TokenHash::from_slice(&[1; 32]).unwrap();
            let key = RequestKey::new(&view, &caller, "id", "Create", b"body").unwrap();
            let response = SavedResponse {
                bytes: Secret::new(Vec::new()),
                wrapped: false,
            };
            let request = PendingRequest::new(key, response, until);
            let mut txn = Txn::default();
            let attempt = IssueAttempt {
                term: TERM,
                lease: self
                    .barrier
                    .name_chain(&Namespace::ROOT, "db/creds/app/1".split('/')),
                username: "v-app-1".into(),
            };
            request
                .begin(&view, &mut txn, Some(attempt), &mut self.random)
                .unwrap();
            self.store.commit(txn.into_ops());
            request
        }

        fn abandon(&mut self, request: &PendingRequest) {
            let mut txn = Txn::default();
            let view = View::root(&self.store, &self.barrier);
            request.abandon(&view, &mut txn).unwrap();
            self.store.commit(txn.into_ops());
        }
    }

    #[test]
    fn work_stays_linked_to_the_request_that_started_it() {
        let mut fixture = Fixture::new();
        let first = fixture.begin(NOW);
        let mut second = first.clone();
        second.key.hash = fixture.barrier.work_hash(b"another request");

        for request in [&first, &second] {
            let view = View::root(&fixture.store, &fixture.barrier);
            let mut txn = Txn::default();
            let link = WorkLink::new(&view, b"work");
            link.store(&view, &mut txn, request, NOW, &mut fixture.random)
                .unwrap();
            fixture.store.commit(txn.into_ops());
        }

        let view = View::root(&fixture.store, &fixture.barrier);
        let linked = WorkLink::new(&view, b"work").take(&view, &mut Txn::default());
        assert!(linked.unwrap().unwrap().is_same_as(&first));
    }

    #[test]
    fn saved_response_is_returned_within_the_window() {
        let mut fixture = Fixture::new();
        assert_eq!(fixture.lookup(1, "id", b"body", NOW).unwrap(), None);
        fixture.record(1, "id", b"body", b"answer");
        assert_eq!(
            fixture.lookup(1, "id", b"body", NOW).unwrap(),
            Some(b"answer".to_vec())
        );
        let end = NOW.saturating_add_ms(DEDUPE_WINDOW_MS);
        assert_eq!(fixture.lookup(1, "id", b"body", end).unwrap(), None);
        assert!(matches!(
            fixture.lookup(1, "id", b"other", NOW),
            Err(DedupeError::Reused)
        ));
        // Request IDs are scoped to their caller.
        assert_eq!(fixture.lookup(2, "id", b"body", NOW).unwrap(), None);
    }

    #[test]
    fn retry_is_rejected_while_the_request_is_in_progress() {
        let mut fixture = Fixture::new();
        let until = NOW.saturating_add_ms(5);
        let lookup = |fixture: &Fixture, now| fixture.lookup(1, "id", b"body", now);
        let first = fixture.begin(until);
        assert!(matches!(lookup(&fixture, NOW), Err(DedupeError::Pending)));
        // The attempt has timed out.
        assert_eq!(lookup(&fixture, until).unwrap(), None);
        fixture.abandon(&first);
        assert_eq!(lookup(&fixture, NOW).unwrap(), None);
    }

    #[test]
    fn abandoning_a_stale_attempt_leaves_newer_attempts_intact() {
        let mut fixture = Fixture::new();
        let until = NOW.saturating_add_ms(5);
        let first = fixture.begin(until);
        let second = fixture.begin(until.saturating_add_ms(5));
        fixture.abandon(&first);
        let lookup = |fixture: &Fixture| fixture.lookup(1, "id", b"body", until);
        assert!(matches!(lookup(&fixture), Err(DedupeError::Pending)));
        fixture.abandon(&second);
        assert_eq!(lookup(&fixture).unwrap(), None);
        // The second attempt's saved response is not deleted either.
        fixture.record(1, "id", b"body", b"answer");
        fixture.abandon(&first);
        assert_eq!(lookup(&fixture).unwrap(), Some(b"answer".to_vec()));
    }

    #[test]
    fn attempt_is_interrupted_once_the_term_changes() {
        let interrupted = |fixture: &Fixture, request: &PendingRequest, term| {
            let view = View::root(&fixture.store, &fixture.barrier);
            let attempt = request.key.interrupted_attempt(&view, term).unwrap();
            attempt.map(|attempt| attempt.username)
        };
        let mut fixture = Fixture::new();
        let request = fixture.begin(NOW.saturating_add_ms(5));
        assert_eq!(interrupted(&fixture, &request, TERM), None);
        assert_eq!(
            interrupted(&fixture, &request, TERM + 1).unwrap(),
            "v-app-1"
        );
        fixture.record(1, "id", b"body", b"answer");
        assert_eq!(interrupted(&fixture, &request, TERM + 1), None);
    }

    #[test]
    fn a_response_is_not_replayed_in_another_namespace() {
        let mut fixture = Fixture::new();
        fixture.record(1, "id", b"body", b"answer");

        let shop = Namespace::ROOT
            .new_child("shop", &mut fixture.random)
            .unwrap();
        let view = View::new(&fixture.store, &fixture.barrier, shop);
        let caller = TokenHash::from_slice(&[1; 32]).unwrap();
        let key = RequestKey::new(&view, &caller, "id", "Create", b"body").unwrap();

        assert!(matches!(
            key.saved_response(&view, NOW),
            Err(DedupeError::Reused)
        ));
    }

    #[test]
    fn malformed_ids_are_rejected() {
        let fixture = Fixture::new();
        for id in ["", "a b", "\n", "\u{e9}", &"x".repeat(129)] {
            assert!(
                matches!(fixture.lookup(1, id, b"", NOW), Err(DedupeError::Malformed)),
                "{id:?}"
            );
        }
    }
}
