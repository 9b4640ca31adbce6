//! Kubernetes auth roles: the service accounts that may log in, and their token settings.

use tenure_core::{request_error::RequestError, token::matches_glob};

use super::config::Config;
use crate::{
    Comparison,
    auth::token_fields::TokenFields,
    backend::Reply,
    declare::{Declared, record},
    errors::{LOGIN_DENIED, NOT_FOUND},
    kubernetes::selector::check_selector,
    records::Record,
    request::{Request, Scope},
};

record! {
    /// A stored role.
    pub(super) struct Role {
        /// Names of the service accounts that may log in. * is a wildcard; a single * allows all
        /// names.
        #[prost(string, repeated, tag = 1)]
        names: Vec<String> = StringList.named("bound_service_account_names").grants().restricts();
        /// Namespaces of the service accounts that may log in. * is a wildcard; a single * allows
        /// all namespaces.
        #[prost(string, repeated, tag = 2)]
        namespaces: Vec<String> =
            StringList.named("bound_service_account_namespaces").grants().restricts();
        /// Label selector for further namespaces, as JSON or YAML with matchLabels or
        /// matchExpressions. The labels are read at each login and renewal.
        #[prost(string, tag = 6)]
        pub namespace_selector: String = Text.named("bound_service_account_namespace_selector")
            .multiline().grants().restricts(), check(check_selector);
        /// Audience that service account tokens must have. If empty, any audience is accepted.
        #[prost(string, tag = 3)]
        pub audience: String = Text.restricts(), omit_if_empty();
        /// Source of the entity alias name: "serviceaccount_uid", or "serviceaccount_name" for
        /// <namespace>/<name>, which stays the same if the account is recreated.
        #[prost(bool, tag = 4)]
        pub alias_by_name: bool = Choice(&["serviceaccount_uid", "serviceaccount_name"])
            .named("alias_name_source")
            .default(r#""serviceaccount_uid""#);
    }
    inputs {
        /// Deprecated name of token_num_uses.
        num_uses = Number.compared_as(Comparison::AliasOf("token_num_uses")).restricts();
    }
    groups {
        #[prost(message, required, tag = 5)]
        pub token: TokenFields;
    }
}

impl Record for Role {
    const KIND: u8 = 1;
}

impl Role {
    /// Checks that the role allows service accounts with this name.
    pub fn check_name(&self, name: &str) -> Result<(), RequestError> {
        if self.names.iter().any(|glob| matches_glob(glob, name)) {
            return Ok(());
        }

        Err(LOGIN_DENIED.with_cause("the role does not allow this service account name"))
    }

    pub fn lists_namespace(&self, name: &str) -> bool {
        self.namespaces.iter().any(|glob| matches_glob(glob, name))
    }

    pub fn check_audience(&self, audiences: &[String]) -> Result<(), RequestError> {
        if self.audience.is_empty() || audiences.contains(&self.audience) {
            Ok(())
        } else {
            Err(LOGIN_DENIED.with_cause("the token's audience does not match the role's audience"))
        }
    }
}

/// Returns why a role's namespace selector has no effect, if it has none.
fn selector_warning(scope: &Scope<'_>, role: &Role) -> Result<Option<String>, RequestError> {
    if role.namespace_selector.is_empty() {
        return Ok(None);
    }

    let problem = match scope.get::<Config>("")? {
        _ if role.namespaces == ["*"] => {
            "has no effect, because bound_service_account_namespaces allows all namespaces"
        }
        Some(config) if config.host.is_empty() => "matches nothing until kubernetes_host is set",
        Some(config) if config.disable_local_ca_jwt && config.reviewer_jwt.is_empty() => {
            "matches nothing until token_reviewer_jwt is set"
        }
        _ => return Ok(None),
    };

    Ok(Some(format!(
        "{} {problem}",
        Role::FIELD.namespace_selector.name
    )))
}

/// Returns the canonical form of a role name. Role names are case-insensitive.
pub(super) fn normalize_name(name: &str) -> String {
    name.to_lowercase()
}

fn name(scope: &Scope<'_>) -> String {
    scope.name("name")
}

pub(super) fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(scope.get::<Role>(&name(scope))?.is_some())
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<Role>()
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role = request.get::<Role>(&name(request))?.ok_or(NOT_FOUND)?;
    Ok(role.to_reply())
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.delete::<Role>(&name(request));
    Ok(Reply::default())
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = name(request);
    let mut role = request.get(&name)?.unwrap_or_else(Role::with_defaults);
    role.token.update_num_uses(request, &Role::FIELD.num_uses)?;
    role.update(request)?;

    for (field, stored, is_required) in [
        (Role::FIELD.names, &role.names, true),
        (
            Role::FIELD.namespaces,
            &role.namespaces,
            role.namespace_selector.is_empty(),
        ),
    ] {
        let problem = match stored.len() {
            0 if is_required => "this field is required; use * to allow all",
            2.. if stored.iter().any(|name| name == "*") => {
                "* allows all and cannot be combined with other values"
            }
            _ => continue,
        };
        return Err(RequestError::argument(field.name, problem));
    }

    request.put(&name, &role)?;
    Ok(Reply {
        warnings: Vec::from_iter(selector_warning(request, &role)?),
        ..Reply::default()
    })
}
