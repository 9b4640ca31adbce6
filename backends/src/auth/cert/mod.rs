//! The cert auth method: clients log in with the TLS client certificate of their connection. The
//! listener has verified that the client holds its key, and everything else is verified here.

pub(crate) mod certificate;
pub(crate) mod chain;
mod client;
mod config;
mod constraints;
mod crl;
pub(crate) mod crl_parser;
mod login;
mod ocsp;
pub(crate) mod ocsp_response;
mod policies;
mod role;

#[cfg(test)]
mod tests;

use crate::{
    CaseInsensitive,
    auth::token_fields,
    backend::{
        Adapter, AliasName, Availability, Backend, Endpoint, EndpointAuth, LoginSupport, Migration,
        MountKind, Verb,
    },
    declare::Declared,
    errors::LOGIN_DENIED,
    limits::CERT_CRL_UPLOAD_BYTES_MAX,
    resource::{Configuration, Resource},
    unsupported::Unsupported,
};

const NAMES: &[CaseInsensitive] = &[
    CaseInsensitive::new("certs/{name}"),
    CaseInsensitive::new("crls/{name}"),
];

/// The auth method.
pub static BACKEND: Backend = Backend::new(
    "cert",
    MountKind::Auth,
    Availability::AllNamespaces,
    Migration::Adapted(Adapter::Cert),
    "Authenticates clients by their TLS client certificates. Roles define the trusted CAs \
     and the names that may log in.",
    ENDPOINTS,
)
.with_names(NAMES)
.with_configuration(CONFIGURATION)
.with_logins(LoginSupport {
    case_insensitive: false,
    refusal: LOGIN_DENIED,
    role_directories: &["certs/"],
    user_directory: None,
    group_directory: None,
    admits_without_role: false,
    alias_name: AliasName::External,
    reports_groups: false,
    reports_metadata: true,
    renew: login::renew,
})
.with_restore(crl::correct_restore)
.with_periodic(crl::refresh);

const CONFIGURATION: Configuration = Configuration {
    resources: &[
        Resource::case_insensitive("certs/{name}"),
        Resource {
            rejected: &[(
                "crl",
                "a CRL's content is not configuration; set url, or use `tenure write`",
            )],
            is_replaced: true,
            nested: Some("cdp"),
            normalize: |data| Some(serde_json::json!({ "url": data.get("url")? })),
            ..Resource::case_insensitive("crls/{name}")
        },
    ],
    excluded: &[],
};

const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::Read,
        "config",
        config::read,
        "Read the auth method's settings.",
    ),
    Endpoint {
        fields: config::Config::FIELDS,
        ..Endpoint::new(
            Verb::Write,
            "config",
            config::write,
            "Change the auth method's settings. Omitted fields keep their values.",
        )
    },
    Endpoint::new(Verb::List, "certs", role::list, "List all roles."),
    Endpoint::new(
        Verb::Read,
        "certs/{name}",
        role::read,
        "Read a role's certificates, constraints and token settings.",
    ),
    Endpoint {
        fields: role::Role::FIELDS,
        unsupported: &[token_fields::ALIAS_METADATA, token_fields::STRICTLY_BIND_IP],
        ..Endpoint::new(
            Verb::Write,
            "certs/{name}",
            role::write,
            "Create or update a role. Omitted fields keep their values.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "certs/{name}",
        role::delete,
        "Delete a role. Its tokens can no longer be renewed.",
    ),
    Endpoint::new(Verb::List, "crls", crl::list, "List all CRLs."),
    Endpoint::new(
        Verb::Read,
        "crls/{name}",
        crl::read,
        "Read a CRL's serial numbers, in decimal.",
    ),
    Endpoint {
        fields: crl::FIELDS,
        data_bytes_max: CERT_CRL_UPLOAD_BYTES_MAX,
        unsupported: &[Unsupported::ignored(&["cdp", "serials"])],
        ..Endpoint::new(
            Verb::Write,
            "crls/{name}",
            crl::write,
            "Create or replace a CRL. Its certificates can neither log in nor renew tokens.",
        )
    },
    Endpoint::new(Verb::Delete, "crls/{name}", crl::delete, "Delete a CRL."),
    Endpoint {
        fields: &[login::NAME],
        caller: EndpointAuth::Unauthenticated,
        ..Endpoint::new(
            Verb::Write,
            "login",
            login::log_in,
            "Log in with the connection's client certificate and receive a token.",
        )
        .with_shown_once(&["client_token"])
    },
];
