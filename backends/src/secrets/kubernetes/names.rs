//! Kubernetes' rules for names, and the names that the engine generates. Every name is validated
//! before it becomes part of a URL.

use tenure_core::{random, request_error::RequestError};

use crate::{name_template, request::Request};

/// Produces names of the same form as Vault's.
const DEFAULT_TEMPLATE: &str = r#"{{ printf "v-%s-%s-%s-%s" (.DisplayName | truncate 8) (.RoleName | truncate 8) (unix_time) (random 24) | truncate 62 | lowercase }}"#;
const TEMPLATE_FIELD: &str = "name_template";

pub(super) const NAMESPACE_RULE: &str = "1 to 63 lower-case letters, digits and inner dashes";
pub(super) const OBJECT_NAME_RULE: &str =
    "1 to 253 lower-case letters, digits, and inner dashes and dots";

/// A name for the objects of one lease.
pub(super) struct GeneratedName {
    pub text: String,
    /// Whether no other object can have it by chance. That is known only of the default template.
    pub is_unique: bool,
}

/// Returns whether the text starts and ends with a letter or digit, and otherwise has only those
/// and `inner`.
fn is_word(text: &str, inner: &str) -> bool {
    let is_edge = |c: char| c.is_ascii_alphanumeric();
    text.starts_with(is_edge)
        && text.ends_with(is_edge)
        && text.chars().all(|c| is_edge(c) || inner.contains(c))
}

pub(super) fn is_namespace(name: &str) -> bool {
    name.len() <= 63 && !name.contains('.') && is_object_name(name)
}

pub(super) fn is_object_name(name: &str) -> bool {
    name.len() <= 253
        && !name.contains(|c: char| c.is_ascii_uppercase())
        && name.split('.').all(|part| is_word(part, "-"))
}

/// The names of roles have fewer rules, as in `system:basic-user`.
pub(super) fn is_role_name(name: &str) -> bool {
    let is_invalid = |c: char| c.is_control() || c.is_whitespace() || "/%".contains(c);
    name.len() <= 253 && !matches!(name, "" | "." | "..") && !name.contains(is_invalid)
}

/// Returns whether the text can name a label or an annotation.
pub(super) fn is_key(key: &str) -> bool {
    let (prefix, name) = key.split_once('/').unwrap_or(("none", key));
    is_object_name(prefix) && !name.is_empty() && is_label_value(name)
}

pub(super) fn is_label_value(value: &str) -> bool {
    value.is_empty() || value.len() <= 63 && is_word(value, "-_.")
}

/// Returns 32 random hexadecimal digits.
pub(super) fn random_id(request: &mut Request<'_>) -> String {
    hex::encode(random::array::<16>(request.random))
}

/// Generates the name of an account and its permissions from a role's template.
pub(super) fn generate(
    template: &str,
    role: &str,
    request: &mut Request<'_>,
) -> Result<GeneratedName, RequestError> {
    let is_unique = template.is_empty();
    let template = if is_unique {
        DEFAULT_TEMPLATE
    } else {
        template
    };
    let text = render(template, role, request)?;

    // The template is checked for each caller, because `truncate` can cut off its random part.
    for _ in 0..8 {
        if render(template, role, request)? != text {
            return Ok(GeneratedName { text, is_unique });
        }
    }

    let problem = "must produce a unique name each time; use the random function";
    Err(RequestError::argument(TEMPLATE_FIELD, problem))
}

fn render(template: &str, role: &str, request: &mut Request<'_>) -> Result<String, RequestError> {
    let (caller, role) = (sanitize(&request.caller_display_name()), sanitize(role));
    let entries = [
        ("DisplayName", caller.as_str()),
        ("RoleName", role.as_str()),
    ];

    let problem =
        match name_template::render(template, entries, request.context.now, request.random) {
            Ok(name) if is_object_name(&name) => return Ok(name),
            Ok(_) => format!("must produce {OBJECT_NAME_RULE}; the lowercase function may help"),
            Err(problem) => problem,
        };
    Err(RequestError::argument(TEMPLATE_FIELD, problem))
}

/// Returns a form of the text that is valid anywhere in a name.
fn sanitize(text: &str) -> String {
    let text = text
        .to_ascii_lowercase()
        .replace(|c: char| !c.is_ascii_alphanumeric(), "-");

    match text.trim_matches('-') {
        "" => "unnamed".to_owned(),
        text => text.to_owned(),
    }
}
