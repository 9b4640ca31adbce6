//! Decides whether a role allows the names of a certificate.

use std::borrow::Cow;

use tenure_core::{
    policy::Identity, request_error::RequestError, token::matches_glob, types::Cidrs,
};

use super::{
    names::{Names, OtherName},
    role::Role,
    store::MALFORMED,
    syntax,
};
use crate::{request::Scope, x509::uri};

/// A role's rules, with identity templates filled for the caller.
pub(super) struct NameRules<'a> {
    role: &'a Role,
    /// The allowed domains, in the form of [`comparable`].
    domains: Vec<String>,
    uris: Vec<Cow<'a, str>>,
}

impl<'a> NameRules<'a> {
    pub fn for_caller(scope: &Scope<'_>, role: &'a Role) -> Self {
        let has_templates = role.allowed_domains_template || role.allowed_uri_sans_template;
        let identity = has_templates.then(|| scope.caller_identity()).flatten();
        Self::new(role, identity.as_ref())
    }

    pub fn new(role: &'a Role, identity: Option<&Identity>) -> Self {
        // A blank entry, or one whose template cannot be filled, allows nothing.
        let fill = |entry: &'a String, is_template: bool| {
            if entry.trim().is_empty() {
                return None;
            }
            if !is_template || !entry.contains("{{") {
                return Some(Cow::from(entry));
            }

            let accept =
                |value: &str| role.allow_globs_in_identity_templates || !value.contains('*');
            // A value within a URI's host must not end the host, or turn it into a user name.
            if let Some(authority) = uri::authority(entry).filter(|part| !is_directive(part)) {
                identity?.fill(authority, |value| !value.contains(['/', '?', '#', '@']))?;
            }
            identity?.fill(entry, accept).map(Cow::from)
        };

        let domains = role.allowed_domains.iter();
        let uris = role.allowed_uri_sans.iter();
        let domains = domains.filter_map(|entry| fill(entry, role.allowed_domains_template));
        let uris = uris.filter_map(|entry| fill(entry, role.allowed_uri_sans_template));

        Self {
            role,
            domains: domains.map(|domain| comparable(&domain)).collect(),
            uris: uris.collect(),
        }
    }

    /// Rejects the names unless the role allows every one.
    pub fn check(&self, names: &Names) -> Result<(), RequestError> {
        let role = self.role;
        let alt = &names.alt;
        if names.common_name.is_empty() && role.require_cn {
            let problem = "is required, unless the role sets require_cn to false";
            return Err(RequestError::argument("common_name", problem));
        }
        if !names.common_name.is_empty() && !self.allows_common_name(&names.common_name) {
            return Err(not_allowed("the common name"));
        }

        let serial_number = &names.serial_number;
        if !serial_number.is_empty() && !matches_any(&role.allowed_serial_numbers, serial_number) {
            return Err(not_allowed("the subject's serial_number"));
        }

        check_each("DNS name", &alt.dns, |name| self.allows_name(name))?;
        check_each("e-mail address", &alt.emails, |name| self.allows_name(name))?;
        check_each("URI", &alt.uris, |uri| self.allows_uri(uri))?;
        check_each("other SAN", &alt.others, |name| self.allows_other(name))?;
        check_each("user ID", &names.user_ids, |id| {
            let allowed = &role.allowed_user_ids;
            let is_listed = |one: &String| !one.trim().is_empty() && one.eq_ignore_ascii_case(id);
            allowed.iter().any(is_listed) || matches_any(allowed, id)
        })?;

        let networks = role.allowed_ip_sans_cidr.iter().map(String::as_str);
        let networks = Cidrs::parse(networks).map_err(|_| MALFORMED)?;
        check_each("IP address", &alt.ips, |ip| {
            role.allow_ip_sans && networks.allows(Some(*ip))
        })
    }

    pub fn allows_common_name(&self, name: &str) -> bool {
        let validates = |kind: &str| self.role.cn_validations.iter().any(|one| one == kind);
        let kind = if name.contains('@') {
            "email"
        } else {
            "hostname"
        };
        validates("disabled") || validates(kind) && self.allows_name(name)
    }

    /// Returns whether the role allows a host name or e-mail address.
    pub fn allows_name(&self, name: &str) -> bool {
        let role = self.role;
        let name = comparable(name);
        let (is_email, host) = match name.split_once('@') {
            Some((_, host)) => (true, host),
            None => (false, name.as_str()),
        };

        let parent = host.split_once('.').map_or("", |(_, parent)| parent);
        let is_allowed_wildcard = role.allow_wildcard_certificates
            && !is_email
            && host.matches('*').count() == 1
            && !parent.contains('*');
        if host.contains('@')
            || host.contains('*') && !is_allowed_wildcard
            || role.enforce_hostnames && !syntax::is_host(host)
        {
            return false;
        }

        let is_subdomain = |domain: &str| {
            let prefix = host.strip_suffix(domain);
            role.allow_subdomains
                && prefix.is_some_and(|left| left.len() > 1 && left.ends_with('.'))
        };
        let is_local = |domain: &str| host == domain || is_subdomain(domain);

        let is_allowed_by = |domain: &String| {
            let is_bare = name == *domain || host == domain;
            // A pattern for hosts must not be satisfied by the local part of an address.
            let is_glob_match = || {
                matches_glob(domain, &name) && (domain.contains('@') || matches_glob(domain, host))
            };
            role.allow_bare_domains && is_bare
                || is_subdomain(domain)
                || role.allow_glob_domains && domain.contains('*') && is_glob_match()
        };

        role.allow_any_name
            || role.allow_localhost && (is_local("localhost") || is_local("localdomain"))
            || self.domains.iter().any(is_allowed_by)
    }

    fn allows_uri(&self, name: &str) -> bool {
        let is_match = |pattern: &Cow<'_, str>| {
            // A pattern for hosts must not be satisfied by the user name or the path.
            let is_host_match = uri::authority(pattern).is_none_or(|allowed| {
                uri::authority(name).is_some_and(|found| {
                    matches_glob(allowed, found)
                        && matches_glob(uri::without_user(allowed), uri::without_user(found))
                })
            });
            is_host_match && matches_glob(pattern, name)
        };
        !uri::has_dot_segment(name) && self.uris.iter().any(is_match)
    }

    fn allows_other(&self, name: &OtherName) -> bool {
        self.role.allowed_other_sans.iter().any(|entry| {
            let is_match = |allowed: OtherName| {
                allowed.id == name.id && matches_glob(&allowed.value, &name.value)
            };
            entry == "*" || OtherName::parse(entry).is_some_and(is_match)
        })
    }
}

/// Returns a host name or e-mail address in lower case, and in Punycode where that is possible.
fn comparable(name: &str) -> String {
    let (local, host) = name.split_at(name.rfind('@').map_or(0, |at| at + 1));
    let mut name = [local, &syntax::to_ascii(host).unwrap_or(host.into())].concat();
    name.make_ascii_lowercase();
    name
}

/// Returns whether a template consists of one directive.
fn is_directive(template: &str) -> bool {
    template.rfind("{{") == Some(0) && template.ends_with("}}")
}

fn matches_any(patterns: &[String], value: &str) -> bool {
    let is_match = |pattern: &String| !pattern.trim().is_empty() && matches_glob(pattern, value);
    patterns.iter().any(is_match)
}

fn not_allowed(what: &str) -> RequestError {
    RequestError::invalid(format!("{what} is not allowed by this role"))
}

fn check_each<T>(kind: &str, names: &[T], allows: impl Fn(&T) -> bool) -> Result<(), RequestError> {
    match names.iter().position(|name| !allows(name)) {
        Some(index) => Err(not_allowed(&format!(
            "{kind} {} of {}",
            index + 1,
            names.len()
        ))),
        None => Ok(()),
    }
}
