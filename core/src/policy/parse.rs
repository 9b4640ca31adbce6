//! Parses policy text into a [`Policy`]. Unknown keys and values are rejected, so a typo cannot
//! silently drop a constraint.

use std::num::NonZeroU32;

use super::capability::{Capability, CapabilitySet};
use super::constraints::ValuesByName;
use super::ignored::IgnoredPath;
use super::parameters::{Number, Value};
use super::requirements::ListFilter;
use super::rule::{Grant, Policy, Rule};
use super::template::{PathTemplate, TemplateError};
use super::{PolicyError, PolicyErrorKind as Kind};
use crate::hcl::{self, Item, Node, NodeKind, Position, Scalar, SyntaxErrorKind, Word};
use crate::state::TemplateOptions;
use crate::types::limits::{
    POLICY_PARAMETERS_MAX, POLICY_PATH_BYTES_MAX, POLICY_PATHS_MAX, POLICY_TEXT_BYTES_MAX,
};
use crate::types::{PolicyName, Ttl, TtlError, UnixMillis};

/// Parses a policy as HCL, or as JSON if it starts with `{`. A policy without rules is valid and
/// grants nothing.
///
/// # Errors
/// The text contains something unknown or exceeds a limit. The error includes the line and the
/// rule's path.
pub fn parse(text: &str) -> Result<Policy, PolicyError> {
    if text.len() > POLICY_TEXT_BYTES_MAX {
        return Err(Kind::TextTooLong.into());
    }

    let mut policy = Policy {
        name: None,
        root: false,
        rules: Vec::new(),
        templates: TemplateOptions::default(),
        warnings: Vec::new(),
        ignored: Vec::new(),
    };

    let json = hcl::is_json(text);
    for item in hcl::read(text)?.items {
        if item.key.text != "path" {
            parse_top_level_item(&item, &mut policy)?;
            continue;
        }

        // In JSON, the path is a nested key rather than a label, and rules may be wrapped in lists.
        if !json && item.labels.is_empty() {
            let kind = SyntaxErrorKind::Expected("a quoted path followed by a block");
            return Err(PolicyError::at(item.key.at, kind));
        }

        for block in item.into_blocks(1)? {
            let mut labels = block.labels.iter();
            if let Some(path) = labels.next() {
                add_rule(path, labels.next(), &block.items, &mut policy)?;
            }
        }
    }

    Ok(policy)
}

/// Formats an HCL policy with [`hcl::format`], without changing its meaning.
///
/// # Errors
/// The text is JSON, or [`parse`] rejects it.
pub fn fmt(text: &str) -> Result<String, PolicyError> {
    if hcl::is_json(text) {
        return Err(Kind::CannotFormatJson.into());
    }
    parse(text)?;
    Ok(hcl::format(&hcl::read(text)?))
}

/// Decodes base64 policy text (standard alphabet, padded).
///
/// # Errors
/// The input is not base64, does not decode to UTF-8, or exceeds the size limit.
pub fn decode_base64(text: &str) -> Result<String, PolicyError> {
    let bytes = crate::types::text::decode_base64(text).ok_or(Kind::Base64)?;
    if bytes.len() > POLICY_TEXT_BYTES_MAX {
        return Err(Kind::TextTooLong.into());
    }
    String::from_utf8(bytes).map_err(|_| Kind::Base64.into())
}

/// Decodes and parses a base64-encoded policy.
///
/// # Errors
/// See [`decode_base64`] and [`parse`].
pub fn parse_base64(text: &str) -> Result<Policy, PolicyError> {
    parse(&decode_base64(text)?)
}

fn parse_top_level_item(item: &Item, policy: &mut Policy) -> Result<(), PolicyError> {
    let at = item.key.at;
    if item.key.text != "name" {
        return Err(PolicyError::at(at, Kind::UnknownKey).with_word(&item.key.text));
    }
    if policy.name.is_some() {
        return Err(PolicyError::at(at, Kind::DuplicateKey).with_word("name"));
    }
    check_no_labels(item)?;
    let name = PolicyName::parse(text(&item.node)?).map_err(|e| PolicyError::at(at, e))?;
    if name.is_root() {
        return Err(PolicyError::at(at, Kind::Root));
    }
    policy.name = Some(name);
    Ok(())
}

fn check_no_labels(item: &Item) -> Result<(), PolicyError> {
    match item.labels.first() {
        None => Ok(()),
        Some(label) => {
            let kind = SyntaxErrorKind::Expected("\"=\"");
            Err(PolicyError::at(label.at, kind))
        }
    }
}

/// Returns the items of an object, or of every object in a list.
fn items(node: &Node) -> Result<Vec<&Item>, PolicyError> {
    match &node.kind {
        NodeKind::Object(items, _) => Ok(items.iter().collect()),
        NodeKind::List(elements, _) => {
            let lists: Result<Vec<_>, _> = elements.iter().map(|one| items(&one.node)).collect();
            Ok(lists?.into_iter().flatten().collect())
        }
        _ => Err(PolicyError::at(node.at, Kind::Type("an object"))),
    }
}

/// Parses a rule and adds it to `policy`. If a block has several paths, only the first is used, as
/// in Vault and OpenBao.
fn add_rule(
    path: &Word,
    second: Option<&Word>,
    items: &[Item],
    policy: &mut Policy,
) -> Result<(), PolicyError> {
    if policy.rules.len() >= POLICY_PATHS_MAX {
        return Err(PolicyError::at(path.at, Kind::TooManyPaths));
    }
    if path.text.len() > POLICY_PATH_BYTES_MAX {
        return Err(PolicyError::at(path.at, Kind::PathTooLong));
    }

    let template = PathTemplate::parse(&path.text).map_err(|e| PolicyError::at(path.at, e));
    let rule = template
        .and_then(|template| parse_rule(template, path.at, items))
        .map_err(|error| error.in_path(&path.text))?;

    let unknown = rule.path.has_unknown_directive();
    let ignored = [
        second.map(|word| (word, Kind::SecondPath)),
        unknown.then_some((path, TemplateError::Unknown.into())),
    ];
    for (word, cause) in ignored.into_iter().flatten() {
        // The author expects the path to be denied, so ignoring it is unsafe.
        if rule.grant.capabilities.contains(Capability::Deny) {
            return Err(PolicyError::at(word.at, cause).in_path(&path.text));
        }
        policy.ignored.push(IgnoredPath {
            path: word.clone(),
            grant: rule.grant.clone(),
            cause,
        });
    }

    let mut warnings = Vec::from_iter(rule.path.warning());
    if let Some(word) = second {
        warnings.push(format!(
            "{:?} is ignored: a rule takes only one path",
            word.text
        ));
    }
    if rule.grant.requirements.needs_approval {
        warnings.push(
            "mfa_methods and control_group are not supported, so requests to this path are denied"
                .to_owned(),
        );
    }
    warnings.extend(rule.grant.subscription_warning().map(str::to_owned));

    let location = format!("{}: path {:?}", path.at, path.text);
    policy.warnings.extend(
        warnings
            .iter()
            .map(|note| (path.at, format!("{location}: {note}"))),
    );

    policy.rules.push(rule);

    Ok(())
}

fn parse_rule(path: PathTemplate, at: Position, items: &[Item]) -> Result<Rule, PolicyError> {
    let mut grant = Grant::default();
    let mut expires = None;
    let mut seen: Vec<&str> = Vec::new();

    for item in items {
        let key = item.key.text.as_str();
        // Repeated `capabilities` are combined, as in Vault and OpenBao. Repeating any other key
        // would lose a value.
        if key != "capabilities" && seen.contains(&key) {
            return Err(PolicyError::at(item.key.at, Kind::DuplicateKey).with_word(key));
        }
        check_no_labels(item)?;

        match key {
            "capabilities" => {
                grant.capabilities = grant.capabilities.union(capabilities(&item.node)?);
            }
            "policy" => {
                grant.capabilities = grant.capabilities.union(parse_legacy_policy(&item.node)?)
            }
            "allowed_parameters" => grant.constraints.allowed = values_by_name(&item.node)?,
            "denied_parameters" => grant.constraints.denied = values_by_name(&item.node)?,
            "required_parameters" => {
                grant.constraints.required = parse_parameter_names(&item.node)?
            }
            "min_wrapping_ttl" => grant.wrapping.min = ttl(&item.node)?,
            "max_wrapping_ttl" => grant.wrapping.max = ttl(&item.node)?,
            "expiration" => expires = timestamp(&item.node)?,
            "pagination_limit" => grant.requirements.page_rows = page_rows(&item.node)?,
            "list_scan_response_keys_filter_path" => {
                grant.requirements.list_filter = list_filter(&item.node)?
            }
            "subscribe_event_types" => {
                let patterns = list(&item.node)?.map(|element| text(element).map(str::to_owned));
                grant.event_types = patterns.collect::<Result<_, _>>()?;
            }
            "mfa_methods" | "control_group" => {
                grant.requirements.needs_approval |= !is_empty(&item.node)
            }
            // Documentation only.
            "comment" => {}
            _ => return Err(PolicyError::at(item.key.at, Kind::UnknownKey).with_word(key)),
        }

        seen.push(key);
    }

    if grant.wrapping.is_contradictory() {
        return Err(PolicyError::at(at, Kind::WrappingBounds));
    }

    Ok(Rule {
        path,
        grant,
        expires,
    })
}

fn is_empty(node: &Node) -> bool {
    match &node.kind {
        NodeKind::Null => true,
        NodeKind::Text(word) => word.text.is_empty(),
        NodeKind::List(elements, _) => elements.is_empty(),
        NodeKind::Object(items, _) => items.is_empty(),
        NodeKind::Bool(_) | NodeKind::Number(_) => false,
    }
}

/// Parses an RFC 3339 timestamp or Unix seconds. An empty string means no expiration.
fn timestamp(node: &Node) -> Result<Option<UnixMillis>, PolicyError> {
    let text = match &node.kind {
        NodeKind::Text(word) if word.text.is_empty() => return Ok(None),
        NodeKind::Text(word) => word.text.as_str(),
        NodeKind::Number(number) => number.as_str(),
        _ => "",
    };
    let seconds = text.parse::<u64>().ok();
    let parsed = match seconds.and_then(|seconds| seconds.checked_mul(1000)) {
        Some(millis) => Some(UnixMillis::new(millis)),
        None => UnixMillis::from_rfc3339(text),
    };
    let kind = Kind::Type("a timestamp, such as \"2030-01-31T12:00:00Z\"");
    let invalid = || PolicyError::at(node.at, kind);
    parsed.map(Some).ok_or_else(invalid)
}

/// Parses `pagination_limit`. As in Vault and OpenBao, zero or less means no limit.
fn page_rows(node: &Node) -> Result<Option<NonZeroU32>, PolicyError> {
    let text = match &node.kind {
        NodeKind::Text(word) => word.text.as_str(),
        NodeKind::Number(number) => number.as_str(),
        _ => "",
    };
    match hcl::number(text) {
        Some(Scalar::Integer(rows)) if rows <= 0 => Ok(None),
        Some(Scalar::Integer(rows)) => {
            let rows = u32::try_from(rows).unwrap_or(u32::MAX);
            Ok(NonZeroU32::new(rows))
        }
        _ => Err(PolicyError::at(node.at, Kind::Type("an integer"))),
    }
}

fn list_filter(node: &Node) -> Result<Option<ListFilter>, PolicyError> {
    let text = text(node)?;
    if text.is_empty() {
        return Ok(None);
    }
    let kind = Kind::Type(
        "a path template with {{ .key }} and optionally {{ .path }}, each of which may be \
         followed by | replace \"a\" \"b\"",
    );
    let invalid = || PolicyError::at(node.at, kind);
    ListFilter::parse(text).map(Some).ok_or_else(invalid)
}

fn capabilities(node: &Node) -> Result<CapabilitySet, PolicyError> {
    let parse_capability = |element: &Node| {
        let name = text(element)?;
        Capability::parse(name)
            .ok_or_else(|| PolicyError::at(element.at, Kind::UnknownCapability).with_word(name))
    };
    list(node)?.map(parse_capability).collect()
}

/// Converts the legacy `policy` key of early Vault versions to capabilities.
fn parse_legacy_policy(node: &Node) -> Result<CapabilitySet, PolicyError> {
    use Capability::{Create, Delete, Deny, List, Read, Sudo, Update};
    let word = text(node)?;
    let capabilities: &[Capability] = match word {
        // An empty string is the same as omitting the key.
        "" => &[],
        "deny" => &[Deny],
        "read" => &[Read, List],
        "write" => &[Create, Read, Update, Delete, List],
        "sudo" => &[Create, Read, Update, Delete, List, Sudo],
        _ => return Err(PolicyError::at(node.at, Kind::UnknownLegacy).with_word(word)),
    };
    Ok(capabilities.iter().copied().collect())
}

fn values_by_name(node: &Node) -> Result<ValuesByName, PolicyError> {
    let mut by_name = ValuesByName::new();
    for item in items(node)? {
        check_no_labels(item)?;
        let name = item.key.text.to_lowercase();
        check_entry_limit(by_name.len(), item.key.at)?;
        let values: Result<Vec<_>, _> = list(&item.node)?.map(value).collect();
        if by_name.insert(name, values?).is_some() {
            let error = PolicyError::at(item.key.at, Kind::DuplicateKey);
            return Err(error.with_word(&item.key.text));
        }
    }
    Ok(by_name)
}

fn value(node: &Node) -> Result<Value<'static>, PolicyError> {
    match &node.kind {
        NodeKind::Null => Ok(Value::Null),
        NodeKind::Bool(value) => Ok(Value::Bool(*value)),
        NodeKind::Number(number) => match hcl::number(number) {
            Some(Scalar::Integer(whole)) => Some(Number::integer(whole)),
            Some(Scalar::Float(float)) => Number::float(float),
            None => None,
        }
        .map(Value::Number)
        .ok_or_else(|| PolicyError::at(node.at, Kind::Type("a number"))),
        NodeKind::Text(word) => Ok(Value::Text(word.text.clone().into())),
        // Recursion is bounded by the parser's nesting limit.
        NodeKind::List(..) => list(node)?
            .map(value)
            .collect::<Result<_, _>>()
            .map(Value::List),
        NodeKind::Object(..) => {
            let kind = Kind::Type("a string, a number, a boolean or a list");
            Err(PolicyError::at(node.at, kind))
        }
    }
}

fn parse_parameter_names(node: &Node) -> Result<Vec<String>, PolicyError> {
    let mut names = list(node)?
        .map(|element| text(element).map(str::to_lowercase))
        .collect::<Result<Vec<_>, _>>()?;
    names.sort();
    names.dedup();
    Ok(names)
}

/// Parses a wrapping TTL. As in Vault and OpenBao, zero means no bound.
fn ttl(node: &Node) -> Result<Option<Ttl>, PolicyError> {
    let ttl: Result<Ttl, TtlError> = match &node.kind {
        NodeKind::Text(word) if word.text.is_empty() => return Ok(None),
        NodeKind::Text(word) => word.text.parse(),
        // Accept any HCL integer syntax, such as hexadecimal.
        NodeKind::Number(number) => match hcl::number(number) {
            Some(Scalar::Integer(seconds)) => seconds.to_string().parse(),
            _ => number.parse(),
        },
        _ => return Err(PolicyError::at(node.at, Kind::Type("a duration"))),
    };
    let ttl = ttl.map_err(|e| PolicyError::at(node.at, e))?;
    Ok((!ttl.is_zero()).then_some(ttl))
}

fn text(node: &Node) -> Result<&str, PolicyError> {
    match &node.kind {
        NodeKind::Text(word) => Ok(&word.text),
        _ => Err(PolicyError::at(node.at, Kind::Type("a string"))),
    }
}

fn list(node: &Node) -> Result<impl Iterator<Item = &Node>, PolicyError> {
    match &node.kind {
        NodeKind::List(elements, _) => {
            check_entry_limit(elements.len().saturating_sub(1), node.at)?;
            Ok(elements.iter().map(|element| &element.node))
        }
        _ => Err(PolicyError::at(node.at, Kind::Type("a list"))),
    }
}

/// Checks that a collection of `count` entries has room for one more.
fn check_entry_limit(count: usize, at: Position) -> Result<(), PolicyError> {
    if count < POLICY_PARAMETERS_MAX {
        Ok(())
    } else {
        Err(PolicyError::at(at, Kind::TooManyParameters))
    }
}
