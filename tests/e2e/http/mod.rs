//! The Vault-compatible HTTP API.

mod basics;
mod cluster;
mod error_messages;
mod mounts;
mod secrets;
mod vault_clients;
