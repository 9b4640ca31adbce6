//! The jwt and oidc auth methods, which differ only in name. Machines log in with a signed JSON Web
//! Token, and people through an OpenID Connect provider.

mod claims;
mod config;
mod directory;
mod form;
mod login;
mod oidc;
mod provider;
mod role;

#[cfg(test)]
mod tests;

use crate::{
    CaseInsensitive,
    backend::{
        Adapter, AliasName, Availability, Backend, Endpoint, EndpointAuth, LoginSupport, Migration,
        MountKind, Verb,
    },
    declare::Declared,
    errors::LOGIN_DENIED,
    resource::{Configuration, Resource},
};

const NAMES: &[CaseInsensitive] = &[CaseInsensitive::new("role/{name}")];

/// The auth method under the name `jwt`.
pub static JWT: Backend = backend(
    "jwt",
    "Authenticates clients that present a signed JSON Web Token, such as CI jobs. Tokens are \
     verified with static keys or with the keys that their issuer publishes. The oidc auth method \
     has the same endpoints.",
);

/// The auth method under the name `oidc`.
pub static OIDC: Backend = backend(
    "oidc",
    "Authenticates people in their browser, through an OpenID Connect provider. The jwt auth \
     method has the same endpoints.",
);

const fn backend(name: &'static str, help: &'static str) -> Backend {
    Backend::new(
        name,
        MountKind::Auth,
        Availability::AllNamespaces,
        Migration::Adapted(Adapter::Jwt),
        help,
        ENDPOINTS,
    )
    .with_names(NAMES)
    .with_configuration(CONFIGURATION)
    .with_logins(LoginSupport {
        case_insensitive: false,
        refusal: LOGIN_DENIED,
        role_directories: &["role/"],
        user_directory: None,
        group_directory: None,
        admits_without_role: false,
        alias_name: AliasName::External,
        reports_groups: true,
        reports_metadata: true,
        renew: login::renew,
    })
    .with_periodic(oidc::delete_expired)
}

const CONFIGURATION: Configuration = Configuration {
    resources: &[
        Resource {
            is_replaced: true,
            inputs: &["skip_jwks_validation"],
            secrets: Some(&[
                ("oidc_client_secret", "oidc_client_id"),
                ("gsuite_service_account", "gsuite_service_account_set"),
            ]),
            rejected: &[(
                "provider_config.gsuite_service_account",
                "must not contain the key; set gsuite_service_account next to it, as a reference",
            )],
            offline: r#"{"skip_jwks_validation":true}"#,
            on_update: Some("OIDC logins in progress must start again"),
            ..Resource::new("config")
        },
        Resource::case_insensitive("role/{name}"),
    ],
    excluded: &[],
};

const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::Read,
        "config",
        config::read,
        "Read the configuration, without the client secret and the service account key.",
    ),
    Endpoint {
        fields: config::Config::FIELDS,
        unsupported: config::UNSUPPORTED,
        ..Endpoint::new(
            Verb::Write,
            "config",
            config::write,
            "Replace the configuration. Omitted fields are reset to their defaults. Cached keys \
             are dropped, and OIDC logins in progress must start again.",
        )
    },
    Endpoint::new(Verb::List, "role", role::list, "List all roles."),
    Endpoint::new(
        Verb::Read,
        "role/{name}",
        role::read,
        "Read a role's bindings and token settings.",
    ),
    Endpoint {
        fields: role::Role::FIELDS,
        unsupported: role::UNSUPPORTED,
        exists: Some(role::exists),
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
        ..Endpoint::new(
            Verb::Write,
            "login",
            login::log_in,
            "Log in with a JWT and receive a token.",
        )
        .with_shown_once(&["client_token"])
    },
    Endpoint {
        fields: oidc::AUTH_URL_FIELDS,
        caller: EndpointAuth::Unauthenticated,
        ..Endpoint::new(
            Verb::Write,
            "oidc/auth_url",
            oidc::auth_url,
            "Start an OIDC login, and return the provider's URL to open in a browser. For a device \
             role, also return the user_code, state and poll_interval.",
        )
    },
    Endpoint {
        fields: oidc::POLL_FIELDS,
        caller: EndpointAuth::Unauthenticated,
        ..Endpoint::new(
            Verb::Write,
            "oidc/poll",
            oidc::poll,
            "Complete a device login, and receive a token. Fails with authorization_pending or \
             slow_down until the user has approved it.",
        )
        .with_shown_once(&["client_token"])
    },
    Endpoint {
        fields: oidc::CALLBACK_FIELDS,
        caller: EndpointAuth::Unauthenticated,
        ..Endpoint::new(
            Verb::Read,
            "oidc/callback",
            oidc::callback,
            "Complete an OIDC login with the provider's response, and receive a token.",
        )
        .with_shown_once(&["client_token"])
    },
    Endpoint {
        fields: oidc::CALLBACK_FIELDS,
        caller: EndpointAuth::Unauthenticated,
        ..Endpoint::new(
            Verb::Write,
            "oidc/callback",
            oidc::form_post,
            "Accept the provider's response in the form_post mode. A read with the same state then \
             returns the token.",
        )
    },
];
