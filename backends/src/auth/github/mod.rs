//! The GitHub auth method: members of an organization log in with a personal access token. Their
//! user names and teams map to policies.

mod config;
mod map;
mod member;

#[cfg(test)]
mod tests;

use prost::Message;
use tenure_core::{
    request_error::RequestError,
    token::{TokenError, TokenPrecondition},
    types::Meta,
};
use zeroize::Zeroizing;

use self::{
    config::Config,
    map::{Team, User},
    member::Member,
};
use crate::{
    CaseInsensitive,
    auth::token_fields,
    backend::{
        Adapter, AliasName, Availability, Backend, Endpoint, EndpointAuth, Login, LoginSupport,
        Migration, MountKind, Reply, Verb,
    },
    declare::Declared,
    errors::{LOGIN_DENIED, NOT_CONFIGURED},
    fields::{Field, FieldKind},
    request::Request,
    resource::{Configuration, Resource},
    unsupported::Unsupported,
};

const TOKEN: Field = Field::new(
    "token",
    FieldKind::Text,
    "GitHub personal access token: a classic one with the read:org scope, or a fine-grained one \
     with read access to the organization's members.",
)
.required()
.secret();

const NAMES: &[CaseInsensitive] = &[
    CaseInsensitive::new("map/teams/{name}").ascii(),
    CaseInsensitive::new("map/users/{name}").ascii(),
];

/// The auth method.
pub static BACKEND: Backend = Backend::new(
    "github",
    MountKind::Auth,
    Availability::AllNamespaces,
    Migration::Adapted(Adapter::Github),
    "Authenticates members of a GitHub organization with a personal access token. \
     Tokens get the policies from the configuration and from the user's team and user \
     mappings. Each renewal checks with GitHub again.",
    ENDPOINTS,
)
.with_names(NAMES)
.with_configuration(CONFIGURATION)
.with_logins(LOGINS);

const CONFIGURATION: Configuration = Configuration {
    resources: &[
        Resource {
            computed: &["organization_id"],
            offline: r#"{"organization_id":1}"#,
            ..Resource::new("config")
        },
        Resource {
            policies_field: "value",
            ..Resource::case_insensitive("map/teams/{name}")
        },
        Resource {
            policies_field: "value",
            ..Resource::case_insensitive("map/users/{name}")
        },
    ],
    excluded: &[],
};

const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::Read,
        "config",
        config::read,
        "Read the organization and token settings.",
    ),
    Endpoint {
        fields: Config::FIELDS,
        unsupported: &[token_fields::ALIAS_METADATA, token_fields::STRICTLY_BIND_IP],
        ..Endpoint::new(
            Verb::Write,
            "config",
            config::write,
            "Configure the organization and token settings. Omitted fields keep their values.",
        )
    },
    Endpoint::new(
        Verb::List,
        "map/teams",
        map::list::<Team>,
        "List the teams that have a policy mapping.",
    ),
    Endpoint::new(
        Verb::Read,
        "map/teams/{name}",
        map::read::<Team>,
        "Read a team's policies.",
    ),
    Endpoint {
        fields: &[map::VALUE],
        exists: Some(map::exists::<Team>),
        unsupported: &[Unsupported::ignored(&["key"])],
        ..Endpoint::new(
            Verb::Write,
            "map/teams/{name}",
            map::write::<Team>,
            "Map a team, by name or slug, to policies. The name \"default\" applies to \
             all members.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "map/teams/{name}",
        map::delete::<Team>,
        "Delete a team's policy mapping.",
    ),
    Endpoint::new(
        Verb::List,
        "map/users",
        map::list::<User>,
        "List the users that have a policy mapping.",
    ),
    Endpoint::new(
        Verb::Read,
        "map/users/{name}",
        map::read::<User>,
        "Read a user's policies.",
    ),
    Endpoint {
        fields: &[map::VALUE],
        exists: Some(map::exists::<User>),
        unsupported: &[Unsupported::ignored(&["key"])],
        ..Endpoint::new(
            Verb::Write,
            "map/users/{name}",
            map::write::<User>,
            "Map a user to policies. The name \"default\" applies to all members.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "map/users/{name}",
        map::delete::<User>,
        "Delete a user's policy mapping.",
    ),
    Endpoint {
        fields: &[TOKEN],
        caller: EndpointAuth::Unauthenticated,
        ..Endpoint::new(Verb::Write, "login", log_in, "Log in and receive a token.")
            .with_shown_once(&["client_token"])
    },
];

const LOGINS: LoginSupport = LoginSupport {
    case_insensitive: true,
    refusal: LOGIN_DENIED,
    role_directories: &["map/teams/", "map/users/"],
    user_directory: Some("map/users/"),
    group_directory: Some("map/teams/"),
    admits_without_role: true,
    alias_name: AliasName::External,
    reports_groups: true,
    reports_metadata: false,
    renew,
};

/// The data stored with a token for renewal: the GitHub token and its user.
#[derive(prost::Message)]
#[prost(skip_debug)]
struct Renewal {
    #[prost(string, tag = "1")]
    token: String,
    #[prost(string, tag = "2")]
    user: String,
    /// The GitHub server that issued the token. The token is never sent to another server.
    #[prost(string, tag = "3")]
    server: String,
}

fn log_in(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = request.get::<Config>("")?.ok_or(NOT_CONFIGURED)?;
    let token = Zeroizing::new(request.text(&TOKEN)?.unwrap_or_default());
    let member = Member::find(request, &config, token.trim())?;
    Ok(Reply {
        login: Some(login(request, &config, member, token.trim())?),
        ..Reply::default()
    })
}

/// Checks with GitHub again: the user may have left, the GitHub token may be invalid, or policies
/// may have changed. A renamed user counts as a different user.
fn renew(request: &mut Request<'_>, renewal: &[u8]) -> Result<Login, RequestError> {
    let not_renewable = || RequestError::from(TokenError::from(TokenPrecondition::NoLogin));
    let renewal = Renewal::decode(renewal).map_err(|_| not_renewable())?;
    let token = Zeroizing::new(renewal.token);
    let config = request.get::<Config>("")?;
    let config = config
        .filter(|config| config.server() == renewal.server)
        .ok_or_else(not_renewable)?;

    let member = Member::find(request, &config, &token);
    let member = member.map_err(|error| {
        if error.reason == LOGIN_DENIED.reason {
            not_renewable()
        } else {
            error
        }
    })?;

    if LOGINS.normalize_name(&member.name) == renewal.user {
        login(request, &config, member, &token)
    } else {
        Err(not_renewable())
    }
}

fn login(
    request: &Request<'_>,
    config: &Config,
    member: Member,
    token: &str,
) -> Result<Login, RequestError> {
    let mut params = config.token.to_params()?;
    let team_policies = map::policies::<Team>(request, &member.teams)?;
    let user_policies = map::policies::<User>(request, std::slice::from_ref(&member.name))?;
    params.policies = params.policies.union(&team_policies).union(&user_policies);

    let user = LOGINS.normalize_name(&member.name);
    let entries = [("username", &member.name), ("org", &member.organization)];
    let meta = Meta::new(entries.map(|(key, value)| (key.to_owned(), value.clone())));
    params.meta = meta.map_err(|error| RequestError::argument(TOKEN.name, error))?;
    params.display_name = member.name;
    params.group_aliases = Some(member.teams);

    Ok(Login {
        renewal: Renewal {
            token: token.to_owned(),
            user: user.clone(),
            server: config.server().to_owned(),
        }
        .encode_to_vec(),
        alias: user,
        token_params: params,
    })
}
