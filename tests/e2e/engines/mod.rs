//! Secrets engines and their mounts.

pub mod aws;
pub mod database;
pub mod events;
mod kubernetes;
mod kv_move;
pub mod kv_watch;
mod mounts;
mod pki;
mod pki_revocation;
mod spiffe;
mod totp;
mod transit;
