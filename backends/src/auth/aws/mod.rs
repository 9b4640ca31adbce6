//! The AWS auth method: IAM users and roles authenticate with a signed request, without sending a
//! secret key.

mod config;
mod login;
mod lookup;
pub(crate) mod principal;
mod role;
pub(crate) mod signature;
mod signed_request;
mod sts_role;

#[cfg(test)]
mod tests;

use crate::{
    auth::token_fields,
    aws_unsupported::{
        AUTOMATED_ROTATION, DISABLE_AUTOMATED_ROTATION, IDENTITY_TOKEN_TTL, WORKLOAD_IDENTITY,
    },
    backend::{
        Adapter, AliasName, Availability, Backend, Endpoint, EndpointAuth, LoginSupport, Migration,
        MountKind, Verb,
    },
    declare::Declared,
    errors::LOGIN_DENIED,
    resource::{Configuration, Resource},
    unsupported::Unsupported,
};

const NO_EC2: &str =
    "EC2 instances cannot log in or be inferred; use auth_type iam with bound_iam_principal_arn";

const UNSUPPORTED_IN_CONFIG: &[Unsupported] = &[
    WORKLOAD_IDENTITY,
    IDENTITY_TOKEN_TTL,
    AUTOMATED_ROTATION,
    DISABLE_AUTOMATED_ROTATION,
];
const UNSUPPORTED_IN_ROLE: &[Unsupported] = &[
    Unsupported::ignored(&["bound_iam_principal_id", "role_id"]),
    Unsupported::rejected(
        &[
            "bound_account_id",
            "bound_ami_id",
            "bound_ec2_instance_id",
            "bound_iam_instance_profile_arn",
            "bound_iam_role_arn",
            "bound_region",
            "bound_subnet_id",
            "bound_vpc_id",
            "inferred_aws_region",
            "inferred_entity_type",
            "role_tag",
        ],
        NO_EC2,
    ),
    Unsupported::rejected(
        &["allow_instance_migration", "disallow_reauthentication"],
        NO_EC2,
    )
    .with_default("false"),
    token_fields::ALIAS_METADATA,
    token_fields::STRICTLY_BIND_IP,
];
const UNSUPPORTED_IN_LOGIN: &[Unsupported] = &[
    Unsupported::rejected(&["identity", "pkcs7", "signature"], NO_EC2),
    Unsupported::ignored(&["nonce"]),
];

/// The auth method.
pub static BACKEND: Backend = Backend::new(
    "aws",
    MountKind::Auth,
    Availability::AllNamespaces,
    Migration::Adapted(Adapter::AwsAuth),
    "Authenticates AWS IAM users and roles. The client signs an sts:GetCallerIdentity \
     request and sends it to Tenure, which forwards it only to STS and learns the \
     signer's identity from the response.",
    ENDPOINTS,
)
.with_configuration(CONFIGURATION)
.with_logins(LoginSupport {
    case_insensitive: false,
    refusal: LOGIN_DENIED,
    role_directories: &["role/"],
    user_directory: None,
    group_directory: None,
    admits_without_role: false,
    alias_name: AliasName::External,
    reports_groups: false,
    reports_metadata: false,
    renew: login::renew,
});

const CONFIGURATION: Configuration = Configuration {
    resources: &[
        Resource {
            secrets: Some(&[("secret_key", "access_key")]),
            ..Resource::new("config/client")
        },
        Resource {
            offline: r#"{"resolve_aws_unique_ids":false}"#,
            ..Resource::new("role/{name}")
        },
    ],
    excluded: &[],
};

const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::Read,
        "config/client",
        config::read,
        "Read the AWS client configuration, without the secret key.",
    ),
    Endpoint {
        fields: config::FIELDS,
        exists: Some(config::exists),
        unsupported: UNSUPPORTED_IN_CONFIG,
        ..Endpoint::new(
            Verb::Write,
            "config/client",
            config::write,
            "Configure the AWS client. Omitted fields keep their values.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "config/client",
        config::delete,
        "Delete the AWS client configuration and return to the defaults.",
    ),
    Endpoint::new(
        Verb::List,
        "config/sts",
        sts_role::list,
        "List the AWS accounts in which Tenure assumes a role.",
    ),
    Endpoint::new(
        Verb::Read,
        "config/sts/{account_id}",
        sts_role::read,
        "Read the role that Tenure assumes in an AWS account.",
    ),
    Endpoint {
        fields: sts_role::StsRole::FIELDS,
        exists: Some(sts_role::exists),
        ..Endpoint::new(
            Verb::Write,
            "config/sts/{account_id}",
            sts_role::write,
            "Set the role that Tenure assumes to look up the users and roles of another \
             AWS account. Omitted fields keep their values.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "config/sts/{account_id}",
        sts_role::delete,
        "Stop assuming a role in an AWS account.",
    ),
    Endpoint::new(Verb::List, "role", role::list, "List all roles."),
    Endpoint::new(Verb::List, "roles", role::list, "List all roles."),
    Endpoint::new(Verb::Read, "role/{name}", role::read, "Read a role."),
    Endpoint {
        fields: role::Role::FIELDS,
        exists: Some(role::exists),
        unsupported: UNSUPPORTED_IN_ROLE,
        ..Endpoint::new(
            Verb::Write,
            "role/{name}",
            role::write,
            "Create or update a role. Omitted fields keep their values.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "role/{name}",
        role::delete,
        "Delete a role. Its tokens can no longer be renewed.",
    ),
    Endpoint {
        fields: login::FIELDS,
        caller: EndpointAuth::Unauthenticated,
        unsupported: UNSUPPORTED_IN_LOGIN,
        ..Endpoint::new(
            Verb::Write,
            "login",
            login::log_in,
            "Log in with a signed STS request and receive a token.",
        )
        .with_shown_once(&["client_token"])
    },
];
