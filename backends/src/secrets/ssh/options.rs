//! Chooses the critical options and extensions of a certificate.

use std::collections::BTreeMap;

use tenure_core::{policy::Identity, request_error::RequestError};

use super::{entries, role::Role};
use crate::{
    fields::{Field, FieldKind},
    request::Request,
    setting::Parsed,
};

/// Critical options or extensions, by name. A flag has an empty value.
pub(super) type Options = BTreeMap<String, String>;

pub(super) const CRITICAL_OPTIONS: Field = Field::new(
    "critical_options",
    FieldKind::Map,
    "Critical options, such as `force-command`, instead of the role's defaults.",
)
.merges_objects();
pub(super) const EXTENSIONS: Field = Field::new(
    "extensions",
    FieldKind::Map,
    "Extensions, such as `permit-pty`, instead of the role's defaults.",
)
.merges_objects();

/// Parses options. `null` is a flag, because dropping the entry could drop a restriction.
pub(super) fn parse(request: &Request<'_>, field: &Field) -> Parsed<Options> {
    let Some(map) = request.map(field)? else {
        return Ok(None);
    };
    let options = map.into_iter().map(|(name, value)| {
        let value = value.unwrap_or_default();
        match name.trim().is_empty() || name.contains('\0') || value.contains('\0') {
            true => Err(RequestError::argument(
                field.name,
                "must not have a blank name or a NUL character",
            )),
            false => Ok((name, value)),
        }
    });
    options.collect::<Result<_, _>>().map(Some)
}

fn is_listed(list: &str, name: &str) -> bool {
    entries(list).any(|entry| entry == name)
}

fn not_allowed(field: &Field) -> RequestError {
    let name = field.name;
    RequestError::argument(
        name,
        format!("has a name that is not in the role's allowed_{name}"),
    )
}

/// Returns the critical options to sign.
pub(super) fn critical(request: &Request<'_>, role: &Role) -> Result<Options, RequestError> {
    let mut options = parse(request, &CRITICAL_OPTIONS)?.unwrap_or_default();
    if options.is_empty() {
        return Ok(role.default_critical_options.clone());
    }
    let allowed = &role.allowed_critical_options;
    let can_set = |name: &str| allowed.is_empty() || is_listed(allowed, name);
    if !options.keys().all(|name| can_set(name)) {
        return Err(not_allowed(&CRITICAL_OPTIONS));
    }
    // A caller that cannot change an option must not remove it by setting another.
    let defaults = role.default_critical_options.clone().into_iter();
    options.extend(defaults.filter(|(name, _)| !can_set(name)));
    Ok(options)
}

/// Returns the extensions to sign.
pub(super) fn extensions(
    request: &Request<'_>,
    role: &Role,
    identity: Option<&Identity>,
    warnings: &mut Vec<String>,
) -> Result<Options, RequestError> {
    let mut options = parse(request, &EXTENSIONS)?.unwrap_or_default();
    if !options.is_empty() {
        let allowed = &role.allowed_extensions;
        return match allowed == "*" || options.keys().all(|name| is_listed(allowed, name)) {
            true => Ok(options),
            false => Err(not_allowed(&EXTENSIONS)),
        };
    }
    for (name, value) in &role.default_extensions {
        let value = match identity {
            _ if !role.default_extensions_template || !value.contains("{{") => value.clone(),
            Some(identity) => {
                let filled = identity.fill(value, |value| !value.contains('*'));
                filled.ok_or_else(|| {
                    RequestError::invalid(
                        "a template value in the role's default_extensions is missing, empty or \
                         contains *",
                    )
                })?
            }
            None => continue,
        };
        options.insert(name.clone(), value);
    }
    if options.len() < role.default_extensions.len() {
        warnings.push(
            "default extensions with a template were left out, because the token has no entity"
                .to_owned(),
        );
    }
    Ok(options)
}
