//! Chooses the critical options and extensions of a certificate.

use std::{collections::BTreeMap, net::IpAddr};

use ssh_key::certificate::CertType;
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
    "Critical options, such as `force-command`. The role's defaults still apply, except for those \
     in its `allowed_critical_options`.",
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
    let options = map
        .into_iter()
        .map(|(name, value)| (name, value.unwrap_or_default()))
        .collect();
    check(field, &options)?;
    Ok(Some(options))
}

/// The options that OpenSSH defines, in its PROTOCOL.certkeys.
const KNOWN_CRITICAL: [&str; 3] = ["force-command", "source-address", "verify-required"];
const KNOWN_EXTENSIONS: [&str; 6] = [
    "no-touch-required",
    "permit-X11-forwarding",
    "permit-agent-forwarding",
    "permit-port-forwarding",
    "permit-pty",
    "permit-user-rc",
];

/// Rejects options that OpenSSH would not read as they were meant.
fn check(field: &Field, options: &Options) -> Result<(), RequestError> {
    let is_critical = field.name.ends_with(CRITICAL_OPTIONS.name);
    match options
        .iter()
        .find_map(|(name, value)| problem(is_critical, name, value))
    {
        Some(problem) => Err(RequestError::argument(field.name, problem)),
        None => Ok(()),
    }
}

/// Splits text at the characters with which a user may try to separate options.
fn parts(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| c.is_whitespace() || c == ',' || c == ';')
}

/// Returns the option of OpenSSH that `text` starts with, in any case.
fn known(text: &str) -> Option<&'static str> {
    let name = text.split(['=', ':']).next()?;
    let mut all = KNOWN_CRITICAL.into_iter().chain(KNOWN_EXTENSIONS);
    all.find(|known| known.eq_ignore_ascii_case(name))
}

fn problem(is_critical: bool, name: &str, value: &str) -> Option<String> {
    let is_option = |part: &str| {
        let is_custom = |(next, _): (&str, &str)| next.contains('@') && !next.contains('"');
        known(part).is_some() || (!is_critical && part.split_once('=').is_some_and(is_custom))
    };
    if name.trim().is_empty() || name.contains('\0') || value.contains('\0') {
        return Some("must not have a blank name or a NUL character".to_owned());
    }

    let has_option = match name {
        // A command's argument can be any word, so after a space only an assignment counts.
        "force-command" => {
            let mut pieces = value.split([',', ';']).skip(1);
            pieces.any(|piece| piece.split_whitespace().next().is_some_and(is_option))
                || parts(value)
                    .skip(1)
                    .any(|part| part.contains(['=', ':']) && is_option(part))
        }
        _ => parts(value).skip(1).any(is_option),
    };
    if parts(name).count() > 1 || name.contains('=') || has_option {
        return Some(
            "has several options in one entry, or a value in a name; send them as a JSON object \
             or a list"
                .to_owned(),
        );
    }

    let known = known(name)?;
    let problem = match known {
        _ if known != name => "must be spelled exactly like this",
        _ if is_critical && !KNOWN_CRITICAL.contains(&known) => {
            "is an extension, not a critical option"
        }
        _ if !is_critical && KNOWN_CRITICAL.contains(&known) => {
            "is a critical option, and has no effect as an extension"
        }
        "force-command" if value.trim().is_empty() => "must have a command",
        "source-address" if !value.split(',').all(is_network) => {
            "must be addresses or CIDR blocks without host bits, separated by commas only"
        }
        "force-command" | "source-address" => return None,
        _ if value.is_empty() => return None,
        _ => "is a flag, so its value must be empty",
    };
    Some(format!("{known} {problem}"))
}

fn is_network(text: &str) -> bool {
    let (address, prefix) = text
        .split_once('/')
        .map_or((text, None), |(address, prefix)| (address, Some(prefix)));
    let (bits, zeros) = match address.parse() {
        Ok(IpAddr::V4(address)) => (32, address.to_bits().trailing_zeros()),
        Ok(IpAddr::V6(address)) => (128, address.to_bits().trailing_zeros()),
        Err(_) => return false,
    };
    prefix.is_none_or(|prefix| {
        !prefix.starts_with('+')
            && prefix
                .parse()
                .is_ok_and(|length: u32| (bits - zeros..=bits).contains(&length))
    })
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
pub(super) fn critical(
    request: &Request<'_>,
    role: &Role,
    cert_type: CertType,
) -> Result<Options, RequestError> {
    let options = choose_critical(request, role)?;
    match options.keys().find_map(|name| known(name)) {
        // OpenSSH would refuse the certificate.
        Some(name) if cert_type == CertType::Host => Err(RequestError::argument(
            CRITICAL_OPTIONS.name,
            format!(
                "a host certificate cannot have {name}; remove it from the request and from the \
                 role's default_critical_options"
            ),
        )),
        _ => Ok(options),
    }
}

fn choose_critical(request: &Request<'_>, role: &Role) -> Result<Options, RequestError> {
    // An earlier release may have stored defaults that hide a restriction.
    check(
        &Role::FIELD.default_critical_options,
        &role.default_critical_options,
    )?;
    let mut options = parse(request, &CRITICAL_OPTIONS)?.unwrap_or_default();
    if options.is_empty() {
        return Ok(role.default_critical_options.clone());
    }
    let allowed = &role.allowed_critical_options;
    if !allowed.is_empty() && !options.keys().all(|name| is_listed(allowed, name)) {
        return Err(not_allowed(&CRITICAL_OPTIONS));
    }

    // An empty list lets a request add options, but never drop or replace a default.
    let defaults = role.default_critical_options.iter();
    for (name, value) in defaults.filter(|(name, _)| !is_listed(allowed, name)) {
        let requested = options.insert(name.clone(), value.clone());
        if requested.is_some_and(|requested| requested != *value) {
            let problem = format!(
                "cannot replace the role's default {name}, which is not in its \
                 allowed_critical_options"
            );
            return Err(RequestError::argument(CRITICAL_OPTIONS.name, problem));
        }
    }
    Ok(options)
}

/// Checks default extensions that an earlier release may have stored. One that hides a critical
/// option is an error. Any other mistake grants nothing, and only adds a warning.
fn check_stored_extensions(
    options: &Options,
    warnings: &mut Vec<String>,
) -> Result<(), RequestError> {
    let Err(error) = check(&Role::FIELD.default_extensions, options) else {
        return Ok(());
    };
    let all = options
        .iter()
        .flat_map(|(name, value)| parts(name).chain(parts(value)));
    if all
        .filter_map(known)
        .any(|name| KNOWN_CRITICAL.contains(&name))
    {
        return Err(error);
    }
    warnings.push(error.to_string());
    Ok(())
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
        if allowed != "*" && !options.keys().all(|name| is_listed(allowed, name)) {
            return Err(not_allowed(&EXTENSIONS));
        }
        return Ok(options);
    }

    check_stored_extensions(&role.default_extensions, warnings)?;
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

#[test]
fn options_that_openssh_would_misread_are_rejected() {
    for (is_critical, option, is_valid) in [
        (false, "permit-pty=", true),
        (false, "login@example.com=a,b@example.com", true),
        (true, "force-command=dd conv=sync,noerror", true),
        (true, "source-address=10.0.0.0/8,::1,0.0.0.0/0", true),
        (false, "permit-pty=true", false),
        (false, "permit-pty,permit-user-rc=", false),
        (false, "a@example.com=1,b@example.com=2", false),
        (false, "permit-x11-forwarding=", false),
        (false, "force-command=ls", false),
        (true, "permit-pty=", false),
        (true, "verify-required=1", false),
        (true, "force-command=", false),
        (true, "force-command=ls, source-address=::1", false),
        (true, "force-command=ls,verify-required", false),
        (true, "force-command=ls source-address=::1", false),
        (true, "force-command=ls;source-address:::1", false),
        (true, "force-command=gate --mode verify-required", true),
        (true, "force-command=cd /srv; env A=b ls", true),
        (false, "permit-pty permit-user-rc=", false),
        (true, "source-address=", false),
        (true, "source-address=10.1.0.0/8", false),
        (true, "source-address=::1, ::2", false),
    ] {
        let (name, value) = option.split_once('=').unwrap();
        assert_eq!(
            problem(is_critical, name, value).is_none(),
            is_valid,
            "{option}"
        );
    }
    assert!(problem(false, "source-address=10.0.0.0/8", "").is_some());
}

#[test]
fn a_stored_extension_fails_only_if_it_hides_a_restriction() {
    for (name, value, is_signed) in [
        ("permit-x11-forwarding", "", true),
        ("permit-pty,permit-user-rc", "", true),
        ("source-address", "::1", false),
        ("permit-pty", ",force-command=ls", false),
    ] {
        let (options, mut warnings) = ([(name.into(), value.into())].into(), Vec::new());
        let checked = check_stored_extensions(&options, &mut warnings);
        assert_eq!(checked.is_ok(), is_signed, "{name}");
        assert_eq!(warnings.len(), usize::from(is_signed), "{name}");
    }
}
