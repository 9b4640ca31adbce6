//! Table `audited_headers`: the HTTP request headers to include in audit records.
//!
//! - Key: fixed.
//! - Value (encrypted): lower-case header names, each with whether its value is hashed.
//! - Lifetime: from the first audited header.

use std::collections::BTreeMap;

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};

/// The table of audited request headers.
pub enum AuditedHeaders {}

impl Table for AuditedHeaders {
    const ID: u8 = 74;
    const NAME: &'static str = "audited_headers";
    const ENCRYPTED: bool = true;
    type Key = ();
    type Value = BTreeMap<String, bool>;

    fn write_key((): &(), _out: &mut Vec<u8>) {}

    fn read_key(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }

    fn encode(value: &BTreeMap<String, bool>) -> Zeroizing<Vec<u8>> {
        let headers = value.iter().map(|(name, hashed)| proto::AuditedHeader {
            name: name.clone(),
            hashed: *hashed,
        });
        let plain = proto::AuditedHeaders {
            format: FORMAT,
            headers: headers.collect(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<BTreeMap<String, bool>> {
        let plain = proto::AuditedHeaders::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        let headers = plain.headers.into_iter();
        Some(headers.map(|header| (header.name, header.hashed)).collect())
    }
}
