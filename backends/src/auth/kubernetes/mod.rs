//! The Kubernetes auth method: pods log in with their service account token. The token is verified
//! with the TokenReview API, the cluster's public keys, or both.

mod claims;
mod config;
mod namespace;
mod review;
mod role;
mod signature;

#[cfg(test)]
mod tests;

use prost::Message;
use tenure_core::{
    request_error::RequestError,
    token::{TokenError, TokenPrecondition},
    types::Meta,
};
use zeroize::Zeroizing;

use self::{claims::ServiceAccount, config::Config, namespace::Admission, role::Role};
use crate::{
    CaseInsensitive,
    auth::token_fields,
    backend::{
        Adapter, AliasName, Availability, Backend, Endpoint, EndpointAuth, Login, LoginSupport,
        Migration, MountKind, Reply, Verb,
    },
    declare::Declared,
    errors::{LOGIN_DENIED, NOT_CONFIGURED, UNREACHABLE},
    fields::{Field, FieldKind},
    request::Request,
    resource::{Configuration, Resource},
    unsupported::Unsupported,
};

const ROLE: Field = Field::new("role", FieldKind::Text, "Role to log in with.").required();
const JWT: Field = Field::new("jwt", FieldKind::Text, "The pod's service account token.")
    .required()
    .secret();
const ANNOTATIONS: Unsupported = Unsupported::rejected(
    &["use_annotations_as_alias_metadata"],
    "service account annotations are not read",
)
.with_default("false");

const NAMES: &[CaseInsensitive] = &[CaseInsensitive::new("role/{name}")];

/// The auth method.
pub static BACKEND: Backend = Backend::new(
    "kubernetes",
    MountKind::Auth,
    Availability::AllNamespaces,
    Migration::Adapted(Adapter::KubernetesAuth),
    "Authenticates Kubernetes service accounts. A pod presents its service account \
     token, which is verified with the Kubernetes cluster. Roles define which service \
     accounts may log in.",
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
    reports_groups: false,
    reports_metadata: true,
    renew,
});

const CONFIGURATION: Configuration = Configuration {
    resources: &[
        Resource {
            is_replaced: true,
            secrets: Some(&[("token_reviewer_jwt", "token_reviewer_jwt_set")]),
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
        "Read the Kubernetes configuration.",
    ),
    Endpoint {
        fields: Config::FIELDS,
        unsupported: &[
            ANNOTATIONS,
            Unsupported::ignored(&["token_reviewer_jwt_set"]),
        ],
        ..Endpoint::new(
            Verb::Write,
            "config",
            config::write,
            "Replace the Kubernetes configuration. Omitted fields are reset to their \
             defaults.",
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
        fields: Role::FIELDS,
        exists: Some(role::exists),
        unsupported: &[token_fields::ALIAS_METADATA, token_fields::STRICTLY_BIND_IP],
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
        fields: &[ROLE, JWT],
        caller: EndpointAuth::Unauthenticated,
        ..Endpoint::new(Verb::Write, "login", log_in, "Log in and receive a token.")
            .with_shown_once(&["client_token"])
    },
];

/// The data stored with a token for renewal. The service account token may expire long before a
/// renewal.
#[derive(prost::Message)]
struct Renewal {
    #[prost(string, tag = "1")]
    role: String,
    #[prost(message, required, tag = "2")]
    account: ServiceAccount,
    /// The audiences of the service account token.
    #[prost(string, repeated, tag = "3")]
    audiences: Vec<String>,
    /// The Kubernetes host that verified the token. The same account name in another cluster is a
    /// different account.
    #[prost(string, tag = "4")]
    cluster: String,
}

/// Logs in. A well-formed token is always reviewed before the role is checked, so that neither the
/// response nor its timing reveals which roles exist or whom they allow.
fn log_in(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = request.get::<Config>("")?.ok_or(NOT_CONFIGURED)?;
    let jwt = Zeroizing::new(request.text(&JWT)?.unwrap_or_default());
    let jwt = jwt.trim();
    let role = role::normalize_name(&request.text(&ROLE)?.unwrap_or_default());

    let claims = if config.keys.is_empty() {
        claims::parse_unverified(jwt)
    } else {
        signature::verify(jwt, &config.keys)
    };
    let claims = claims.ok_or(LOGIN_DENIED.with_cause(
        "the JWT is not a service account token, or is not signed by any key in pem_keys",
    ))?;

    let found = request.get::<Role>(&role)?;
    let audience = found.as_ref().map_or("", |role| role.audience.as_str());
    if config.host.is_empty() {
        claims.check_times(request.context.now)?;
    } else {
        review::check(request, &config, jwt, &claims, audience)?;
    }
    config.check_issuer(&claims)?;

    let found = found.ok_or(LOGIN_DENIED.with_cause("the Kubernetes auth role does not exist"))?;
    found.check_name(&claims.account.name)?;
    found.check_audience(&claims.audiences)?;

    match namespace::admit(request, &config, &found, &claims.account.namespace)? {
        Admission::Admitted => {}
        Admission::Denied => {
            return Err(LOGIN_DENIED.with_cause("the role does not allow this namespace"));
        }
        Admission::Unknown(cause) => return Err(LOGIN_DENIED.with_cause(cause)),
    }

    Ok(Reply {
        login: Some(login(
            Renewal {
                role,
                account: claims.account,
                audiences: claims.audiences,
                cluster: config.host,
            },
            &found,
        )?),
        ..Reply::default()
    })
}

/// Renews a token against the role's current bindings and token settings.
fn renew(request: &mut Request<'_>, renewal: &[u8]) -> Result<Login, RequestError> {
    let not_renewable = || TokenError::from(TokenPrecondition::NoLogin);
    let stored = Renewal::decode(renewal).map_err(|_| not_renewable())?;
    let config = request.get::<Config>("")?;
    let config = config
        .filter(|config| config.host == stored.cluster)
        .ok_or_else(not_renewable)?;

    let found = request
        .get::<Role>(&stored.role)?
        .ok_or_else(not_renewable)?;
    found
        .check_name(&stored.account.name)
        .map_err(|_| not_renewable())?;
    found
        .check_audience(&stored.audiences)
        .map_err(|_| not_renewable())?;

    match namespace::admit(request, &config, &found, &stored.account.namespace)? {
        Admission::Admitted => login(stored, &found),
        Admission::Denied => Err(not_renewable().into()),
        // Clients retry this error, but give up a token that is not renewable.
        Admission::Unknown(cause) => Err(UNREACHABLE.with_cause(cause)),
    }
}

fn login(stored: Renewal, role: &Role) -> Result<Login, RequestError> {
    let name = &stored.role;
    let account = &stored.account;
    let entries = [
        ("service_account_uid", &account.uid),
        ("service_account_name", &account.name),
        ("service_account_namespace", &account.namespace),
        ("service_account_secret_name", &account.secret),
    ];
    let entries = entries.map(|(key, value)| (key.to_owned(), value.clone()));
    let meta =
        |pairs: Vec<_>| Meta::new(pairs).map_err(|error| RequestError::argument(ROLE.name, error));

    let mut params = role.token.to_params()?;
    params.display_name = format!("{}-{}", account.namespace, account.name);
    params.alias_meta = meta(entries.to_vec())?;
    params.meta = meta([&entries[..], &[("role".to_owned(), name.clone())]].concat())?;

    Ok(Login {
        alias: if role.alias_by_name {
            format!("{}/{}", account.namespace, account.name)
        } else {
            account.uid.clone()
        },
        token_params: params,
        renewal: stored.encode_to_vec(),
    })
}
