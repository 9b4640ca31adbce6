//! Stores the entries of CRLs. A revocation adds one row, and the periodic task packs those rows
//! into chunks, so that a CRL of 100,000 entries is read from about a hundred rows.

use std::collections::BTreeMap;

use tenure_core::{random, request_error::RequestError, types::limits::PAGE_ROWS_MAX};

use super::{Authority, Revocation};
use crate::{
    records::Record,
    request::Request,
    secrets::pki::{asn1, serial::Serial, store::MALFORMED},
};

/// The number of entries at which a chunk is full.
const CHUNK_ENTRIES: usize = 1_000;
/// The number of chunks that one step may rewrite. A chunk is smaller than 100 KiB.
const STEP_CHUNKS: usize = 10;
/// The name of the chunk that receives an authority's new entries.
const OPEN_CHUNK: &str = "open";

/// One revoked certificate in a CRL.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Entry {
    /// The revision of the transaction that revoked the certificate.
    #[prost(uint64, tag = "1")]
    pub revision: u64,
    /// When the certificate was revoked, in Unix seconds.
    #[prost(uint64, tag = "2")]
    pub revoked_at: u64,
    /// When the certificate expires, in Unix seconds.
    #[prost(uint64, tag = "3")]
    not_after: u64,
    /// The entry as a CRL encodes it.
    #[prost(bytes = "vec", tag = "4")]
    pub der: Vec<u8>,
}

/// An entry that is not in a chunk yet. Its revision is that of its row.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct NewEntry {
    #[prost(string, tag = "1")]
    authority: String,
    #[prost(message, required, tag = "2")]
    entry: Entry,
}

impl Record for NewEntry {
    const KIND: u8 = 17;
}

/// Entries of one authority, stored in that authority's group.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Chunk {
    #[prost(string, tag = "1")]
    authority: String,
    #[prost(message, repeated, tag = "2")]
    entries: Vec<Entry>,
}

impl Record for Chunk {
    const KIND: u8 = 18;
}

/// Adds a revoked certificate to its authority's CRL.
pub(super) fn add(
    request: &mut Request<'_>,
    serial: &Serial,
    revocation: &Revocation,
) -> Result<(), RequestError> {
    let revoked_at = revocation.revoked_at_ms / 1_000;
    let time = asn1::time(revoked_at).ok_or(MALFORMED)?;
    let new = NewEntry {
        authority: revocation.authority.clone(),
        entry: Entry {
            revision: 0,
            revoked_at,
            not_after: revocation.not_after,
            der: asn1::sequence(&[&asn1::integer(serial.as_bytes()), &time]),
        },
    };
    request.put(&format!("{}/{serial}", new.authority), &new)
}

/// Returns whether a CRL needs more than one chunk for a name, or a full page of new entries.
fn is_large(request: &Request<'_>, names: [&str; 2]) -> Result<bool, RequestError> {
    for name in names {
        if request.has_at_least::<Chunk>(Some(name), 2)? {
            return Ok(true);
        }
    }
    request.has_at_least::<NewEntry>(None, PAGE_ROWS_MAX)
}

/// Returns an authority's entries in the order of revocation, which packing does not change. The
/// request does not conflict with later revocations.
pub(super) fn load(
    request: &Request<'_>,
    authority: &Authority,
) -> Result<Vec<Entry>, RequestError> {
    let names = authority.names();
    let mut entries = Vec::new();

    // Anyone can fetch a CRL, so a large one must not be built on a thread that serves requests.
    if is_large(request, names)? {
        request.begin_slow_plan()?;
    }

    for name in names {
        request.peek_all::<Chunk>(Some(name), |row| entries.extend(row.record.entries))?;
    }
    request.peek_all::<NewEntry>(None, |row| {
        if names.contains(&row.record.authority.as_str()) {
            entries.push(Entry {
                revision: row.revision,
                ..row.record.entry
            });
        }
    })?;

    entries.sort_unstable_by(|a, b| (a.revision, &a.der).cmp(&(b.revision, &b.der)));
    Ok(entries)
}

/// Moves one page of new entries into chunks. Returns whether more may remain.
pub(super) fn pack(request: &mut Request<'_>) -> Result<bool, RequestError> {
    let rows = request.peek_page::<NewEntry>(None, &[], PAGE_ROWS_MAX)?;
    let is_full = rows.len() >= PAGE_ROWS_MAX;

    let mut by_authority = BTreeMap::<String, Vec<Entry>>::new();
    let mut is_complete = true;
    for row in rows {
        // Each authority's open chunk is rewritten, so their number bounds the transaction's size.
        if by_authority.len() >= STEP_CHUNKS && !by_authority.contains_key(&row.record.authority) {
            is_complete = false;
            continue;
        }

        request.delete::<NewEntry>(&row.name);
        let entries = by_authority.entry(row.record.authority).or_default();
        entries.push(Entry {
            revision: row.revision,
            ..row.record.entry
        });
    }

    for (authority, entries) in by_authority {
        // Reading and writing the open chunk makes two steps that pack the same rows conflict.
        let mut open: Chunk = request.get((&authority, OPEN_CHUNK))?.unwrap_or_default();
        if open.entries.len() >= CHUNK_ENTRIES {
            let name = hex::encode(random::array::<16>(request.random));
            request.put((&authority, &name), &std::mem::take(&mut open))?;
        }
        open.entries.extend(entries);
        open.authority.clone_from(&authority);
        request.put((&authority, OPEN_CHUNK), &open)?;
    }

    Ok(is_full || !is_complete)
}

/// Removes the entries of certificates that expired before `cutoff`, in Unix seconds, from the
/// chunks after `cursor`. Returns the next cursor, or `None` if no chunk was left.
pub(super) fn remove_expired(
    request: &mut Request<'_>,
    cursor: &[u8],
    cutoff: u64,
) -> Result<Option<Vec<u8>>, RequestError> {
    let mut next = None;
    for row in request.peek_page::<Chunk>(None, cursor, STEP_CHUNKS)? {
        next = Some(row.cursor);
        if row.record.entries.iter().all(|one| one.not_after >= cutoff) {
            continue;
        }
        let name = (&row.record.authority, &row.name);
        // Read the chunk again, to conflict with a step that adds to it.
        let mut chunk: Chunk = request.get(name)?.ok_or(MALFORMED)?;
        chunk.entries.retain(|entry| entry.not_after >= cutoff);
        if chunk.entries.is_empty() {
            request.delete::<Chunk>(name)
        } else {
            request.put(name, &chunk)?
        }
    }
    Ok(next)
}
