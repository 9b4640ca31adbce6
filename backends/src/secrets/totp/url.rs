//! Formats and parses the `otpauth://totp/issuer:account?secret=…` URLs that authenticator apps
//! use.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use tenure_core::types::Secret;
use zeroize::Zeroizing;

use super::key::Key;

const PREFIX: &str = "otpauth://totp/";
/// The characters to escape in a query value.
const VALUE: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
/// The characters to escape in the label. `@` is left as is, so that email addresses stay readable.
const LABEL: &AsciiSet = &VALUE.remove(b'@');

/// Returns the URL of a key.
pub(super) fn write(key: &Key) -> Zeroizing<String> {
    let label = |text| utf8_percent_encode(text, LABEL);
    Zeroizing::new(format!(
        "{PREFIX}{}:{}?algorithm={}&digits={}&issuer={}&period={}&secret={}",
        label(&key.issuer),
        label(&key.account),
        key.algorithm,
        key.digits,
        utf8_percent_encode(&key.issuer, VALUE),
        key.period_s,
        *key.base32(),
    ))
}

/// Applies the URL's parameters to `key` and returns the base32 secret.
pub(super) fn read(link: &Secret<String>, key: &mut Key) -> Result<Secret<String>, &'static str> {
    let link = link.expose().trim();
    let rest = link
        .strip_prefix(PREFIX)
        .ok_or("must start with otpauth://totp/")?;
    let (label, query) = rest.split_once('?').ok_or("the secret is missing")?;

    let label = percent_decode(label)?;
    let (issuer, account) = match label.split_once(':') {
        Some((issuer, account)) => (Some(issuer), account),
        None => (None, label.as_ref()),
    };
    if let Some(issuer) = issuer {
        key.issuer = issuer.to_owned();
    }

    let (query, _) = query.split_once('#').unwrap_or((query, ""));
    let mut secret = None;
    for pair in query.split('&') {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let value = Zeroizing::new(value.replace('+', " "));
        let value = percent_decode(&value)?;
        if value.is_empty() {
            continue;
        }
        match name {
            "secret" => secret = Some(Secret::new(value.into_owned())),
            "issuer" => key.issuer = value.into_owned(),
            "algorithm" => key.algorithm = value.to_uppercase(),
            "period" => key.period_s = value.parse().map_err(|_| "period must be an integer")?,
            "digits" => key.digits = value.parse().map_err(|_| "digits must be an integer")?,
            // Ignore other parameters, such as the issuer's image.
            _ => {}
        }
    }

    // The issuer parameter shows where an issuer that contains a colon ends.
    let after_issuer = label.strip_prefix(&format!("{}:", key.issuer));
    key.account = after_issuer.unwrap_or(account).trim_start().to_owned();

    secret.ok_or("the secret is missing")
}

fn percent_decode(escaped: &str) -> Result<Cow<'_, str>, &'static str> {
    percent_decode_str(escaped)
        .decode_utf8()
        .map_err(|_| "must be valid UTF-8 after percent-decoding")
}
