//! aws: keys of AWS, each on a lease: users of IAM that are made for it, and temporary keys of STS.

mod config;
mod creds;
mod role;
mod rotation;

#[cfg(test)]
mod tests;

use crate::{
    aws_unsupported::{
        AUTOMATED_ROTATION, DISABLE_AUTOMATED_ROTATION, IDENTITY_TOKEN_TTL, WORKLOAD_IDENTITY,
    },
    backend::{Backend, Endpoint, Kind, Verb},
    refusals::NO_SUCH_PATH,
    unsupported::Unsupported,
};

pub(crate) use self::creds::end;

/// What is said of AWS in the same way where people log in.
pub(crate) mod settings {
    pub(crate) use super::config::{
        IAM_ENDPOINT, RETRIES, STS_ENDPOINT, STS_REGION, change_address, change_keys,
        change_region, retries, shown_retries,
    };
}

const UNSUPPORTED_IN_CONFIG: &[Unsupported] = &[
    WORKLOAD_IDENTITY,
    IDENTITY_TOKEN_TTL,
    AUTOMATED_ROTATION,
    DISABLE_AUTOMATED_ROTATION,
    Unsupported::ignored(&["sts_fallback_endpoints", "sts_fallback_regions"]),
];
const UNSUPPORTED_IN_ROLE: &[Unsupported] = &[
    Unsupported::rejected(&["arn"], "use role_arns or policy_arns"),
    Unsupported::rejected(&["policy"], "use policy_document"),
];

/// The engine.
pub static BACKEND: Backend = Backend {
    name: "aws",
    kind: Kind::Secrets,
    version: None,
    built_in: false,
    help: "Makes access keys of AWS. A role of the type iam_user has a user made for each lease, who is deleted with all \
           that it has when the lease ends; the other types give temporary keys, which end by themselves.",
    endpoints: &[
        Endpoint::new(
            Verb::Read,
            "config/root",
            config::read_root,
            "Reads how AWS is called, without the secret key.",
        ),
        Endpoint {
            fields: config::ROOT_FIELDS,
            unsupported: UNSUPPORTED_IN_CONFIG,
            ..Endpoint::new(
                Verb::Write,
                "config/root",
                config::write_root,
                "Says how AWS is called, and by whose keys. What isn't given stays.",
            )
        },
        Endpoint::new(
            Verb::Write,
            "config/rotate-root",
            rotation::rotate,
            "Has AWS make a new key for the user of config/root. The old one is deleted once the new one is stored and works.",
        ),
        Endpoint::new(
            Verb::Read,
            "config/lease",
            config::read_lease,
            "Reads how long the leases on users live.",
        ),
        Endpoint {
            fields: config::LEASE_FIELDS,
            ..Endpoint::new(
                Verb::Write,
                "config/lease",
                config::write_lease,
                "Says how long the leases on users live.",
            )
        },
        Endpoint::new(
            Verb::List,
            "roles",
            role::list,
            "Lists the names of all roles.",
        ),
        Endpoint::new(Verb::Read, "roles/{name}", role::read, "Reads a role."),
        Endpoint {
            fields: role::FIELDS,
            exists: Some(role::exists),
            unsupported: UNSUPPORTED_IN_ROLE,
            ..Endpoint::new(
                Verb::Write,
                "roles/{name}",
                role::write,
                "Makes a role, or changes what is given.",
            )
        },
        Endpoint::new(
            Verb::Delete,
            "roles/{name}",
            role::delete,
            "Deletes a role. Users that were made by it live on until their leases end.",
        ),
        Endpoint {
            fields: creds::FIELDS,
            ..Endpoint::new(
                Verb::Read,
                "creds/{name}",
                creds::make,
                "Makes keys with the rights of a role, on a lease.",
            )
        },
        Endpoint {
            fields: creds::FIELDS,
            ..Endpoint::new(
                Verb::Write,
                "creds/{name}",
                creds::make,
                "The same, for what is better not said in an address.",
            )
        },
        Endpoint {
            fields: creds::FIELDS,
            ..Endpoint::new(
                Verb::Read,
                "sts/{name}",
                creds::make_sts,
                "Makes keys as creds/ does.",
            )
        },
        Endpoint {
            fields: creds::FIELDS,
            ..Endpoint::new(
                Verb::Write,
                "sts/{name}",
                creds::make_sts,
                "Makes keys as creds/ does.",
            )
        },
    ],
    no_such_path: NO_SUCH_PATH,
    logins: None,
    periodic: Some(rotation::tidy),
};
