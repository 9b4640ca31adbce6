//! A rule's constraints on request parameters. They apply to a field under all of its names, and to
//! the canonical form of its value, so that every spelling gets the same decision.
//!
//! A list is allowed if each entry is, and denied if any entry is. A rule can also name a whole list,
//! in any order. As in Vault, a pattern such as `*h` also matches the text that was sent.

use std::{borrow::Cow, collections::BTreeMap};

use super::parameters::{EntryKind, Origin, Parameter, Parameters, Value};
use crate::cache::{HeapSize, allocation_bytes};

/// Values by lower-case parameter name. An empty list matches any value.
pub(super) type ValuesByName = BTreeMap<String, Vec<Value<'static>>>;

/// The wildcard parameter name.
const ANY_NAME: &str = "*";

/// A rule's parameter constraints. An empty field imposes no constraint.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Constraints {
    pub allowed: ValuesByName,
    pub denied: ValuesByName,
    /// Lower-case names, sorted and deduplicated.
    pub required: Vec<String>,
}

impl Constraints {
    pub fn is_empty(&self) -> bool {
        self.allowed.is_empty() && self.denied.is_empty() && self.required.is_empty()
    }

    /// Returns whether the parameters satisfy the constraints. Denied takes precedence over
    /// allowed.
    pub fn allows(&self, parameters: &Parameters<'_>) -> bool {
        !parameters.unreadable && self.violation(parameters).is_none()
    }

    /// Describes the first violation. The message includes only names that the rule itself lists,
    /// because anything else in the request may be secret.
    pub fn violation(&self, parameters: &Parameters<'_>) -> Option<String> {
        // Required names are case-sensitive, because backends read only the exact name.
        let is_present = |name: &str| {
            parameters.list.iter().any(|parameter| {
                matches!(
                    parameter.origin,
                    Origin::Sent | Origin::Indirect | Origin::PathName
                ) && parameter.names.iter().any(|given| given == name)
            })
        };
        if let Some(name) = self.required.iter().find(|name| !is_present(name)) {
            return Some(format!("{name} is required"));
        }

        let rejected = parameters
            .list
            .iter()
            .find(|one| self.is_denied(one) || !self.is_allowed(one))?;
        let mut listed = listed(&self.denied, rejected).chain(listed(&self.allowed, rejected));
        Some(match listed.next() {
            Some((name, _)) => format!("this value of {name} is not allowed"),
            None => "a parameter is not in allowed_parameters".to_owned(),
        })
    }

    fn is_denied(&self, parameter: &Parameter<'_>) -> bool {
        (parameter.origin.is_sent() && self.denied.contains_key(ANY_NAME))
            || listed(&self.denied, parameter).any(|(_, values)| {
                if values.is_empty() {
                    !matches!(parameter.origin, Origin::PathName | Origin::Derived)
                } else {
                    values.iter().any(|value| denies(value, parameter))
                }
            })
    }

    fn is_allowed(&self, parameter: &Parameter<'_>) -> bool {
        let any_name = self.allowed.contains_key(ANY_NAME);
        if self.allowed.len() == usize::from(any_name) || parameter.origin == Origin::Derived {
            return true;
        }

        let find = |name: &str| self.allowed.get(lowercase_name(name).as_ref());
        let mut lists: Vec<_> = parameter
            .names
            .iter()
            .filter_map(|name| find(name))
            .collect();
        if lists.is_empty() {
            if !any_name && parameter.origin.is_sent() {
                return false;
            }
            lists.extend(parameter.foreign_names.iter().filter_map(|name| find(name)));
        }

        // The values under all names add up. An empty list under an old name does not lift them.
        let values: Vec<_> = lists.into_iter().flatten().collect();
        let current = parameter.names.first().and_then(|name| find(name));
        parameter.origin == Origin::Omitted
            || values.is_empty()
            || current.is_some_and(Vec::is_empty)
            || allow(&values, parameter)
    }

    /// Merges the constraints of another rule on the same path. Names and values are combined, an
    /// empty list (any value) wins, and an unconstrained rule does not lift another rule's
    /// constraints.
    pub fn merge(&mut self, other: &Self) {
        merge_values(&mut self.allowed, &other.allowed);
        merge_values(&mut self.denied, &other.denied);
        self.required.extend_from_slice(&other.required);
        self.required.sort();
        self.required.dedup();
    }
}

fn merge_values(into: &mut ValuesByName, other: &ValuesByName) {
    for (name, values) in other {
        match into.get_mut(name) {
            None => {
                into.insert(name.clone(), values.clone());
            }
            Some(existing) if existing.is_empty() || values.is_empty() => existing.clear(),
            Some(existing) => existing.extend_from_slice(values),
        }
    }
}

fn lowercase_name(name: &str) -> Cow<'_, str> {
    if name
        .bytes()
        .all(|b| b.is_ascii() && !b.is_ascii_uppercase())
    {
        Cow::Borrowed(name)
    } else {
        Cow::Owned(name.to_lowercase())
    }
}

/// Returns a rule's values under each of the parameter's names.
fn listed<'r>(
    rule: &'r ValuesByName,
    parameter: &Parameter<'_>,
) -> impl Iterator<Item = (&'r String, &'r Vec<Value<'static>>)> {
    parameter
        .names
        .iter()
        .map(AsRef::as_ref)
        .chain(parameter.foreign_names.iter().copied())
        .filter_map(|name| rule.get_key_value(lowercase_name(name).as_ref()))
}

fn matches(pattern: &Value<'_>, value: &Value<'_>) -> bool {
    match (pattern, value) {
        (Value::Text(pattern), Value::Text(text)) => glob(pattern, text),
        _ => pattern == value,
    }
}

/// Returns the items of a list, and none for any other value.
fn items<'v>(value: &'v Value<'v>) -> &'v [Value<'v>] {
    match value {
        Value::List(items) => items,
        _ => &[],
    }
}

/// A value in a rule, in the canonical form of one field.
enum RuleValue {
    /// A pattern for one entry.
    Entry(String),
    /// All entries of a list, which are patterns if the rule has them in one string.
    Whole {
        entries: Vec<String>,
        are_patterns: bool,
    },
}

impl RuleValue {
    fn parse(value: &Value<'_>, parameter: &Parameter<'_>) -> Option<Self> {
        let mut entries = match ((parameter.canonical.as_ref()?.parse_rule)(value), value) {
            (Some(entries), _) => entries,
            // A pattern is not a valid number, duration or map.
            (None, Value::Text(pattern)) => vec![pattern.to_string()],
            (None, _) => return None,
        };
        let are_patterns = !matches!(value, Value::List(_));
        if are_patterns && entries.len() == 1 {
            Some(Self::Entry(entries.pop()?))
        } else {
            Some(Self::Whole {
                entries,
                are_patterns,
            })
        }
    }

    fn matches_entry(&self, entry: &str) -> bool {
        matches!(self, Self::Entry(pattern) if glob(pattern, entry))
    }

    /// Compares whole lists, ignoring order and duplicates.
    fn matches_whole(&self, given: &[String]) -> bool {
        let Self::Whole {
            entries,
            are_patterns,
        } = self
        else {
            return given.is_empty() && self.matches_entry("");
        };
        let matches = |entry: &str, one: &str| {
            // In `a,*`, the star stands for further entries.
            let is_any = entry == "*" && given.len() >= entries.len();
            entry == one || (*are_patterns && (is_any || glob(entry, one)))
        };
        given
            .iter()
            .all(|one| entries.iter().any(|entry| matches(entry, one)))
            && entries
                .iter()
                .all(|entry| given.iter().any(|one| matches(entry, one)))
    }
}

/// Returns whether a value in `denied_parameters` matches the parameter or one of its entries.
fn denies(value: &Value<'_>, parameter: &Parameter<'_>) -> bool {
    let mut sent = items(&parameter.sent).iter().chain([&parameter.sent]);
    if sent.any(|sent| matches(value, sent)) {
        return true;
    }
    let (Some(rule), Some(canonical)) = (RuleValue::parse(value, parameter), &parameter.canonical)
    else {
        return false;
    };
    let entries = &canonical.entries;
    rule.matches_whole(entries)
        || entries.iter().any(|entry| rule.matches_entry(entry))
        // A pattern such as `*,*` is written for the comma-separated form.
        || matches!(value, Value::Text(pattern) if pattern.contains(',') && glob(pattern, &entries.join(",")))
}

/// Returns whether the values in `allowed_parameters` match the parameter or all of its entries.
fn allow(values: &[&Value<'_>], parameter: &Parameter<'_>) -> bool {
    let is_listed = |sent: &Value<'_>| values.iter().any(|value| matches(value, sent));
    let sent = &parameter.sent;
    let sent_items = items(&parameter.sent);
    let Some(canonical) = &parameter.canonical else {
        return is_listed(sent) || (!sent_items.is_empty() && sent_items.iter().all(is_listed));
    };

    let rules: Vec<_> = values
        .iter()
        .filter_map(|value| RuleValue::parse(value, parameter))
        .collect();
    let is_allowed = |entry: &String| rules.iter().any(|rule| rule.matches_entry(entry));
    let is_whole = |rule: &RuleValue| match (rule, canonical.kind) {
        (RuleValue::Whole { entries, .. }, EntryKind::Statement) => *entries == canonical.entries,
        _ => rule.matches_whole(&canonical.entries),
    };
    let can_text_mislead = match canonical.kind {
        EntryKind::Network => true,
        EntryKind::Extracted => matches!(sent, Value::Text(text) if text.contains(',')),
        _ => false,
    };

    rules.iter().any(is_whole)
        || match canonical.entries.as_slice() {
            // Clearing any other list can remove a restriction.
            [] if canonical.kind == EntryKind::Grant => {
                rules.iter().any(|rule| matches!(rule, RuleValue::Entry(_)))
            }
            [] => *sent == Value::Null && is_listed(sent),
            [_] if !can_text_mislead && is_listed(sent) => true,
            entries => entries.iter().all(is_allowed),
        }
}

/// Matches a value against a pattern. As in Vault and OpenBao, a leading or trailing `*` is a
/// wildcard, but a lone `*` is literal.
fn glob(pattern: &str, text: &str) -> bool {
    if pattern.len() < 2 {
        return pattern == text;
    }
    match (pattern.strip_prefix('*'), pattern.strip_suffix('*')) {
        (Some(rest), Some(_)) => text.contains(rest.strip_suffix('*').unwrap_or(rest)),
        (Some(end), None) => text.ends_with(end),
        (None, Some(start)) => text.starts_with(start),
        (None, None) => pattern == text,
    }
}

impl HeapSize for Constraints {
    fn heap_bytes(&self) -> usize {
        self.allowed.heap_bytes() + self.denied.heap_bytes() + self.required.heap_bytes()
    }
}

impl HeapSize for Value<'_> {
    fn heap_bytes(&self) -> usize {
        match self {
            Self::Text(text) => allocation_bytes(text.len()),
            Self::List(values) => values.heap_bytes(),
            // A policy cannot contain a map.
            Self::Null | Self::Bool(_) | Self::Number(_) | Self::Map(_) => 0,
        }
    }
}
