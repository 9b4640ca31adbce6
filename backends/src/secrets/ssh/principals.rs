//! Chooses the principals of a certificate, and checks them against the role.

use std::collections::BTreeSet;

use ssh_key::certificate::CertType;
use tenure_core::{policy::Identity, request_error::RequestError};

use super::{entries, role::Role};
use crate::{
    Comparison,
    fields::{Field, FieldKind},
    limits::SSH_PRINCIPALS_MAX,
};

pub(super) const FIELD: Field = Field::new(
    "valid_principals",
    FieldKind::Text,
    "Comma-separated user or host names. A user certificate defaults to the role's `default_user`.",
)
.compared_as(Comparison::COMMA_LIST);

fn invalid(problem: impl std::fmt::Display) -> RequestError {
    RequestError::argument(FIELD.name, problem)
}

/// Returns the error for a template that the caller's identity cannot fill.
fn unfilled(setting: &str) -> RequestError {
    RequestError::invalid(format!(
        "failed to fill in the template in the role's {setting}: the caller has no entity, or a \
         value is missing or empty"
    ))
}

/// Returns the principals to sign. The result is empty only if the role allows that, and neither
/// the request nor the role names any.
pub(super) fn choose(
    role: &Role,
    cert_type: CertType,
    requested: String,
    identity: Option<&Identity>,
) -> Result<BTreeSet<String>, RequestError> {
    let list = if !requested.is_empty() || cert_type != CertType::User {
        requested
    } else if role.default_user_template && role.default_user.contains("{{") {
        let identity = identity.ok_or_else(|| unfilled("default_user"))?;
        fill(role, "default_user", &role.default_user, identity)?
    } else {
        role.default_user.clone()
    };

    let principals: BTreeSet<_> = entries(&list).map(str::to_owned).collect();
    match principals.len() {
        0 if list.is_empty() && role.allow_empty_principals => return Ok(principals),
        0 if list.is_empty() => {
            return Err(invalid(
                "is required, because a certificate without principals may be valid for any name",
            ));
        }
        0 => return Err(invalid("has only blank entries")),
        1..=SSH_PRINCIPALS_MAX => {}
        _ => return Err(invalid(format!("has more than {SSH_PRINCIPALS_MAX} names"))),
    }
    if principals
        .iter()
        .any(|name| name.contains(char::is_control))
    {
        return Err(invalid("must not contain control characters"));
    }

    check(role, cert_type, &principals, identity)?;
    Ok(principals)
}

fn check(
    role: &Role,
    cert_type: CertType,
    principals: &BTreeSet<String>,
    identity: Option<&Identity>,
) -> Result<(), RequestError> {
    let (setting, list, is_template) = match cert_type {
        CertType::User => (
            "allowed_users",
            &role.allowed_users,
            role.allowed_users_template,
        ),
        CertType::Host => (
            "allowed_domains",
            &role.allowed_domains,
            role.allowed_domains_template,
        ),
    };

    // Only the operator's own `*` allows everything, never a template's value.
    if list == "*" {
        return Ok(());
    }

    let list = match identity {
        _ if !is_template => list.clone(),
        Some(identity) => fill(role, setting, list, identity)?,
        None => fixed_entries(list),
    };
    let allowed: BTreeSet<_> = entries(&list).collect();

    let is_allowed = |name: &str| match cert_type {
        CertType::User => allowed.contains(name),
        CertType::Host => {
            let mut parents = name.match_indices('.').filter(|(index, _)| *index > 0);
            (role.allow_bare_domains && allowed.contains(name))
                || (role.allow_subdomains
                    && parents.any(|(index, _)| allowed.contains(&name[index + 1..])))
        }
    };

    if principals.iter().all(|name| is_allowed(name)) {
        Ok(())
    } else {
        Err(invalid(format!(
            "has a name that the role's {setting} does not allow"
        )))
    }
}

/// Returns the entries that have no template. As in Vault, a caller without an entity keeps these.
fn fixed_entries(list: &str) -> String {
    let mut parts = list.split("{{");
    let start = parts.next().unwrap_or_default();
    let rest = parts.map(|part| part.split_once("}}").map_or("", |(_, literal)| literal));
    // Each directive becomes `{{`, so that a comma inside one does not start an entry.
    let marked = Vec::from_iter([start].into_iter().chain(rest)).join("{{");
    Vec::from_iter(entries(&marked).filter(|name| !name.contains("{{"))).join(",")
}

/// Fills in the templates of a list of names. Fails if a value is missing, or could stand for
/// another name.
fn fill(
    role: &Role,
    setting: &str,
    list: &str,
    identity: &Identity,
) -> Result<String, RequestError> {
    let fill = |accept: &dyn Fn(&str) -> bool| identity.fill(list, accept);
    let rejected = |problem| {
        RequestError::invalid(format!(
            "a template value in the role's {setting} {problem}"
        ))
    };
    fill(&|_| true).ok_or_else(|| unfilled(setting))?;
    // OpenSSH treats these as wildcards in a host certificate.
    fill(&|value| !value.contains(['*', '?'])).ok_or_else(|| rejected("contains * or ?"))?;
    // Entries are trimmed, so the name "root " would otherwise allow root.
    fill(&|value| value == value.trim()).ok_or_else(|| rejected("starts or ends with a space"))?;
    fill(&|value| role.allow_commas_in_identity_templates || !value.contains(','))
        .ok_or_else(|| rejected("contains a comma, which needs allow_commas_in_identity_templates"))
}
