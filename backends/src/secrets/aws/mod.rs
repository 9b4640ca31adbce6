//! The AWS secrets engine: issues leased AWS credentials, either as new IAM users or as temporary
//! STS credentials.

mod access_keys;
mod config;
mod creds;
mod replaced_key;
mod role;
mod rotation;
pub(crate) mod settings;
mod stored_config;

#[cfg(test)]
mod tests;

use crate::{
    aws_unsupported::{
        AUTOMATED_ROTATION, DISABLE_AUTOMATED_ROTATION, IDENTITY_TOKEN_TTL, WORKLOAD_IDENTITY,
    },
    backend::{Adapter, Availability, Backend, Endpoint, Migration, MountKind, Verb},
    declare::Declared,
    hooks::CredentialHooks,
    resource::{Configuration, Resource},
    unsupported::Unsupported,
};

const UNSUPPORTED_IN_CONFIG: &[Unsupported] = &[
    WORKLOAD_IDENTITY,
    IDENTITY_TOKEN_TTL,
    AUTOMATED_ROTATION,
    DISABLE_AUTOMATED_ROTATION,
];
const UNSUPPORTED_IN_ROLE: &[Unsupported] = &[
    Unsupported::rejected(&["arn"], "use role_arns or policy_arns"),
    Unsupported::rejected(&["policy"], "use policy_document"),
];

/// The engine.
pub static BACKEND: Backend = Backend::new(
    "aws",
    MountKind::Secrets,
    Availability::AllNamespaces,
    Migration::Adapted(Adapter::AwsEngine),
    "Issues AWS credentials. A role of type iam_user creates an IAM user for each \
         lease, and deletes the user and everything attached to it when the lease expires or \
         is revoked. The other types issue temporary STS credentials, which expire on their \
         own.",
    ENDPOINTS,
)
.with_configuration(CONFIGURATION)
.with_issuing_writes(&["creds/{name}", "sts/{name}"])
.with_periodic(rotation::tidy)
.with_credentials(CredentialHooks {
    ttls: creds::renewal_ttls,
    // IAM users have no expiry time.
    renew: None,
    revoke: creds::revocation,
    repair_paths: &["config/root"],
    // This hook is not used, because AWS generates the new root key. `config/rotate-root` and
    // the periodic task rotate the key instead.
    rotate: None,
});

const CONFIGURATION: Configuration = Configuration {
    resources: &[
        Resource {
            rotated: &["access_key"],
            secrets: Some(&[("secret_key", "access_key")]),
            ..Resource::new("config/root")
        },
        Resource::replaced("config/lease"),
    ],
    excluded: &["config/rotate-root", "creds/*", "sts/*"],
};

const SHOWN_ONCE: &[&str] = &["secret_key", "session_token", "security_token"];

const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::Read,
        "config/root",
        config::read_root,
        "Read the root configuration, without the secret key.",
    ),
    Endpoint {
        fields: stored_config::RootConfig::FIELDS,
        unsupported: UNSUPPORTED_IN_CONFIG,
        ..Endpoint::new(
            Verb::Write,
            "config/root",
            config::write_root,
            "Configure the root credentials and AWS endpoints. Omitted fields keep \
             their values.",
        )
    },
    Endpoint::new(
        Verb::Write,
        "config/rotate-root",
        rotation::rotate,
        "Rotate the access key in config/root. The old key is deleted once the new key \
         is stored and verified.",
    ),
    Endpoint::new(
        Verb::Read,
        "config/lease",
        config::read_lease,
        "Read the lease settings for IAM users.",
    ),
    Endpoint {
        fields: stored_config::LeaseConfig::FIELDS,
        ..Endpoint::new(
            Verb::Write,
            "config/lease",
            config::write_lease,
            "Configure the lease settings for IAM users.",
        )
    },
    Endpoint::new(Verb::List, "roles", role::list, "List all roles."),
    Endpoint::new(Verb::Read, "roles/{name}", role::read, "Read a role."),
    Endpoint {
        fields: role::Role::FIELDS,
        exists: Some(role::exists),
        unsupported: UNSUPPORTED_IN_ROLE,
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
        "Delete a role. Its existing IAM users remain until their leases expire or are \
         revoked.",
    ),
    Endpoint {
        fields: creds::FIELDS,
        ..Endpoint::new(
            Verb::Read,
            "creds/{name}",
            creds::issue,
            "Generate leased credentials for a role.",
        )
        .with_shown_once(SHOWN_ONCE)
    },
    Endpoint {
        fields: creds::FIELDS,
        ..Endpoint::new(
            Verb::Write,
            "creds/{name}",
            creds::issue,
            "Generate leased credentials for a role, with the parameters in the body \
             instead of the URL.",
        )
        .with_shown_once(SHOWN_ONCE)
    },
    Endpoint {
        fields: creds::FIELDS,
        ..Endpoint::new(
            Verb::Read,
            "sts/{name}",
            creds::issue_sts,
            "Generate leased credentials for a role. Equivalent to creds/.",
        )
        .with_shown_once(SHOWN_ONCE)
    },
    Endpoint {
        fields: creds::FIELDS,
        ..Endpoint::new(
            Verb::Write,
            "sts/{name}",
            creds::issue_sts,
            "Generate leased credentials for a role. Equivalent to creds/.",
        )
        .with_shown_once(SHOWN_ONCE)
    },
];
