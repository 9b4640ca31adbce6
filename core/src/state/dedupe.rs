//! Table `dedupe`: idempotency records. Each saves the response for a request ID, so that a retried
//! request takes effect only once.
//!
//! - Key: the hash of the caller and the request ID.
//! - Value (encrypted): the response, a fingerprint of the request, and the expiry time. The
//!   request's own transaction writes it.
//! - Lifetime: the deduplication window, enforced through the time index.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::{
    barrier::{NameChain, RequestHash},
    types::{Secret, UnixMillis},
};

/// The table of idempotency records.
pub enum Dedupes {}

/// An idempotency record: the saved response for a request ID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DedupeRecord {
    /// Hash of the caller, method and request body.
    pub fingerprint: [u8; 32],
    /// The response, as the server encoded it.
    pub response: Secret<Vec<u8>>,
    /// Whether the response was wrapped, in which case `response` holds the wrapping information.
    pub wrapped: bool,
    /// When the record expires.
    pub expires: UnixMillis,
    /// Whether the request is still executing and has no response yet.
    pub pending: bool,
    /// The credential that a pending request is issuing.
    pub attempt: Option<IssueAttempt>,
}

/// One attempt to issue a credential.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IssueAttempt {
    /// The Raft term of the active node that started the attempt.
    pub term: u64,
    /// The key of the credential's lease.
    pub lease: NameChain,
    /// The name of the user in the external system.
    pub username: String,
}

impl Table for Dedupes {
    const ID: u8 = 22;
    const NAME: &'static str = "dedupe";
    const ENCRYPTED: bool = true;
    type Key = RequestHash;
    type Value = DedupeRecord;

    fn write_key(key: &RequestHash, out: &mut Vec<u8>) {
        out.extend_from_slice(key.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<RequestHash> {
        RequestHash::from_slice(bytes)
    }

    fn encode(value: &DedupeRecord) -> Zeroizing<Vec<u8>> {
        let attempt = value.attempt.as_ref();
        let plain = proto::Dedupe {
            format: FORMAT,
            fingerprint: value.fingerprint.to_vec(),
            answer: value.response.expose().clone(),
            expires_ms: value.expires.get(),
            wrapped: value.wrapped,
            pending: value.pending,
            attempt_lease: attempt.map_or_else(Vec::new, |one| one.lease.as_bytes().to_vec()),
            attempt_term: attempt.map_or(0, |one| one.term),
            attempt_username: attempt.map_or_else(String::new, |one| one.username.clone()),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<DedupeRecord> {
        let mut plain = proto::Dedupe::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;

        let attempt = if plain.attempt_lease.is_empty() {
            None
        } else {
            Some(IssueAttempt {
                term: plain.attempt_term,
                lease: NameChain::from_slice(&plain.attempt_lease)?,
                username: std::mem::take(&mut plain.attempt_username),
            })
        };

        Some(DedupeRecord {
            fingerprint: plain.fingerprint.as_slice().try_into().ok()?,
            response: Secret::new(std::mem::take(&mut plain.answer)),
            expires: UnixMillis::new(plain.expires_ms),
            wrapped: plain.wrapped,
            pending: plain.pending,
            attempt,
        })
    }
}
