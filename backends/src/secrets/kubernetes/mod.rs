//! The Kubernetes secrets engine: issues service account tokens under a lease. Revoking the lease
//! deletes a generated account, or the Secret to which the token of an existing account is bound.

mod config;
mod creds;
mod names;
mod objects;
mod role;
mod rules;

#[cfg(test)]
mod tests;

use crate::{
    backend::{Adapter, Availability, Backend, Endpoint, Migration, MountKind, Verb},
    declare::Declared,
    hooks::CredentialHooks,
    resource::{Configuration, Resource},
    unsupported::Unsupported,
};

/// The connection name under which all of a mount's credentials are stored.
const CONNECTION: &str = "cluster";

/// The engine.
pub static BACKEND: Backend = Backend::new(
    "kubernetes",
    MountKind::Secrets,
    Availability::AllNamespaces,
    Migration::Adapted(Adapter::KubernetesEngine),
    "Issues Kubernetes service account tokens, for an existing account or for one that is \
     generated with its permissions. A token stops working when its lease expires or is revoked.",
    ENDPOINTS,
)
.with_configuration(CONFIGURATION)
.with_issuing_writes(&["creds/{name}"])
.with_credentials(CredentialHooks {
    // A token's lifetime is fixed, so its lease is not renewable.
    ttls: |_, _, issued| Ok(issued),
    renew: None,
    revoke: creds::revocation,
    repair_paths: &["config"],
    rotate: None,
});

const CONFIGURATION: Configuration = Configuration {
    resources: &[Resource {
        inputs: &["same_cluster"],
        secrets: Some(&[("service_account_jwt", "service_account_jwt_set")]),
        ..Resource::new("config")
    }],
    excluded: &["creds/*"],
};

const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::Read,
        "config",
        config::read,
        "Read the configuration, without its token.",
    ),
    Endpoint {
        fields: config::Config::FIELDS,
        unsupported: &[Unsupported::ignored(&["service_account_jwt_set"])],
        ..Endpoint::new(
            Verb::Write,
            "config",
            config::write,
            "Configure the API server. Omitted fields keep their values.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "config",
        config::delete,
        "Delete the configuration. Fails while leases exist.",
    ),
    Endpoint::new(
        Verb::Read,
        "check",
        config::check_environment,
        "Check that the node's environment has the address of its Kubernetes API server. Only in \
         the root namespace.",
    ),
    Endpoint::new(Verb::List, "roles", role::list, "List all roles."),
    Endpoint::new(Verb::Read, "roles/{name}", role::read, "Read a role."),
    Endpoint {
        fields: role::Role::FIELDS,
        exists: Some(role::exists),
        unsupported: &[Unsupported::ignored(&["name"])],
        ..Endpoint::new(
            Verb::Write,
            "roles/{name}",
            role::write,
            "Create or update a role. Omitted fields keep their values.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "roles/{name}",
        role::delete,
        "Delete a role. Its tokens remain valid until their leases expire or are revoked.",
    ),
    Endpoint {
        fields: creds::FIELDS,
        ..Endpoint::new(
            Verb::Write,
            "creds/{name}",
            creds::issue,
            "Generate a leased service account token for a role.",
        )
        .with_shown_once(&["service_account_token"])
    },
];
