//! Rejects a write that has fields which its endpoint does not know.
//!
//! A misspelled field may have been meant as a restriction, so the write must not succeed without
//! it. Empty and zero values are accepted, because Terraform sends them for fields that its
//! configuration does not set.

use tenure_core::request_error::RequestError;

use super::{
    fields::Field,
    unsupported::{Unsupported, bounded_list, is_empty, printable},
};
use crate::{json, limits::IGNORED_NAME_CHARS_MAX};

/// The least similarity, from 0 to 1, at which a name is suggested.
const SIMILARITY_MIN: f64 = 0.8;

/// The names under which clients such as hvac and node-vault send a part of the path again.
const PATH_FIELDS: [&str; 8] = [
    "kubernetesPath",
    "mount_point",
    "name",
    "path",
    "path_prefix",
    "role",
    "role_name",
    "username",
];

/// Returns whether a field, given as name and JSON text, only repeats a part of the path. Each part
/// has its variable's name and its text, whose case a backend may have changed.
pub fn repeats_path<'a>(
    (name, value): (&str, &str),
    unsupported: &[Unsupported],
    mut parts: impl Iterator<Item = (&'a str, impl AsRef<str>)>,
) -> bool {
    let is_repeated = parts.any(|(variable, text)| {
        (name == variable || PATH_FIELDS.contains(&name))
            && json::string(value).is_some_and(|value| {
                value.trim_matches('/').to_lowercase()
                    == text.as_ref().trim_matches('/').to_lowercase()
            })
    });
    let is_rejected =
        |field: &Unsupported| field.rejection.is_some() && field.names.contains(&name);
    is_repeated && !unsupported.iter().any(is_rejected)
}

/// Checks the fields that a write did not use, given as name and JSON text. `kind` is a singular
/// such as "field". Suggestions come from `implemented`.
///
/// # Errors
/// A field is not in `unsupported`, and its value is neither empty nor zero. The message names the
/// fields, never their values.
pub fn reject_unknown<'a>(
    kind: &str,
    implemented: &[Field],
    unsupported: &[Unsupported],
    unused: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Result<(), RequestError> {
    let is_declared = |name: &str| unsupported.iter().any(|field| field.names.contains(&name));
    let mut unknown: Vec<_> = unused
        .into_iter()
        .filter(|(name, value)| !is_declared(name) && !is_zero(value))
        .map(|(name, _)| name)
        .collect();
    unknown.sort_unstable();
    unknown.dedup();

    let describe = |name: &&str| match nearest(name, implemented) {
        Some(nearest) => format!("{} (did you mean {nearest}?)", printable(name)),
        None => printable(name),
    };
    let plural = if unknown.len() == 1 { "" } else { "s" };
    match bounded_list(unknown.iter().map(describe)) {
        Some(list) => Err(RequestError::invalid(format!(
            "unknown {kind}{plural}: {list}"
        ))),
        None => Ok(()),
    }
}

/// Returns whether a JSON value is empty, `false` or 0.
fn is_zero(value: &str) -> bool {
    is_empty(value) || value == "false" || value.parse::<f64>() == Ok(0.0)
}

/// Returns the implemented name that is most like `name`, if any is close. A member of an object is
/// written `object.member`, and matches both that and its own name.
fn nearest(name: &str, implemented: &[Field]) -> Option<String> {
    if name.len() > IGNORED_NAME_CHARS_MAX {
        return None;
    }
    let name = name.to_ascii_lowercase();
    let last = name.rsplit('.').next().unwrap_or_default();

    let fields = implemented.iter().map(|field| (None, field));
    let members = implemented.iter().flat_map(|object| {
        let members = object.members.iter();
        members.map(|member| (Some(object.name), member))
    });
    let (_, object, field) = members
        .chain(fields)
        .map(|(object, field)| (similarity(last, field), object, field))
        .filter(|(similarity, ..)| *similarity >= SIMILARITY_MIN)
        .max_by(|one, other| one.0.total_cmp(&other.0))?;
    Some(match object {
        Some(object) => format!("{object}.{}", field.name),
        None => field.name.to_owned(),
    })
}

/// Compares a name with each spelling of a field. Endpoints differ in whether they put `token_`
/// before a name, so it is also compared without that prefix.
fn similarity(name: &str, field: &Field) -> f64 {
    let compare = |spelling: Field| {
        let [bare, other] = [name, spelling.name].map(|name| name.trim_start_matches("token_"));
        strsim::jaro(name, spelling.name).max(strsim::jaro(bare, other))
    };
    field.spellings().map(compare).fold(0.0, f64::max)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fields::FieldKind;

    const fn field(name: &'static str) -> Field {
        Field::new(name, FieldKind::Text, "")
    }

    const IMPLEMENTED: &[Field] = &[
        field("policies"),
        field("token_bound_cidrs"),
        field("token_ttl"),
        field("token_max_ttl"),
        Field::nested("config", &[field("max_lease_ttl")], ""),
    ];

    fn error<'a>(unused: impl IntoIterator<Item = (&'a str, &'a str)>) -> Option<String> {
        let unsupported = [Unsupported::ignored(&["id"])];
        let result = reject_unknown("field", IMPLEMENTED, &unsupported, unused);
        result.err().map(|error| error.message.to_string())
    }

    #[test]
    fn only_empty_and_zero_values_and_declared_names_are_accepted() {
        for value in ["null", r#""""#, "0", "0.0", "false", "[]", r#"[""]"#, "{}"] {
            assert_eq!(error([("other", value)]), None, "{value}");
        }
        for value in [
            "1",
            "true",
            r#""0""#,
            r#""false""#,
            r#"" ""#,
            "[0]",
            r#"{"a":""}"#,
        ] {
            assert_eq!(error([("other", value)]).unwrap(), "unknown field: other");
            assert_eq!(error([("id", value)]), None, "{value}");
        }
    }

    #[test]
    fn the_nearest_name_is_suggested() {
        for (name, expected) in [
            ("policy", "policies"),
            ("token_policies", "policies"),
            ("Policies", "policies"),
            ("token_bound_cidr", "token_bound_cidrs"),
            ("ttl", "token_ttl"),
            ("tokn_ttl", "token_ttl"),
            ("maxttl", "token_max_ttl"),
            ("max_lease_ttl", "config.max_lease_ttl"),
            ("config.max_lease_tll", "config.max_lease_ttl"),
        ] {
            let expected = format!("unknown field: {name} (did you mean {expected}?)");
            assert_eq!(error([(name, "1")]).unwrap(), expected);
        }
    }

    #[test]
    fn a_field_repeats_the_path_only_with_a_known_name_and_the_same_value() {
        let unsupported = [Unsupported::rejected(&["role"], "no")];
        let repeats = |field| repeats_path(field, &unsupported, [("key", "app")].into_iter());
        assert!(repeats(("key", r#""app""#)) && repeats(("name", r#""App/""#)));
        assert!(!repeats(("key", r#""other""#)));
        assert!(!repeats(("policy", r#""app""#)));
        assert!(!repeats(("role", r#""app""#)));
    }

    #[test]
    fn the_error_is_bounded_and_escaped() {
        let long = "\u{202e}".repeat(10_000);
        let names: Vec<_> = (0..100).map(|index| format!("{index}{long}")).collect();
        let text = error(names.iter().map(|name| (name.as_str(), "1"))).unwrap();
        assert!(text.is_ascii() && text.len() < 2 << 10, "{}", text.len());
        assert!(text.starts_with("unknown fields: ") && text.ends_with(" and 84 more"));
    }
}
