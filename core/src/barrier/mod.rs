//! The encryption barrier. All stored data passes through it, so the layers below never see a
//! plaintext name or value. The barrier itself stores nothing.

pub mod aead;
mod audit;
mod batch;
pub mod join;
mod keyring;
mod names;
mod sealed;
pub mod shamir;

pub use audit::AuditKey;
pub use batch::{BATCH_OVERHEAD_BYTES, BatchKey};
pub use keyring::{Keyring, KeyringError, RootKey};
pub use names::{AccessorHash, NameChain, NameHash, RequestHash, TokenHash};
pub use sealed::{Barrier, BarrierError};
