//! Hashing and random bytes, the endpoints that need no key. Every transit mount has them, and so
//! does the built-in mount `sys/tools`.

use super::{
    batch::INPUT,
    crypto_endpoint,
    hash_endpoint::{ALGORITHM, FORMAT, hash},
    random::{BYTES, SOURCE, random},
    unsupported,
};
use crate::backend::{Availability, Backend, Endpoint, Migration, MountKind};
use crate::resource::Configuration;

/// The backend of `sys/tools`.
pub static BACKEND: Backend = Backend::new(
    "tools",
    MountKind::Secrets,
    Availability::AllNamespaces,
    Migration::BuiltIn,
    "Computes hashes and generates random bytes. This backend is always mounted at sys/tools.",
    ENDPOINTS,
)
.with_configuration(Configuration::excluding(&["*"]));

const ENDPOINTS: &[Endpoint] = &[
    HASH,
    HASH_WITH_ALGORITHM,
    RANDOM,
    RANDOM_WITH_SOURCE,
    RANDOM_WITH_SOURCE_AND_COUNT,
];

pub(super) const HASH: Endpoint = hash_endpoint("hash", "Compute the hash of an input.");
pub(super) const HASH_WITH_ALGORITHM: Endpoint = hash_endpoint(
    "hash/{algorithm}",
    "Compute the hash of an input, using the given algorithm.",
);
pub(super) const RANDOM: Endpoint = random_endpoint("random", "Generate random bytes.");
pub(super) const RANDOM_WITH_SOURCE: Endpoint = random_endpoint(
    "random/{source}",
    "Generate random bytes. The last path segment is either a source or a byte count.",
);
pub(super) const RANDOM_WITH_SOURCE_AND_COUNT: Endpoint = random_endpoint(
    "random/{source}/{bytes}",
    "Generate the given number of random bytes. All sources read from the operating system.",
);

const fn hash_endpoint(path: &'static str, help: &'static str) -> Endpoint {
    crypto_endpoint(
        path,
        hash,
        &[INPUT, ALGORITHM, FORMAT],
        unsupported::HASH,
        help,
    )
}

const fn random_endpoint(path: &'static str, help: &'static str) -> Endpoint {
    crypto_endpoint(
        path,
        random,
        &[BYTES, FORMAT, SOURCE],
        unsupported::RANDOM,
        help,
    )
}
