//! Decides from a role's bindings whether it can admit the client behind an entity.

use serde_json::Value;
use tenure_core::token::matches_glob;

use super::{
    principals::Principal,
    world::{Entry, World},
};
use crate::model::{
    address::{Address, TOKEN_METHOD, auth_method},
    system::ENTITY_ALIAS,
    value::{strings, text},
};

/// Returns the conditions under which the entity can use the login, or `None` if it cannot.
pub(super) fn conditions(
    world: &World<'_>,
    login: &Principal,
    entity: &Principal,
) -> Option<Vec<String>> {
    let role = world.get(&login.address)?;
    let mount = auth_method(&login.address)?;
    if mount == TOKEN_METHOD {
        return Some(vec![
            "if a token is created for it with the role".to_owned(),
        ]);
    }

    let alias = world.get(&Address::new(&ENTITY_ALIAS, mount, &entity.address.name));
    if alias.is_some_and(|alias| excludes(role, alias)) {
        return None;
    }

    let bindings = Vec::from_iter(
        role.values
            .keys()
            .copied()
            .filter(|field| is_binding(field)),
    )
    .join(", ");
    Some(Vec::from_iter(
        (!bindings.is_empty()).then(|| format!("if its login satisfies {bindings}")),
    ))
}

fn is_binding(field: &str) -> bool {
    match field {
        "allowed_redirect_uris" | "allowed_metadata_extensions" | "bound_claims_type" => false,
        "certificate" | "required_extensions" | "bind_secret_id" => true,
        _ => field.contains("bound_") || field.starts_with("allowed_"),
    }
}

/// Returns whether a binding rejects a value that every login with this alias has. It ignores case,
/// and takes each `*` for a wildcard, so that it excludes nobody who can log in.
fn excludes(role: Entry<'_>, alias: Entry<'_>) -> bool {
    let rejects = |bound: Option<&Value>, value: &str| {
        let patterns: Vec<_> = match bound {
            Some(Value::String(one)) => vec![one.as_str()],
            Some(list @ Value::Array(items)) if items.iter().all(Value::is_string) => {
                strings(list).collect()
            }
            _ => return false,
        };
        !value.is_empty()
            && !patterns
                .iter()
                .any(|pattern| matches_glob(&pattern.to_lowercase(), &value.to_lowercase()))
    };
    let metadata = |key| {
        alias
            .stored
            .map_or("", |stored| text(&stored.data["metadata"][key]))
    };
    let field = |name: &str| role.values.get(name);

    let name = alias.text("name");
    let claim = role.text("user_claim");

    (claim == "sub" && rejects(field("bound_subject"), name))
        || rejects(
            field("bound_claims").and_then(|claims| claims.get(claim)),
            name,
        )
        || rejects(field("allowed_common_names"), name)
        || rejects(
            field("bound_service_account_names"),
            metadata("service_account_name"),
        )
        || (field("bound_service_account_namespace_selector").is_none()
            && rejects(
                field("bound_service_account_namespaces"),
                metadata("service_account_namespace"),
            ))
}
