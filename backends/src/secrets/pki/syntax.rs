//! The syntax of host names, e-mail addresses and URLs.

use std::borrow::Cow;

use unicode_properties::{GeneralCategoryGroup, UnicodeGeneralCategory};

use crate::Comparison;
use crate::x509::uri;

const HOST_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;

/// A certificate keeps the spelling of a DNS name, but clients ignore its case and a final dot.
pub(super) const DNS_NAME: Comparison = Comparison::DeniedAs(|name| {
    let name = name.trim().trim_end_matches('.');
    to_ascii(name).as_deref().unwrap_or(name).to_lowercase()
});

/// Converts the internationalized labels of a domain to Punycode. ASCII labels are not changed or
/// checked.
pub(crate) fn to_ascii(domain: &str) -> Option<Cow<'_, str>> {
    if domain.is_ascii() {
        return Some(domain.into());
    }

    let labels = domain.split('.').map(|label| {
        if label.is_ascii() {
            return Some(label.to_owned());
        }

        let label = label.to_lowercase();
        let is_allowed = |c: char| {
            use GeneralCategoryGroup::{Letter, Mark, Number};
            c == '-' || matches!(c.general_category_group(), Letter | Mark | Number)
        };
        // Some characters, such as the Kelvin sign, become ASCII in lower case.
        let is_valid = !label.is_ascii()
            && label.chars().count() <= LABEL_BYTES_MAX
            && label.chars().all(is_allowed);

        let encoded = is_valid.then(|| idna::punycode::encode_str(&label))??;
        Some(format!("xn--{encoded}"))
    });

    Some(labels.collect::<Option<Vec<_>>>()?.join(".").into())
}

/// Returns whether an ASCII name is a host name. Its first label may contain one wildcard, and
/// it may end with a dot.
pub(crate) fn is_host(name: &str) -> bool {
    let name = name.strip_suffix('.').unwrap_or(name);
    let is_label = |(index, label): (usize, &str)| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '*' && index == 0;
        (1..=LABEL_BYTES_MAX).contains(&label.len())
            && !label.starts_with('-')
            && !label.ends_with('-')
            && label.chars().all(is_allowed)
    };
    name.len() <= HOST_BYTES_MAX
        && name.matches('*').count() <= 1
        && name.split('.').enumerate().all(is_label)
}

/// Returns whether a name is not empty and has only visible ASCII characters.
pub(super) fn is_visible_ascii(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Returns an e-mail address with its domain in ASCII, or `None` if a certificate cannot hold it.
pub(crate) fn email(address: &str) -> Option<String> {
    let (local, domain) = address.split_once('@')?;
    let domain = to_ascii(domain)?;
    let is_valid = is_visible_ascii(local) && is_visible_ascii(&domain) && !domain.contains('@');
    is_valid.then(|| format!("{local}@{domain}"))
}

pub(super) fn is_url(text: &str) -> bool {
    let has_scheme = text.split_once("://").is_some_and(|(scheme, rest)| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '+' | '-' | '.');
        !scheme.is_empty() && scheme.chars().all(is_allowed) && !rest.is_empty()
    });
    has_scheme && uri::has_valid_characters(text)
}
