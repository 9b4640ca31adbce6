//! The SSH secrets engine. It signs OpenSSH user and host certificates, and stores none of them.

mod ca;
mod key_lengths;
pub(crate) mod keys;
mod options;
mod principals;
mod role;
mod sign;

#[cfg(test)]
mod tests;

pub use self::ca::NO_CA;
use crate::{
    backend::{Adapter, Availability, Backend, Endpoint, Migration, MountKind},
    join::joined,
    resource::{Configuration, Resource},
};

/// The engine.
pub static BACKEND: Backend = Backend::new(
    "ssh",
    MountKind::Secrets,
    Availability::AllNamespaces,
    Migration::Adapted(Adapter::Ssh),
    "Signs OpenSSH certificates for users and hosts, within the limits of roles.",
    joined!(Endpoint, &[ca::ENDPOINTS, role::ENDPOINTS, sign::ENDPOINTS]),
)
.with_configuration(CONFIGURATION)
.with_issuing_writes(&["issue/{role}", "sign/{role}"]);

const CONFIGURATION: Configuration = Configuration {
    resources: &[
        Resource {
            holds_key: true,
            fixed: &["public_key"],
            computed: &["public_key"],
            inputs: &["generate_signing_key", "key_type", "key_bits"],
            secrets: Some(&[("private_key", "")]),
            absent_error: Some(NO_CA),
            ..Resource::new("config/ca")
        },
        Resource {
            is_replaced: true,
            ..Resource::new("roles/{role}")
        },
    ],
    excluded: &["sign/*", "issue/*"],
};

/// Returns the entries of a comma-separated list, trimmed and without the blank ones.
fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(',')
        .map(str::trim)
        .filter(|entry| !entry.is_empty())
}
