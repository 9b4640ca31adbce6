//! Tokens, leases and response wrapping.

mod basics;
mod batch_and_roles;
mod expiration;
mod lease_payloads;
mod leases;
mod races;
mod revocation_warnings;
mod vault_behaviour;
mod wrapping;
