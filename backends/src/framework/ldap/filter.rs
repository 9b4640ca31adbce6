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
pub struct FilterTemplate(pub(crate) String);

/// A comparison with the username, such as `(proxyAddresses=smtp:{{.Username}}@example.com)`.
pub struct UsernameItem<'a> {
    /// The attribute. It is empty in an extensible match on all attributes.
    pub attribute: &'a str,
    prefix: &'a str,
    suffix: &'a str,
}

impl UsernameItem<'_> {
    /// Returns the username with which the comparison would match `value`.
    pub fn username_in<'v>(&self, value: &'v str) -> Option<&'v str> {
        let folded = value.to_ascii_lowercase();
        let start = folded.find(&self.prefix.to_ascii_lowercase())? + self.prefix.len();
        let end = folded.rfind(&self.suffix.to_ascii_lowercase())?;
        value.get(start..end).filter(|name| !name.is_empty())
    }
}

impl FilterTemplate {
    /// Parses a filter that may use `variables`. Like Vault, accepts redundant parentheses, and
    /// a negation without inner ones.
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

    /// Returns the comparisons that contain the username.
    pub fn username_items(&self) -> Vec<UsernameItem<'_>> {
        let variable = placeholder(USERNAME);
        let items = self.0.split(['(', ')']).filter_map(|item| {
            let (left, value) = item.split_once('=')?;
            let (prefix, suffix) = value.split_once(&variable)?;
            Some(UsernameItem {
                attribute: left.split([':', '<', '>', '~']).next()?,
                prefix: prefix.rsplit('*').next()?,
                suffix: suffix.split('*').next()?,
            })
        });
        items.collect()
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
    let escape_char = |c: char| {
        if "()*\\\0{}".contains(c) {
            format!("\\{:02x}", u32::from(c))
        } else {
            c.to_string()
        }
    };
    text.chars().map(escape_char).collect()
}

/// Returns the template action for a variable.
pub(crate) fn placeholder(variable: &str) -> String {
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
    copy_content(text.strip_prefix('(')?, depth, output)?.strip_prefix(')')
}

/// Like [`copy_filter`], for the text between a filter's parentheses.
fn copy_content<'a>(text: &'a str, depth: usize, output: &mut String) -> Option<&'a str> {
    let depth = depth.checked_sub(1)?;
    if text.starts_with('(') {
        return copy_filter(text, depth, output);
    }

    output.push('(');
    let rest = match text.split_at_checked(1) {
        Some(("!", operand)) if !operand.trim_start().starts_with('(') => {
            output.push('!');
            copy_content(operand.trim_start(), depth, output)?
        }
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
    Some(rest)
}

/// Returns whether `text` compares an attribute with a value.
fn is_item(text: &str) -> bool {
    let Some((left, value)) = text.split_once('=') else {
        return false;
    };
    let left = left.replace(&placeholder(USER_ATTRIBUTE), "a");
    let is_left_valid = match left.strip_suffix(':') {
        // An extensible match can omit the attribute.
        Some(rule) => rule
            .strip_prefix(':')
            .unwrap_or(rule)
            .split(':')
            .all(is_attribute),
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
            ("(!(! (a=!b)))", "(!(!(a=!b)))"),
        ] {
            assert_eq!(render(template, "").as_deref(), Some(expected));
        }
    }

    #[test]
    fn a_negation_needs_no_inner_parentheses() {
        for (template, expected) in [
            ("(&(!m:1.2:=2)(a=b))", "(&(!(m:1.2:=2))(a=b))"),
            ("(!|(a=b)(! c=d))", "(!(|(a=b)(!(c=d))))"),
            ("(!!(a=b))", "(!(!(a=b)))"),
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
            "(!)",
            "(!a=b))",
            &format!("({}a=b)", "!".repeat(LDAP_FILTER_DEPTH_MAX)),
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
