//! The PKI secrets engine: an X.509 certificate authority.

pub mod acme;
mod ca_request;
mod constraints;
mod csr;
mod extensions;
mod fetch;
mod generate;
mod import;
mod inventory;
mod issue;
mod issuer_set;
mod issuers;
mod keys;
mod leaf;
mod name_rules;
mod names;
mod output;
mod policies;
pub(crate) mod revocation;
mod role;
mod sign_ca;
mod signature_options;
mod signer;
mod store;
pub(crate) mod syntax;
mod urls;
mod validity;

#[cfg(test)]
mod tests;

pub use crate::x509::private_key::key_pool_capacity;
use crate::{
    backend::{Adapter, Availability, Backend, Endpoint, Migration, MountKind},
    join::joined,
    resource::{Configuration, Resource},
    x509::{asn1, certificate, pem, private_key, public_key, serial},
};

/// The endpoints of each module.
const GROUPS: &[&[Endpoint]] = &[
    // Issuing.
    issue::ENDPOINTS,
    role::ENDPOINTS,
    inventory::ENDPOINTS,
    generate::ENDPOINTS,
    sign_ca::ENDPOINTS,
    import::ENDPOINTS,
    issuers::ENDPOINTS,
    keys::ENDPOINTS,
    urls::ENDPOINTS,
    // Revocation.
    fetch::ENDPOINTS,
    revocation::revoke::ENDPOINTS,
    revocation::config::ENDPOINTS,
    revocation::crl::ENDPOINTS,
    revocation::external_crl::ENDPOINTS,
    revocation::ocsp::ENDPOINTS,
    revocation::tidy::ENDPOINTS,
    acme::ENDPOINTS,
];

/// The engine.
pub static BACKEND: Backend = Backend::new(
    "pki",
    MountKind::Secrets,
    Availability::AllNamespaces,
    Migration::Adapted(Adapter::Pki),
    "Issues X.509 certificates from root and intermediate CAs, within the limits of roles. \
         Publishes revocations as CRLs and through OCSP.",
    joined!(Endpoint, GROUPS),
)
.with_configuration(CONFIGURATION)
.with_issuing_writes(&[
    "issue/{role}",
    "sign/{role}",
    "sign-verbatim/{role...}",
    "issuer/{issuer_ref}/issue/{role}",
    "issuer/{issuer_ref}/sign/{role}",
    "issuer/{issuer_ref}/sign-verbatim/{role...}",
    "issuer/{issuer_ref}/sign-intermediate",
    "issuer/{issuer_ref}/sign-revocation-list",
    "issuer/{issuer_ref}/sign-self-issued",
    "root/sign-intermediate",
    "root/sign-self-issued",
    "root/generate/exported",
    "root/rotate/exported",
    "intermediate/generate/exported",
    "issuers/generate/root/exported",
    "issuers/generate/intermediate/exported",
    "keys/generate/exported",
    "acme/new-eab",
    "roles/{role}/acme/new-eab",
])
.with_periodic(revocation::periodic)
.with_restore(|mount| {
    acme::restore::correct(mount)?;
    revocation::restore::correct(mount)
})
.with_credentials(revocation::LEASE_HOOKS);

const CONFIGURATION: Configuration = Configuration {
    resources: &[
        Resource {
            references: &[("issuer_ref", "issuer")],
            depends_on: &[("key_bits", "key_type")],
            ..Resource::replaced("roles/{role}")
        },
        Resource {
            is_replaced: true,
            holds_key: true,
            computed: &["usage"],
            rejected: &[("issuer_name", "the last segment of the path is the name")],
            references: &[("manual_chain", "issuer")],
            ..Resource::new("issuer/{issuer_ref}")
        },
        Resource {
            computed: &["default"],
            references: &[("default", "issuer")],
            ..Resource::new("config/issuers")
        },
    ],
    // Keys are created with their issuers.
    excluded: &[
        "issue/*",
        "sign*",
        "issuer/{issuer_ref}/*",
        "issuers/*",
        "root/*",
        "intermediate/*",
        "key*",
        "config/keys",
        "config/ca",
        "revoke*",
        "tidy*",
        "acme/*",
        "roles/{role}/acme/*",
    ],
};
