//! Sealing, unsealing, auto-unseal and key management.

pub mod auto_unseal;
pub mod cloud;
mod join_after_rekey;
pub mod keys;
pub mod migration;
mod pgp;
pub mod recovery_unseal;
mod self_init;
mod shamir;
pub mod transit;
