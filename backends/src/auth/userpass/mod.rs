//! The userpass auth method: users log in with a password. User names are case-insensitive.

mod password;
mod restore;

#[cfg(test)]
mod tests;

use tenure_core::{
    request_error::RequestError,
    token::{self, TokenError, TokenPrecondition},
    types::{Meta, Secret, text},
};

use self::password::PasswordHash;
use crate::{
    CaseInsensitive,
    auth::token_fields::{self, TokenFields},
    backend::{
        Adapter, AliasName, Availability, Backend, Endpoint, EndpointAuth, Login, LoginSupport,
        Migration, MountKind, Reply, Verb,
    },
    declare::{Declared, record},
    errors::{NOT_FOUND, wrong_credentials},
    fields::Field,
    records::Record,
    request::{Request, Scope},
    resource::{Configuration, Resource},
    unsupported::Unsupported,
};

const PASSWORD: Field = User::FIELD.password;
const PASSWORD_HASH: Unsupported = Unsupported::rejected(
    &["password_hash"],
    "bcrypt hashes cannot be imported; send password instead",
);

const NAMES: &[CaseInsensitive] = &[
    CaseInsensitive::new("users/{name}"),
    CaseInsensitive::new("login/{name}"),
];

/// The auth method.
pub static BACKEND: Backend = Backend::new(
    "userpass",
    MountKind::Auth,
    Availability::AllNamespaces,
    Migration::Adapted(Adapter::Userpass),
    "Authenticates users with a username and password. Usernames are case-insensitive. \
     After five consecutive failed logins, a user is locked out for 15 minutes, or until \
     unlocked or given a new password; `user_lockout_config` changes this.",
    ENDPOINTS,
)
.with_names(NAMES)
.with_configuration(CONFIGURATION)
.with_restore(restore::correct)
.with_logins(LOGINS);

const CONFIGURATION: Configuration = Configuration {
    resources: &[Resource::case_insensitive("users/{name}")],
    excluded: &["users/{name}/*"],
};

const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(Verb::List, "users", list, "List all users."),
    Endpoint::new(
        Verb::Read,
        "users/{name}",
        read,
        "Read a user's token settings.",
    ),
    Endpoint {
        fields: User::FIELDS,
        unsupported: &[
            PASSWORD_HASH,
            token_fields::ALIAS_METADATA,
            token_fields::STRICTLY_BIND_IP,
        ],
        exists: Some(exists),
        ..Endpoint::new(
            Verb::Write,
            "users/{name}",
            write,
            "Create or update a user. A new user requires a password. Omitted fields \
             keep their values.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "users/{name}",
        delete,
        "Delete a user, and revoke the tokens from its logins with their children and leases.",
    ),
    Endpoint {
        fields: &[PASSWORD.required()],
        unsupported: &[PASSWORD_HASH],
        ..Endpoint::new(
            Verb::Write,
            "users/{name}/password",
            write_password,
            "Change a user's password.",
        )
    },
    Endpoint {
        fields: &[TokenFields::FIELD.token_policies],
        ..Endpoint::new(
            Verb::Write,
            "users/{name}/policies",
            write_policies,
            "Change a user's policies. Tokens with different policies can no longer be \
             renewed.",
        )
    },
    Endpoint {
        fields: &[PASSWORD.required()],
        caller: EndpointAuth::Unauthenticated,
        ..Endpoint::new(
            Verb::Write,
            "login/{name}",
            log_in,
            "Log in and receive a token.",
        )
        .with_shown_once(&["client_token"])
    },
];

const LOGINS: LoginSupport = LoginSupport {
    case_insensitive: true,
    renew,
    refusal: wrong_credentials("invalid username or password"),
    role_directories: &["users/"],
    user_directory: Some("users/"),
    group_directory: None,
    admits_without_role: false,
    alias_name: AliasName::StoredUser,
    reports_groups: false,
    reports_metadata: false,
};

record! {
    /// A stored user.
    struct User {}
    inputs {
        /// The user's password. A byte order mark and line breaks at its end are ignored.
        password = Text.secret().write_only();
    }
    groups {
        #[prost(message, required, tag = 2)]
        token: TokenFields;
    }
    internal {
        /// If `None`, every password is rejected.
        #[prost(message, optional, tag = 1)]
        password: Option<PasswordHash>;
    }
}

impl Record for User {
    const KIND: u8 = 0;
}

fn name(scope: &Scope<'_>) -> String {
    scope.name("name")
}

fn find(scope: &Scope<'_>) -> Result<Option<User>, RequestError> {
    scope.get(&name(scope))
}

fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(find(scope)?.is_some())
}

/// Returns the request's password. An empty password counts as absent.
fn password(request: &Request<'_>) -> Result<Option<Secret<String>>, RequestError> {
    let password = request.secret(&PASSWORD)?;
    Ok(password.filter(|password| !password.expose().is_empty()))
}

/// Removes what a file or `echo` adds to a password. Some clients send that, and others do not.
fn without_file_marks(password: &Secret<String>) -> Secret<String> {
    let password = password.expose().trim_start_matches(text::BOM);
    Secret::new(password.trim_end_matches(['\r', '\n']).to_owned())
}

fn hash_new_password(
    request: &Request<'_>,
    password: &Secret<String>,
) -> Result<PasswordHash, RequestError> {
    let password = without_file_marks(password);
    if password.expose().is_empty() {
        return Err(RequestError::argument(
            PASSWORD.name,
            "must not be an empty line",
        ));
    }

    PasswordHash::new(request, &password)
}

fn no_password() -> RequestError {
    RequestError::argument(PASSWORD.name, "this field is required")
}

fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<User>()
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let user = find(request)?.ok_or(NOT_FOUND)?;
    Ok(user.to_reply())
}

fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = name(request);
    request.delete::<User>(&name);

    // This also ends the tokens of a user whom an earlier release deleted.
    let route = format!("login/{name}");
    let Scope { context, mount, .. } = request.scope;
    token::revoke_logins(context, &mut request.txn, mount, &route, request.random)?;
    Ok(Reply::default())
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = name(request);
    let found = find(request)?;
    let password = password(request)?;
    if found.is_none() && password.is_none() {
        return Err(no_password());
    }
    let mut user = found.unwrap_or_else(User::with_defaults);
    user.update(request)?;
    // Hash last, so that errors in other fields are reported before the slow computation.
    if let Some(password) = password {
        user.password = Some(hash_new_password(request, &password)?);
        request.unlock(&name);
    }
    put(request, &name, &user)
}

fn write_password(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = name(request);
    let mut user = require_user(request)?;
    let password = password(request)?.ok_or_else(no_password)?;
    user.password = Some(hash_new_password(request, &password)?);
    request.unlock(&name);
    put(request, &name, &user)
}

fn write_policies(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = name(request);
    let mut user = require_user(request)?;
    user.token.update_policies(request)?;
    put(request, &name, &user)
}

/// Returns the user to update, which must exist.
fn require_user(request: &Request<'_>) -> Result<User, RequestError> {
    find(request)?.ok_or_else(|| RequestError::invalid("the user does not exist"))
}

fn put(request: &mut Request<'_>, name: &str, user: &User) -> Result<Reply, RequestError> {
    request.put(name, user)?;
    Ok(Reply::default())
}

fn log_in(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = name(request);
    let user = find(request)?;
    let password = password(request)?.ok_or_else(no_password)?;
    // Identify the login for lockout: this fails if the name is locked after failed logins.
    request.begin_login_attempt(&name, &name, user.is_some())?;
    let hash = user
        .as_ref()
        .and_then(|user| user.password.clone())
        .unwrap_or_else(PasswordHash::dummy);
    let bare = without_file_marks(&password);
    // A stored hash may be of a password that includes its line break.
    let is_correct = hash.verify(request, &bare)?
        || (bare.expose() != password.expose() && hash.verify(request, &password)?);
    // An unknown user gets the same error, after the same amount of work.
    let user = user
        .filter(|_| is_correct)
        .ok_or(TokenError::WrongCredentials)?;
    Ok(Reply {
        login: Some(login(name, &user)?),
        ..Reply::default()
    })
}

/// Renews a token against the user's current policies and TTLs.
fn renew(request: &mut Request<'_>, name: &[u8]) -> Result<Login, RequestError> {
    let name = String::from_utf8_lossy(name).into_owned();
    let user = request
        .get::<User>(&name)?
        .ok_or_else(|| TokenError::from(TokenPrecondition::NoLogin))?;
    login(name, &user)
}

fn login(name: String, user: &User) -> Result<Login, RequestError> {
    let mut params = user.token.to_params()?;
    params.display_name.clone_from(&name);
    let meta = Meta::new([("username".to_owned(), name.clone())]);
    params.meta = meta.map_err(|error| RequestError::argument("name", error))?;
    Ok(Login {
        renewal: name.clone().into_bytes(),
        alias: name,
        token_params: params,
    })
}
