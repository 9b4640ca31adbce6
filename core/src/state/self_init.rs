//! Table `self_init`: marks a cluster that initialized itself and is not configured yet.
//!
//! - Key: fixed.
//! - Value (encrypted): [`PendingSelfInit`].
//! - Lifetime: from the initialization until the configuration is applied and the root token is
//!   revoked.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::types::Secret;

/// The table whose single row, if present, means that self-initialization is incomplete.
pub enum SelfInits {}

/// The progress of a self-initialization.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PendingSelfInit {
    /// The random value from which an unsealed node derives the root token.
    pub token_seed: [u8; 32],
    /// The requests of `initialize` stanzas that have been started, in order.
    pub requests: Vec<SelfInitRequest>,
}

/// A request of an `initialize` stanza that has been started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SelfInitRequest {
    /// The names of the stanza and the request, joined by a dot.
    pub name: String,
    /// The JSON that later requests can refer to. `None` while the outcome is unknown.
    pub result: Option<Secret<Vec<u8>>>,
}

impl Table for SelfInits {
    const ID: u8 = 12;
    const NAME: &'static str = "self_init";
    const ENCRYPTED: bool = true;
    type Key = ();
    type Value = PendingSelfInit;

    fn write_key((): &(), _out: &mut Vec<u8>) {}

    fn read_key(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }

    fn encode(value: &PendingSelfInit) -> Zeroizing<Vec<u8>> {
        let requests = value.requests.iter().map(|request| proto::SelfInitRequest {
            name: request.name.clone(),
            result: request.result.as_ref().map(|json| json.expose().clone()),
        });
        let plain = proto::SelfInit {
            format: FORMAT,
            token_seed: value.token_seed.to_vec(),
            requests: requests.collect(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<PendingSelfInit> {
        let plain = proto::SelfInit::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        let requests = plain.requests.iter().map(|request| SelfInitRequest {
            name: request.name.clone(),
            result: request.result.clone().map(Secret::new),
        });
        Some(PendingSelfInit {
            token_seed: plain.token_seed.as_slice().try_into().ok()?,
            requests: requests.collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::key_of;

    #[test]
    fn the_stored_bytes_are_frozen() {
        let request = |name: &str, result: Option<&[u8]>| SelfInitRequest {
            name: name.to_owned(),
            result: result.map(|json| Secret::new(json.to_vec())),
        };
        let pending = PendingSelfInit {
            token_seed: [7; 32],
            requests: vec![request("a.b", Some(b"")), request("a.c", None)],
        };
        let bytes = SelfInits::encode(&pending);
        let seed = "07".repeat(32);
        assert_eq!(hex::encode(key_of::<SelfInits>(&())), "020c");
        assert_eq!(
            hex::encode(&*bytes),
            format!("08011220{seed}1a070a03612e6212001a050a03612e63")
        );
        assert_eq!(SelfInits::decode(&bytes), Some(pending));
    }
}
