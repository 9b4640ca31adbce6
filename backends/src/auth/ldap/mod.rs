//! The LDAP auth method: users log in with their password in a directory, such as Active Directory
//! or OpenLDAP. Their names and groups map to policies.

mod account;
mod call;
mod config;
mod login;
mod mapping;
mod names;

#[cfg(test)]
mod tests;

use self::{
    config::{CLIENT_CERTIFICATE_SET, Config},
    mapping::{Group, User},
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

const NAMES: &[CaseInsensitive] = &[
    CaseInsensitive::new("groups/{name...}").only_if(mapping::ignores_case),
    CaseInsensitive::new("users/{name...}").only_if(mapping::ignores_case),
    CaseInsensitive::new("login/{username...}"),
];

/// The auth method.
pub static BACKEND: Backend = Backend::new(
    "ldap",
    MountKind::Auth,
    Availability::AllNamespaces,
    Migration::Adapted(Adapter::Ldap),
    "Authenticates users with their password in an LDAP directory. Tokens get the policies from \
     the configuration and from the user's group and user mappings. Each renewal checks the \
     account and its groups again.",
    ENDPOINTS,
)
.with_names(NAMES)
.with_configuration(CONFIGURATION)
.with_logins(LOGINS)
.with_case_insensitive_lockout()
.with_case_insensitive_aliases();

const LOGINS: LoginSupport = LoginSupport {
    // An alias keeps the directory's spelling, which templated policies can depend on.
    case_insensitive: false,
    renew: login::renew,
    refusal: wrong_credentials("invalid credentials"),
    role_directories: &["groups/", "users/"],
    user_directory: Some("users/"),
    group_directory: Some("groups/"),
    admits_without_role: true,
    alias_name: AliasName::External,
    reports_groups: true,
    reports_metadata: true,
};

const CONFIGURATION: Configuration = Configuration {
    resources: &[
        Resource {
            secrets: Some(&[
                ("bindpass", "binddn"),
                ("client_tls_cert", CLIENT_CERTIFICATE_SET),
                ("client_tls_key", CLIENT_CERTIFICATE_SET),
            ]),
            ..Resource::new("config")
        },
        Resource {
            is_replaced: true,
            policies_field: "policies",
            ..Resource::case_insensitive("groups/{name...}")
        },
        Resource {
            is_replaced: true,
            policies_field: "policies",
            renamed: &[(mapping::GROUP_LIST, "groups")],
            ..Resource::case_insensitive("users/{name...}")
        },
    ],
    excluded: &[],
};

const NO_ROTATION: &str = "Tenure does not rotate bindpass";
const UNSUPPORTED_SETTINGS: &[Unsupported] = &[
    token_fields::ALIAS_METADATA,
    token_fields::STRICTLY_BIND_IP,
    Unsupported::rejected(&["rotation_policy", "rotation_schedule"], NO_ROTATION),
    Unsupported::rejected(&["rotation_period", "rotation_window"], NO_ROTATION).with_default("0"),
    Unsupported::ignored(&["password_policy", "rotation_url"]),
    Unsupported::ignored(&["disable_automated_rotation"]).with_default("false"),
    Unsupported::ignored(&["schema"]).with_default("openldap"),
];

const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::Read,
        "config",
        config::read,
        "Read the directory and token settings.",
    ),
    Endpoint {
        fields: Config::FIELDS,
        unsupported: UNSUPPORTED_SETTINGS,
        ..Endpoint::new(
            Verb::Write,
            "config",
            config::write,
            "Configure the directory and token settings. Omitted fields keep their values.",
        )
    },
    Endpoint::new(
        Verb::List,
        "groups",
        mapping::list::<Group>,
        "List the groups that have a mapping.",
    ),
    Endpoint::new(
        Verb::Read,
        "groups/{name...}",
        mapping::read::<Group>,
        "Read a group's policies.",
    ),
    Endpoint {
        fields: Group::FIELDS,
        ..Endpoint::new(
            Verb::Write,
            "groups/{name...}",
            mapping::write::<Group>,
            "Map a group to policies.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "groups/{name...}",
        mapping::delete::<Group>,
        "Delete a group's mapping.",
    ),
    Endpoint::new(
        Verb::List,
        "users",
        mapping::list::<User>,
        "List the users that have a mapping.",
    ),
    Endpoint::new(
        Verb::Read,
        "users/{name...}",
        mapping::read::<User>,
        "Read a user's policies and additional groups.",
    ),
    Endpoint {
        fields: User::FIELDS,
        ..Endpoint::new(
            Verb::Write,
            "users/{name...}",
            mapping::write::<User>,
            "Map a user to policies and additional groups. Omitted fields are cleared.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "users/{name...}",
        mapping::delete::<User>,
        "Delete a user's mapping. The user can still log in.",
    ),
    Endpoint {
        fields: &[login::PASSWORD],
        caller: EndpointAuth::Unauthenticated,
        ..Endpoint::new(
            Verb::Write,
            "login/{username...}",
            login::log_in,
            "Log in and receive a token.",
        )
        .with_shown_once(&["client_token"])
    },
];
