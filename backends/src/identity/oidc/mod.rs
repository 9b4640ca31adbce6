//! Identity tokens: signed JWTs with which an entity proves its identity to another service.

mod config;
mod key;
mod role;
pub(crate) mod template;
mod token;

#[cfg(test)]
mod tests;

pub use self::key::DEFAULT_KEY;
pub(super) use self::key::rotate_due;
use crate::{backend::Endpoint, join::joined, jose::signing_key, resource::Resource};

pub(super) const ENDPOINTS: &[Endpoint] = joined!(
    Endpoint,
    &[
        config::ENDPOINTS,
        key::ENDPOINTS,
        role::ENDPOINTS,
        token::ENDPOINTS
    ]
);

pub(super) const RESOURCES: &[Resource] = &[
    Resource::new("oidc/config"),
    Resource {
        holds_key: true,
        ..Resource::new("oidc/key/{name}")
    },
    Resource {
        computed: &["client_id"],
        references: &[("key", "oidc/key")],
        // The only key that exists in a rehearsal.
        offline: r#"{"key":"default"}"#,
        ..Resource::new("oidc/role/{name}")
    },
];
