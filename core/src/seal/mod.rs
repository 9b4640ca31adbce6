//! Key changes: rotating the barrier key, rekeying the root key, migrating the seal, and how an
//! unsealed node picks up the new keys. These functions only plan transactions; the server commits
//! them and tracks rekey attempts.
//!
//! **Invariant:** a node that holds the barrier key of any recent term can recover the current root
//! key, and with it the keyring. Nothing can be decrypted without such a key or the root key.

mod backup;
mod error;
mod follow;
mod migrate;
mod quorum;
pub mod recovery;
mod rekey;
mod rotate;
mod rotation;
mod stored;

pub use backup::{delete_shares_backup, shares_backup};
pub use error::SealError;
pub use follow::{CurrentKeys, follow};
pub use migrate::{NewSeal, migrate};
pub use quorum::{ShareQuorum, shared_key};
pub use rekey::{CandidateKey, has_shares, rekey};
pub use rotate::{KeyStatus, key_status, rotate};
pub use rotation::{WriteRotationConfig, rotate_when_due, rotation_config, write_rotation_config};
pub use stored::{StaticSealError, open_stored, seal_stored};

#[cfg(test)]
mod tests;
