//! Templates of search filters (RFC 4515). A variable can occur only where its value stays text.

use super::dn::is_attribute;
use crate::limits::{LDAP_FILTER_BYTES_MAX, LDAP_FILTER_DEPTH_MAX};

/// The variable for the name that the user logs in with.
pub const USERNAME: &str = "Username";
/// The variable for the DN of the user's entry.
pub const USER_DN: &str = "UserDN";
/// The variable for the attribute that names users. Only it can be used as an attribute.
pub const USER_ATTRIBUTE: &str = "UserAttr";

/// A valid filter, in which each variable is written as `{{.Name}}`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FilterTemplate(String);

impl FilterTemplate {
    /// Parses a filter that may use `variables`. Like Vault, accepts redundant parentheses.
    ///
    /// # Errors
    /// Returns why the template is invalid.
    pub fn parse(text: &str, variables: &[&str]) -> Result<Self, String> {
        if text.len() > LDAP_FILTER_BYTES_MAX {
            return Err(format!("must be at most {LDAP_FILTER_BYTES_MAX} bytes"));
        }
        let text = normalize_variables(text, variables).ok_or_else(|| {
            let names: Vec<_> = variables.iter().map(|name| placeholder(name)).collect();
            format!("supports only the template actions {}", names.join(" and "))
        })?;
        let mut filter = String::new();
        match copy_filter(text.trim(), LDAP_FILTER_DEPTH_MAX, &mut filter) {
            Some("") => Ok(Self(filter)),
            _ => Err(format!(
                "is not a valid LDAP filter of at most {LDAP_FILTER_DEPTH_MAX} levels, such as \
                 (uid={})",
                placeholder(USERNAME)
            )),
        }
    }

    /// Returns whether the filter contains a variable.
    pub fn uses(&self, variable: &str) -> bool {
        self.0.contains(&placeholder(variable))
    }

    /// Returns the filter with each variable replaced by its escaped value.
    pub fn render(&self, values: &[(&str, &str)]) -> String {
        let replace = |filter: String, (name, value): &(&str, &str)| {
            filter.replace(&placeholder(name), &escape(value))
        };
        values.iter().fold(self.0.clone(), replace)
    }
}

/// Escapes text for use as a value in a filter. Braces are included, so that a value is never taken
/// for a variable.
pub fn escape(text: &str) -> String {
    let escape_char = |c: char| match "()*\\\0{}".contains(c) {
        true => format!("\\{:02x}", u32::from(c)),
        false => c.to_string(),
    };
    text.chars().map(escape_char).collect()
}

fn placeholder(variable: &str) -> String {
    format!("{{{{.{variable}}}}}")
}

/// Removes the spaces inside each template action. Returns `None` if one is not a known variable.
fn normalize_variables(text: &str, variables: &[&str]) -> Option<String> {
    let mut parts = text.split("{{");
    let mut normalized = parts.next()?.to_owned();
    for part in parts {
        let (action, rest) = part.split_once("}}")?;
        let name = action.trim().strip_prefix('.')?;
        normalized.push_str(&placeholder(variables.iter().find(|one| **one == name)?));
        normalized.push_str(rest);
    }
    Some(normalized)
}

/// Appends the filter at the start of `text` to `output`, and returns the remaining text.
fn copy_filter<'a>(text: &'a str, depth: usize, output: &mut String) -> Option<&'a str> {
    let (text, depth) = (text.strip_prefix('(')?, depth.checked_sub(1)?);
    if text.starts_with('(') {
        return copy_filter(text, depth, output)?.strip_prefix(')');
    }
    output.push('(');
    let rest = match text.split_at_checked(1) {
        Some((operator @ ("&" | "|" | "!"), operands)) => {
            output.push_str(operator);
            let mut rest = copy_filter(operands.trim_start(), depth, output)?.trim_start();
            while operator != "!" && rest.starts_with('(') {
                rest = copy_filter(rest, depth, output)?.trim_start();
            }
            rest
        }
        _ => {
            let (item, rest) = text.split_at(text.find(')')?);
            output.push_str(Some(item).filter(|item| is_item(item))?);
            rest
        }
    };
    output.push(')');
    rest.strip_prefix(')')
}

/// Returns whether `text` compares an attribute with a value.
fn is_item(text: &str) -> bool {
    let Some((left, value)) = text.split_once('=') else {
        return false;
    };
    let left = left.replace(&placeholder(USER_ATTRIBUTE), "a");
    let is_left_valid = match left.strip_suffix(':') {
        // An extensible match can omit the attribute.
        Some(rule) => (rule.strip_prefix(':').unwrap_or(rule).split(':')).all(is_attribute),
        None => is_attribute(left.strip_suffix(['<', '>', '~']).unwrap_or(&left)),
    };
    let is_escape = |rest: &str| rest.get(..2).is_some_and(|code| hex::decode(code).is_ok());
    is_left_valid && !value.contains(['(', '\0']) && value.split('\\').skip(1).all(is_escape)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(template: &str, username: &str) -> Option<String> {
        let template = FilterTemplate::parse(template, &[USERNAME, USER_ATTRIBUTE]).ok()?;
        Some(template.render(&[(USERNAME, username), (USER_ATTRIBUTE, "uid")]))
    }

    #[test]
    fn values_stay_text() {
        assert_eq!(
            render("({{.UserAttr}}={{ .Username }})", r"*)(\é{{.UserAttr}}").unwrap(),
            r"(uid=\2a\29\28\5cé\7b\7b.UserAttr\7d\7d)"
        );
    }

    #[test]
    fn valid_filters_are_normalized() {
        for (template, expected) in [
            ("((a=b))\n", "(a=b)"),
            ("(& (a=*) (!(b>=\\2a)) )", "(&(a=*)(!(b>=\\2a)))"),
            ("(|(m:1.2.3:=x)(:dn:1.2:=y))", "(|(m:1.2.3:=x)(:dn:1.2:=y))"),
        ] {
            assert_eq!(render(template, "").as_deref(), Some(expected));
        }
    }

    #[test]
    fn invalid_and_oversized_filters_are_rejected() {
        let nested = |depth| format!("{}(a=b){}", "(!".repeat(depth), ")".repeat(depth));
        let long = |bytes| format!("(a={})", "b".repeat(bytes - 4));
        assert!(render(&nested(LDAP_FILTER_DEPTH_MAX - 1), "").is_some());
        assert!(render(&long(LDAP_FILTER_BYTES_MAX), "").is_some());
        for template in [
            " ",
            "a=b",
            "(a=b",
            "(a=b)(c=d)",
            "((a=b)(c=d))",
            "(!(a=b)(c=d))",
            "(&)",
            "(é)",
            "({{.Username}}=a)",
            "(a=\\{{.Username}})",
            "(a={{.UserDN}})",
            "(a={{.Username | js}})",
            &nested(LDAP_FILTER_DEPTH_MAX),
            &long(LDAP_FILTER_BYTES_MAX + 1),
        ] {
            assert_eq!(render(template, "a"), None, "{template}");
        }
    }
}
