//! The AppRole auth method: machines log in with a role ID and a secret ID. Role names are
//! case-insensitive.

mod login;
mod restore;
mod role;
pub(crate) mod secret_id;
mod setting;

#[cfg(test)]
mod tests;

use self::{
    secret_id::{ACCESSOR, CUSTOM_FIELDS, GENERATE_FIELDS, LOOKUP_FIELDS},
    setting::{read as reads, reset as resets, write as writes},
};
use crate::{
    CaseInsensitive,
    auth::token_fields,
    backend::{
        Adapter, AliasName, Availability, Backend, Endpoint, EndpointAuth, LoginSupport, Migration,
        MountKind, Verb,
    },
    declare::Declared,
    errors::wrong_credentials,
    resource::{Configuration, Resource},
    unsupported::Unsupported,
};

const NAMES: &[CaseInsensitive] = &[CaseInsensitive::new("role/{role_name}")];

/// The auth method.
pub static BACKEND: Backend = Backend::new(
    "approle",
    MountKind::Auth,
    Availability::AllNamespaces,
    Migration::Adapted(Adapter::AppRole),
    "Authenticates machines with a role ID and one of the role's secret IDs. A secret \
     ID can be limited by uses, TTL and CIDR blocks, and is deleted with its role. Only \
     a keyed hash of each secret ID is stored. After five consecutive failed logins, the \
     role ID is locked for 15 minutes for all of its secret IDs; `user_lockout_config` \
     changes this.",
    ENDPOINTS,
)
.with_names(NAMES)
.with_configuration(CONFIGURATION)
.with_restore(restore::correct)
.with_issuing_writes(&[
    "role/{role_name}/secret-id",
    "role/{role_name}/custom-secret-id",
])
.with_logins(LoginSupport {
    case_insensitive: false,
    renew: login::renew,
    refusal: wrong_credentials("invalid role or secret ID"),
    role_directories: &["role/"],
    user_directory: None,
    group_directory: None,
    admits_without_role: false,
    alias_name: AliasName::RoleId,
    reports_groups: false,
    reports_metadata: true,
})
.reporting_disabled_entity()
.with_periodic(secret_id::delete_expired);

const CONFIGURATION: Configuration = Configuration {
    resources: &[Resource {
        fixed: &["local_secret_ids"],
        secrets: Some(&[]),
        ..Resource::case_insensitive("role/{role_name}")
    }],
    excluded: &["role/{role_name}/*", "tidy/secret-id"],
};

const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(Verb::List, "role", role::list, "List all roles."),
    Endpoint::new(
        Verb::Read,
        "role/{role_name}",
        role::read,
        "Read a role, without its role ID.",
    ),
    Endpoint {
        fields: role::Role::FIELDS,
        exists: Some(role::exists),
        unsupported: &[
            token_fields::ALIAS_METADATA,
            token_fields::STRICTLY_BIND_IP,
            // The name under which hvac sends `local_secret_ids`, which has no effect.
            Unsupported::ignored(&["enable_local_secret_ids"]).with_default("false"),
        ],
        ..Endpoint::new(
            Verb::Write,
            "role/{role_name}",
            role::write,
            "Create or update a role. Omitted fields keep their values.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "role/{role_name}",
        role::delete,
        "Delete a role and all of its secret IDs. Its tokens can no longer be renewed.",
    ),
    // The read, write and reset endpoints of each role setting, by its index in
    // `setting::SETTINGS`.
    reads::<0>(),
    writes::<0>(),
    resets::<0>(),
    reads::<1>(),
    writes::<1>(),
    resets::<1>(),
    reads::<2>(),
    writes::<2>(),
    resets::<2>(),
    reads::<3>(),
    writes::<3>(),
    resets::<3>(),
    reads::<4>(),
    writes::<4>(),
    resets::<4>(),
    reads::<5>(),
    writes::<5>(),
    resets::<5>(),
    reads::<6>(),
    writes::<6>(),
    resets::<6>(),
    reads::<7>(),
    writes::<7>(),
    resets::<7>(),
    reads::<8>(),
    writes::<8>(),
    resets::<8>(),
    reads::<9>(),
    writes::<9>(),
    resets::<9>(),
    reads::<10>(),
    writes::<10>(),
    resets::<10>(),
    // `role-id` cannot be reset, and `local-secret-ids` is fixed when the role is created.
    reads::<11>(),
    writes::<11>(),
    reads::<12>(),
    Endpoint::new(
        Verb::List,
        "role/{role_name}/secret-id",
        secret_id::list,
        "List the accessors of a role's secret IDs.",
    ),
    Endpoint {
        fields: &GENERATE_FIELDS,
        unsupported: &[Unsupported::ignored(&["after", "limit"])],
        ..Endpoint::new(
            Verb::Write,
            "role/{role_name}/secret-id",
            secret_id::issue,
            "Generate a secret ID. It cannot be retrieved again.",
        )
        .with_shown_once(&["secret_id"])
    },
    Endpoint {
        fields: &CUSTOM_FIELDS,
        ..Endpoint::new(
            Verb::Write,
            "role/{role_name}/custom-secret-id",
            secret_id::register_custom,
            "Register a custom secret ID.",
        )
        .with_shown_once(&["secret_id"])
    },
    Endpoint {
        fields: &LOOKUP_FIELDS,
        ..Endpoint::new(
            Verb::Write,
            "role/{role_name}/secret-id/lookup",
            secret_id::look_up,
            "Read the properties of a secret ID.",
        )
    },
    Endpoint {
        fields: &LOOKUP_FIELDS,
        ..Endpoint::new(
            Verb::Write,
            "role/{role_name}/secret-id/destroy",
            secret_id::destroy,
            "Destroy a secret ID.",
        )
    },
    Endpoint {
        fields: &ACCESSOR,
        ..Endpoint::new(
            Verb::Write,
            "role/{role_name}/secret-id-accessor/lookup",
            secret_id::look_up_accessor,
            "Read the properties of a secret ID by its accessor.",
        )
    },
    Endpoint {
        fields: &ACCESSOR,
        ..Endpoint::new(
            Verb::Write,
            "role/{role_name}/secret-id-accessor/destroy",
            secret_id::destroy_accessor,
            "Destroy a secret ID by its accessor.",
        )
    },
    Endpoint::new(
        Verb::Write,
        "tidy/secret-id",
        secret_id::tidy,
        "Delete expired secret IDs. This also happens automatically every minute.",
    ),
    Endpoint {
        fields: &login::FIELDS,
        caller: EndpointAuth::Unauthenticated,
        // Programs log in with the whole response that issued the secret ID.
        unsupported: &[Unsupported::ignored(&[
            "secret_id_accessor",
            "secret_id_num_uses",
            "secret_id_ttl",
        ])],
        ..Endpoint::new(
            Verb::Write,
            "login",
            login::log_in,
            "Log in and receive a token.",
        )
        .with_shown_once(&["client_token"])
    },
];
