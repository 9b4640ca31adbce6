//! Decides which identity variables may be part of a name.

use tenure_core::{identity::auth_mount, request_error::RequestError};

use super::name::Pattern;
use crate::request::Scope;

const ENTITY: &str = "identity.entity.";
const ACCOUNT_NAME: &str = "metadata.service_account_name";
const ACCOUNT_NAMESPACE: &str = "metadata.service_account_namespace";

/// Splits a variable into its alias's accessor, if it has one, and its field.
fn split(variable: &str) -> Option<(Option<&str>, &str)> {
    let field = variable.strip_prefix(ENTITY)?;
    match field.strip_prefix("aliases.") {
        Some(rest) => rest
            .split_once('.')
            .map(|(accessor, field)| (Some(accessor), field)),
        None => Some((None, field)),
    }
}

/// Returns whether no two entities have the same value for one of the pattern's variables.
pub(super) fn is_unique(pattern: &Pattern<'_>) -> bool {
    pattern
        .variables()
        .filter_map(split)
        .any(|(_, field)| matches!(field, "id" | "name"))
}

/// Checks that each variable is one value of the entity.
pub(super) fn check_syntax(pattern: &Pattern<'_>) -> Result<(), String> {
    for variable in pattern.variables() {
        let is_known =
            split(variable).is_some_and(|(accessor, field)| match field.split_once('.') {
                None => matches!(field, "id" | "name"),
                Some((map, key)) => {
                    !key.is_empty()
                        && (map == "metadata" || map == "custom_metadata" && accessor.is_some())
                }
            });
        if !is_known {
            return Err(format!(
                "a variable must be {ENTITY}id, .name, .metadata.<key>, or the id, name, \
                 metadata.<key> or custom_metadata.<key> of {ENTITY}aliases.<accessor>"
            ));
        }
    }
    Ok(())
}

/// Checks that the auth methods exist, and vouch for the values. `field` is named in an error.
pub(super) fn check_sources(
    scope: &Scope<'_>,
    field: &str,
    pattern: &Pattern<'_>,
) -> Result<(), RequestError> {
    for variable in pattern.variables() {
        let Some((Some(accessor), value)) = split(variable) else {
            continue;
        };

        let problem = match auth_mount(scope.context, accessor)? {
            Some(mount) => problem(&mount.backend, (accessor, value), pattern),
            None => Some("names no auth method of this namespace"),
        };
        if let Some(problem) = problem {
            return Err(RequestError::argument(
                field,
                format!("{variable} {problem}"),
            ));
        }
    }
    Ok(())
}

/// Returns why a field of an alias at this type of auth method cannot be part of the pattern.
fn problem(
    method: &str,
    (accessor, field): (&str, &str),
    pattern: &Pattern<'_>,
) -> Option<&'static str> {
    let has_namespace = || {
        let mut variables = pattern.variables().filter_map(split);
        variables.any(|other| other == (Some(accessor), ACCOUNT_NAMESPACE))
    };

    match (method, field) {
        ("approle", "name") => Some("is a role ID, which is a credential; use metadata.role_name"),
        ("kubernetes", ACCOUNT_NAME) if !has_namespace() && !is_unique(pattern) => {
            Some("is the same in many namespaces; also use metadata.service_account_namespace")
        }
        ("approle", "metadata.role_name")
        | ("ldap", "metadata.effectiveUsername")
        | ("cert" | "jwt" | "kubernetes" | "oidc", _) => None,
        _ if field.starts_with("metadata.") => {
            Some("can be chosen by clients, or is never set; use the alias's custom_metadata")
        }
        _ => None,
    }
}
