//! The in-memory book of peer addresses. An address is only a hint: the server there must hold the
//! member's key, so a wrong address costs one failed attempt. A member whose address changed can
//! thus be reached without first committing a membership change.

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{Arc, Mutex},
};

use bytes::Bytes;

use super::lock::lock;
use crate::limits::{NODE_ADDRESS_BYTES_MAX, PEER_ADDRESSES_MAX};

/// A shared handle to the candidate addresses for each key (DER SubjectPublicKeyInfo).
#[derive(Clone, Default)]
pub(super) struct AddressBook(Arc<Mutex<HashMap<Bytes, Hints>>>);

#[derive(Default)]
struct Hints {
    /// Addresses at which the member authenticated, or that it reported over an authenticated
    /// connection. Newest first.
    verified: Vec<String>,
    /// Addresses reported by other members.
    reported: Vec<String>,
    /// This node's IP address on its latest connection to the member.
    source_ip: Option<IpAddr>,
}

/// Returns whether `text` is a valid node name or address: 1 to [`NODE_ADDRESS_BYTES_MAX`]
/// printable ASCII characters without spaces.
pub(crate) fn is_valid_name_or_address(text: &str) -> bool {
    let fits = (1..=NODE_ADDRESS_BYTES_MAX).contains(&text.len());
    fits && text.chars().all(|c| c.is_ascii_graphic())
}

/// Moves or inserts `address` at the front, and drops the oldest beyond the limit.
fn put_first(addresses: &mut Vec<String>, address: &str) {
    addresses.retain(|known| known != address);
    addresses.insert(0, address.to_owned());
    addresses.truncate(PEER_ADDRESSES_MAX);
}

impl AddressBook {
    /// Records a successful connection from `source_ip`, so that `address` is tried first next time.
    pub(super) fn record_connection(&self, key: &Bytes, address: &str, source_ip: Option<IpAddr>) {
        let mut book = lock(&self.0);
        let hints = book.entry(key.clone()).or_default();
        put_first(&mut hints.verified, address);
        hints.source_ip = source_ip;
    }

    /// Returns this node's IP address on its latest connection to the holder of `key`.
    pub(super) fn source_ip(&self, key: &Bytes) -> Option<IpAddr> {
        lock(&self.0).get(key)?.source_ip
    }

    /// Records an address that the holder of `key` reported or was found at, and returns whether it
    /// is new. A new address is tried first. A known one keeps its position, because another may
    /// work better from this node.
    pub(super) fn add(&self, key: &Bytes, address: &str) -> bool {
        let mut book = lock(&self.0);
        let hints = book.entry(key.clone()).or_default();
        let is_new = is_valid_name_or_address(address)
            && !hints.verified.iter().any(|known| known == address);
        if is_new {
            put_first(&mut hints.verified, address);
        }
        is_new
    }

    /// Records an address that another member reported for the holder of `key`.
    pub(super) fn add_reported(&self, key: &Bytes, address: &str) {
        if !is_valid_name_or_address(address) {
            return;
        }
        let mut book = lock(&self.0);
        let hints = book.entry(key.clone()).or_default();
        put_first(&mut hints.reported, address);
    }

    /// Returns the most recently verified address for `key`.
    pub(super) fn last_verified(&self, key: &Bytes) -> Option<String> {
        lock(&self.0).get(key)?.verified.first().cloned()
    }

    /// Returns all candidate addresses for `key`, most likely first, including the address in the
    /// Raft membership.
    pub(super) fn candidates(&self, key: &Bytes, membership_address: &str) -> Vec<String> {
        let book = lock(&self.0);
        let hints = book.get(key);
        let verified = hints.iter().flat_map(|hints| &hints.verified);
        let reported = hints.iter().flat_map(|hints| &hints.reported);
        let mut candidates: Vec<String> = Vec::new();
        for candidate in verified
            .map(String::as_str)
            .chain([membership_address])
            .chain(reported.map(String::as_str))
        {
            if !candidates.iter().any(|known| known == candidate) {
                candidates.push(candidate.to_owned());
            }
        }
        candidates
    }

    /// Removes the keys for which `keep` returns `false`.
    pub(super) fn retain(&self, keep: impl Fn(&Bytes) -> bool) {
        lock(&self.0).retain(|key, _| keep(key));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: Bytes = Bytes::from_static(b"key");

    #[test]
    fn verified_addresses_come_before_reported_ones() {
        let book = AddressBook::default();
        assert_eq!(book.candidates(&KEY, "listed:1"), ["listed:1"]);
        book.add_reported(&KEY, "heard:1");
        assert!(book.add(&KEY, "old:1"));
        assert!(book.add(&KEY, "new:1"));
        assert!(!book.add(&KEY, "old:1"), "already known");
        let candidates = book.candidates(&KEY, "listed:1");
        assert_eq!(candidates, ["new:1", "old:1", "listed:1", "heard:1"]);
        assert_eq!(
            book.candidates(&KEY, "old:1"),
            ["new:1", "old:1", "heard:1"]
        );
        assert_eq!(book.last_verified(&KEY).as_deref(), Some("new:1"));
        book.record_connection(&KEY, "old:1", None);
        assert_eq!(book.last_verified(&KEY).as_deref(), Some("old:1"));
        book.retain(|_| false);
        assert_eq!(book.candidates(&KEY, "listed:1"), ["listed:1"]);
    }

    #[test]
    fn book_is_bounded_and_rejects_invalid_addresses() {
        let book = AddressBook::default();
        for port in 0..1_000 {
            book.add(&KEY, &format!("found:{port}"));
            book.add_reported(&KEY, &format!("heard:{port}"));
        }
        assert_eq!(
            book.candidates(&KEY, "listed:1").len(),
            2 * PEER_ADDRESSES_MAX + 1
        );
        let long = "x".repeat(NODE_ADDRESS_BYTES_MAX + 1);
        for garbage in ["", "a b:1", "a\n:1", "\u{e4}:1", &long] {
            assert!(!book.add(&KEY, garbage), "{garbage:?}");
        }
    }
}
