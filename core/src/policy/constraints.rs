//! A rule's constraints on request parameters. See `parameters` for the raw and parsed forms of a
//! request.
//!
//! **Required** and **allowed** parameters are checked against the raw form, as in Vault and
//! OpenBao: a value is allowed if the rule lists that spelling. It is also allowed if the rule
//! lists its parsed value, so 28800 allows every spelling of eight hours. If there is no raw form
//! (a gRPC duration is not a string), any value equivalent to a listed one is allowed.
//!
//! **Denied** parameters are checked against both forms, and match any equivalent value, alone or
//! in a list. A different spelling or a legacy field name therefore cannot bypass a rule.

use std::{borrow::Cow, collections::BTreeMap};

use super::parameters::{Normalization, Parameters, ParsedParameter, Value};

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
        if parameters.unreadable {
            return false;
        }
        // Required names are case-sensitive, because backends read only the exact name.
        let present = |name: &String| match &parameters.raw {
            Some(raw) => raw.iter().any(|(given, _)| given == name),
            None => parameters.parsed.iter().any(|parsed| parsed.name == *name),
        };
        if !self.required.iter().all(present) {
            return false;
        }
        // A request without parameters passes, whatever values the server fills in for it.
        let is_empty = match &parameters.raw {
            Some(raw) => raw.is_empty(),
            None => parameters.parsed.is_empty(),
        };
        is_empty || !self.any_denied(parameters) && self.all_allowed(parameters)
    }

    /// Like [`Self::allows`], but ignores required parameters.
    pub fn allows_subset(&self, parameters: &Parameters<'_>) -> bool {
        !parameters.unreadable && !self.any_denied(parameters) && self.all_allowed(parameters)
    }

    fn any_denied(&self, parameters: &Parameters<'_>) -> bool {
        if self.denied.contains_key(ANY_NAME) {
            return true;
        }
        let values = |name: &str| self.denied.get(lowercase_name(name).as_ref());
        let mut raw = parameters.raw.iter().flatten();
        let mut parsed = parameters.parsed.iter();
        raw.any(|(name, value)| values(name).is_some_and(|values| matches_any(value, values)))
            || parsed.any(|parsed| {
                let is_equivalent_to =
                    |rule: &Value<'_>| is_equivalent(rule, parsed, ListMatch::Any);
                let values = values(&parsed.name);
                values
                    .is_some_and(|values| values.is_empty() || values.iter().any(is_equivalent_to))
            })
    }

    fn all_allowed(&self, parameters: &Parameters<'_>) -> bool {
        let any_name = self.allowed.is_empty() || self.allowed.contains_key(ANY_NAME);
        if self.allowed.len() == usize::from(self.allowed.contains_key(ANY_NAME)) {
            return true;
        }
        let allowed = |name: &str, is_listed: &dyn Fn(&[Value<'static>]) -> bool| {
            let values = self.allowed.get(lowercase_name(name).as_ref());
            values.map_or(any_name, |values| values.is_empty() || is_listed(values))
        };
        let parsed = &parameters.parsed;
        let is_allowed = |parsed: &ParsedParameter<'_>| {
            let is_equivalent_to = |rule: &Value<'_>| is_equivalent(rule, parsed, ListMatch::Only);
            allowed(&parsed.name, &|values| values.iter().any(is_equivalent_to))
        };
        let Some(raw) = &parameters.raw else {
            return parsed
                .iter()
                .filter(|parsed| !parsed.nested)
                .all(is_allowed);
        };
        let raw_allowed = raw.iter().all(|(name, value)| {
            let parsed_is_listed = |values: &[Value<'static>]| {
                let mut parsed = parsed
                    .iter()
                    .filter(|parsed| parsed.name == *name)
                    .peekable();
                parsed.peek().is_some() && parsed.all(|parsed| matches_any(&parsed.value, values))
            };
            allowed(name, &|values| {
                matches_any(value, values) || parsed_is_listed(values)
            })
        });
        // A parameter may be sent under an alias (`lease` for `ttl`) whose values the rule does not
        // restrict. Its value must still be one that the rule allows for the canonical name.
        let mut renamed = parsed.iter().filter(|parsed| {
            let is_restricted = self
                .allowed
                .contains_key(lowercase_name(&parsed.name).as_ref());
            is_restricted && !raw.iter().any(|(name, _)| *name == parsed.name)
        });
        raw_allowed && renamed.all(is_allowed)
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

fn matches_any(value: &Value<'_>, values: &[Value<'static>]) -> bool {
    values.is_empty() || values.iter().any(|pattern| matches(pattern, value))
}

fn matches(pattern: &Value<'_>, value: &Value<'_>) -> bool {
    match (pattern, value) {
        (Value::Text(pattern), Value::Text(text)) => glob(pattern, text),
        _ => pattern == value,
    }
}

/// How a list parameter is compared with a single value in a rule.
#[derive(Clone, Copy)]
enum ListMatch {
    /// Any item may match.
    Any,
    /// The list must have exactly one item, which matches.
    Only,
}

/// Returns whether a parsed parameter is equivalent to a value in a rule.
fn is_equivalent(rule: &Value<'_>, parsed: &ParsedParameter<'_>, items: ListMatch) -> bool {
    let value = &parsed.value;
    if parsed.normalization == Normalization::Verbatim {
        return matches(rule, value);
    }
    // Endpoints drop blank entries, so adding one must not get a list past a denial.
    let is_dropped = |item: &Value<'_>| matches!(items, ListMatch::Any) && *item == Value::from("");
    match (&parsed.normalization.normalize(rule), value) {
        (Value::List(rule), Value::List(items)) => {
            // Compare as sets, ignoring order and duplicates.
            let is_subset = |subset: &[Value<'_>], superset: &[Value<'_>]| {
                subset
                    .iter()
                    .filter(|item| !is_dropped(item))
                    .all(|one| superset.iter().any(|other| one == other))
            };
            is_subset(rule, items) && is_subset(items, rule)
        }
        (rule, Value::List(values)) => match (items, values.as_slice()) {
            (ListMatch::Any, []) => is_dropped(rule),
            (ListMatch::Any, values) => values.iter().any(|item| matches(rule, item)),
            (ListMatch::Only, [item]) => matches(rule, item),
            (ListMatch::Only, _) => false,
        },
        (Value::List(rule), value) if rule.is_empty() => is_dropped(value),
        (Value::List(rule), value) => rule.iter().all(|rule| matches(rule, value)),
        (rule, value) => matches(rule, value),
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
