//! Request fields that Tenure does not implement.
//!
//! Backend endpoints and the `sys/` and `auth/token/` routes both declare such fields as
//! [`Unsupported`] and pass every field they did not use through [`check_unused_fields`]. A field
//! is never dropped silently unless its value is empty or the declared default. A write also passes
//! them through [`super::unknown::reject_unknown`].

use tenure_core::{request_error::RequestError, token::ErrorKind, types::Ttl};

use crate::{
    json,
    limits::{IGNORED_NAME_CHARS_MAX, IGNORED_NAMES_MAX},
};

/// Fields that an endpoint does not implement, although Vault or OpenBao accept them, clients send
/// them, or a read of the same path returns them.
#[derive(Clone, Copy, Debug)]
pub struct Unsupported {
    /// The field names. A field of a nested object is written `object.field`.
    pub names: &'static [&'static str],
    /// The default value. Like an empty value, it is accepted without a warning.
    pub default: Option<&'static str>,
    /// Why any other value is rejected. `None`: the field is ignored with a warning.
    pub rejection: Option<&'static str>,
    /// Whether an empty value is rejected too.
    pub rejects_empty: bool,
}

/// Parameters that redirect a request to a loaded snapshot. Vault accepts them on many paths.
pub const SNAPSHOT_PARAMETERS: Unsupported = Unsupported::rejected(
    &["read_snapshot_id", "recover_snapshot_id"],
    "snapshots cannot be loaded alongside the live data",
);

impl Unsupported {
    /// Declares fields that cannot be ignored without weakening security or changing the result.
    pub const fn rejected(names: &'static [&'static str], reason: &'static str) -> Self {
        Self {
            names,
            default: None,
            rejection: Some(reason),
            rejects_empty: false,
        }
    }

    /// Like [`Self::rejected`], for fields that must not be ignored even if they are empty.
    pub const fn always_rejected(names: &'static [&'static str], reason: &'static str) -> Self {
        Self {
            rejects_empty: true,
            ..Self::rejected(names, reason)
        }
    }

    /// Declares fields that have no effect here. They never fail a write, and cause no warning while
    /// they are empty or have their default value.
    pub const fn ignored(names: &'static [&'static str]) -> Self {
        Self {
            names,
            default: None,
            rejection: None,
            rejects_empty: false,
        }
    }

    /// Sets the default value, which is accepted in any spelling.
    pub const fn with_default(self, default: &'static str) -> Self {
        Self {
            default: Some(default),
            ..self
        }
    }

    fn is_default(&self, value: &str) -> bool {
        let (Some(default), Some(text)) = (self.default, json::scalar(value)) else {
            return false;
        };
        match (default, default.parse::<Ttl>()) {
            ("true" | "false", _) => json::boolean(&text) == json::boolean(default),
            (_, Ok(number)) => text.trim().parse::<Ttl>().is_ok_and(|sent| sent == number),
            _ => text == default,
        }
    }
}

/// Checks the fields that an endpoint did not use, given as name and JSON text. Returns the names
/// that the caller must be warned about.
///
/// # Errors
/// A rejected field has a value other than its default. The message names the field, never the
/// value.
pub fn check_unused_fields<'a>(
    declared: &[Unsupported],
    unused: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Result<Vec<&'a str>, RequestError> {
    let mut ignored = Vec::new();
    for (name, value) in unused {
        match declared.iter().find(|field| field.names.contains(&name)) {
            Some(field) if is_unset(name, value) && !field.rejects_empty => {}
            Some(field) if field.is_default(value) => {}
            Some(Unsupported {
                rejection: Some(reason),
                ..
            }) => {
                let error = RequestError::new(ErrorKind::Unimplemented, "NOT_OFFERED", "");
                return Err(error.with_message(format!("{name}: not supported: {reason}")));
            }
            _ => ignored.push(name),
        }
    }
    Ok(ignored)
}

/// Returns a warning that lists ignored names, or `None` if there are none. `kind` is a plural
/// such as "fields".
pub fn warning(kind: &str, names: &[impl AsRef<str>]) -> Option<String> {
    list_names(names).map(|list| format!("these {kind} were ignored: {list}"))
}

/// Returns a bounded and escaped list of names that a client chose, or `None` if there are none.
pub(crate) fn list_names(names: &[impl AsRef<str>]) -> Option<String> {
    bounded_list(names.iter().map(|name| printable(name.as_ref())))
}

/// Joins the first entries and counts the others. Returns `None` if there are none.
pub(super) fn bounded_list(entries: impl ExactSizeIterator<Item = String>) -> Option<String> {
    let count = entries.len();
    let listed: Vec<_> = entries.take(IGNORED_NAMES_MAX).collect();
    let more = match count - listed.len() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    (count > 0).then(|| format!("{}{more}", listed.join(", ")))
}

/// Returns a name as it is if it is an ordinary identifier, and otherwise quoted and escaped.
pub(super) fn printable(name: &str) -> String {
    let escaped = name.chars().flat_map(char::escape_default);
    let mut short: String = escaped.take(IGNORED_NAME_CHARS_MAX + 1).collect();
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.');
    if short.len() > IGNORED_NAME_CHARS_MAX {
        short.truncate(IGNORED_NAME_CHARS_MAX);
        short.push_str("...");
    }
    if !short.is_empty() && short.chars().all(is_plain) {
        short
    } else {
        format!("\"{short}\"")
    }
}

/// Returns whether a field asks for nothing. In Vault, a `bound_` list of blank entries does not
/// lift its restriction: it admits nobody.
fn is_unset(name: &str, value: &str) -> bool {
    let has_entries = json::items(value).is_some_and(|items| !items.is_empty());
    is_empty(value) && !(name.starts_with("bound_") && has_entries)
}

/// Returns whether a JSON value is `null`, `""`, `{}` or a list of empty strings. Terraform sends
/// `[""]` to clear a list.
pub(crate) fn is_empty(value: &str) -> bool {
    matches!(value, "null" | "\"\"")
        || json::items(value).is_some_and(|items| items.iter().all(|item| *item == "\"\""))
        || json::inner_object(value).is_some_and(|fields| fields.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    const DECLARED: &[Unsupported] = &[
        Unsupported::rejected(&["cas"], "no"),
        Unsupported::rejected(&["flag"], "no").with_default("false"),
        Unsupported::rejected(&["ttl"], "no").with_default("0"),
        Unsupported::rejected(&["padding"], "no").with_default("oaep"),
        Unsupported::always_rejected(&["policy"], "no"),
        Unsupported::ignored(&["hint"]).with_default("3600"),
    ];

    fn outcome(name: &str, value: &str) -> &'static str {
        match check_unused_fields(DECLARED, [(name, value)]) {
            Ok(names) if names.is_empty() => "accepted",
            Ok(_) => "warning",
            Err(error) => {
                assert_eq!(error.message, format!("{name}: not supported: no"));
                "rejected"
            }
        }
    }

    #[test]
    fn only_empty_and_default_values_pass_silently() {
        for (name, values, expected) in [
            ("cas", r#"null|""|[]|[ ]|[""]|{}|{ }"#, "accepted"),
            ("cas", r#"0|false|"0"|[0]|["","a"]|{"a":""}"#, "rejected"),
            ("flag", r#"false|"false"|"F"|0"#, "accepted"),
            ("flag", r#"true|"1"|"no"|[false]"#, "rejected"),
            ("ttl", r#"0|"0"|"0s"|"0h0m""#, "accepted"),
            ("ttl", r#"1|"1h"|-1|false|"soon""#, "rejected"),
            ("padding", r#""oaep""#, "accepted"),
            ("padding", r#""pkcs1v15"|0"#, "rejected"),
            ("hint", r#"3600|"1h"|null"#, "accepted"),
            ("policy", r#"null|""|[]|"a""#, "rejected"),
            ("hint", "60", "warning"),
            ("unknown", r#"1|null|"""#, "warning"),
        ] {
            for value in values.split('|') {
                assert_eq!(outcome(name, value), expected, "{name}: {value}");
            }
        }
    }

    #[test]
    fn a_warning_is_bounded_and_escaped() {
        assert_eq!(warning("fields", &[""; 0]), None);
        assert_eq!(
            warning("fields", &["token_tll", "a\n\u{1b}[2J, b", ""]).unwrap(),
            r#"these fields were ignored: token_tll, "a\n\u{1b}[2J, b", """#
        );
        let names = vec!["\u{202e}".repeat(10_000); 5_000];
        let text = warning("fields", &names).unwrap();
        assert!(text.is_ascii() && text.len() < 2 << 10, "{}", text.len());
        assert!(text.ends_with("...\" and 4984 more"), "{text}");
    }
}
