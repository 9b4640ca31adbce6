//! Table `shares_backup`: the shares from the last rekey that requested a backup. Each is encrypted
//! to its holder's PGP key, so the server cannot read it.
//!
//! - Key: the kind of shares (one byte).
//! - Value (encrypted): [`SharesBackup`].
//! - Lifetime: from when the shares take effect until the backup is deleted or replaced.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::token::ShareKind;

/// The table of key share backups.
pub enum SharesBackups {}

/// A backup of key shares.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharesBackup {
    /// The nonce of the rekey that generated the shares.
    pub nonce: String,
    /// The encrypted shares, in their original order.
    pub shares: Vec<EncryptedShare>,
}

impl SharesBackup {
    /// The nonce of the recovery shares that self-initialization stored.
    pub const SELF_INIT_NONCE: &'static str = "self-init";
}

/// A share that was encrypted to a PGP key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncryptedShare {
    /// Fingerprint of the key, in hex.
    pub fingerprint: String,
    /// The OpenPGP message.
    pub message: Vec<u8>,
}

impl Table for SharesBackups {
    const ID: u8 = 59;
    const NAME: &'static str = "shares_backup";
    const ENCRYPTED: bool = true;
    type Key = ShareKind;
    type Value = SharesBackup;

    fn write_key(kind: &ShareKind, out: &mut Vec<u8>) {
        out.push(match kind {
            ShareKind::Root => 1,
            ShareKind::Recovery => 2,
        });
    }

    fn read_key(bytes: &[u8]) -> Option<ShareKind> {
        match bytes {
            [1] => Some(ShareKind::Root),
            [2] => Some(ShareKind::Recovery),
            _ => None,
        }
    }

    fn encode(value: &SharesBackup) -> Zeroizing<Vec<u8>> {
        let shares = value.shares.iter().map(|share| proto::EncryptedShare {
            fingerprint: share.fingerprint.clone(),
            message: share.message.clone(),
        });
        let plain = proto::SharesBackup {
            format: FORMAT,
            nonce: value.nonce.clone(),
            shares: shares.collect(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<SharesBackup> {
        let plain = proto::SharesBackup::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        let shares = plain.shares.into_iter().map(|share| EncryptedShare {
            fingerprint: share.fingerprint,
            message: share.message,
        });
        Some(SharesBackup {
            nonce: plain.nonce,
            shares: shares.collect(),
        })
    }
}
