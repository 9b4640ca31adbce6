//! Secrets engines. Each stores or generates secrets under its mount path.

pub mod aws;
pub mod cubbyhole;
pub mod database;
pub mod kubernetes;
pub mod kv;
pub mod pki;
mod settings;
pub mod spiffe;
pub mod ssh;
pub mod totp;
pub mod transit;
