//! Attempts that a threshold of key holders authorizes: rekey, generate-root, and enabling recovery
//! unseal. An attempt exists only in the active node's memory. It is discarded when the node stops
//! being active, or when it makes no progress.
//!
//! **Invariant:** nothing happens until one attempt has a threshold of the current key shares, and
//! invalid shares are never counted. No lock is held while reading or committing.

mod activation;
mod collector;
mod current_shares;
mod generate_root;
mod recovery_unseal;
mod registry;
mod rekey;
mod slots;
mod verification;

pub(super) use self::current_shares::{check_length, unknown_share};
pub use self::{
    generate_root::{GenerateRootStatus, GenerateRootUpdate},
    recovery_unseal::RecoveryUnsealStatus,
    registry::Attempts,
    rekey::RekeyPlan,
    slots::{RekeyStatus, RekeyUpdate},
    verification::VerificationStatus,
};
