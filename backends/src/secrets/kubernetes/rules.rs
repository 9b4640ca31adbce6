//! Parses the RBAC rules of a generated role. Kubernetes ignores unknown keys, so a misspelled
//! `resourceNames` would widen a rule. They are rejected here.

use serde_json::Value;

use crate::{
    kubernetes::{ObjectKind, selector::parse_object},
    limits::KUBERNETES_RULES_BYTES_MAX,
};

const EXAMPLE: &str =
    r#"{"rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["list"]}]}"#;
const KEYS: [&str; 5] = [
    "apiGroups",
    "nonResourceURLs",
    "resourceNames",
    "resources",
    "verbs",
];

/// Returns the rules in a JSON or YAML document, for a role of this kind.
pub(super) fn parse(source: &str, kind: ObjectKind) -> Result<Vec<Value>, String> {
    let mut document = parse_object(source, KUBERNETES_RULES_BYTES_MAX, EXAMPLE)?;
    let rules = document.remove("rules");
    if let Some(key) = document.keys().next() {
        return Err(format!(
            "has the unknown key {key:?}; only \"rules\" is allowed"
        ));
    }

    let rules = match rules {
        Some(Value::Array(rules)) if !rules.is_empty() => rules,
        _ => return Err(format!("must have a list of rules, such as {EXAMPLE}")),
    };
    for (index, rule) in rules.iter().enumerate() {
        check_rule(rule, kind).map_err(|problem| format!("rule {}: {problem}", index + 1))?;
    }

    Ok(rules)
}

fn check_rule(rule: &Value, kind: ObjectKind) -> Result<(), String> {
    let rule = rule.as_object().ok_or("must be an object")?;

    for (key, value) in rule {
        if !KEYS.contains(&key.as_str()) {
            return Err(format!(
                "has the unknown key {key:?}; the keys are {}",
                KEYS.join(", ")
            ));
        }

        // An empty `resourceNames` would allow every name.
        let items = value.as_array().filter(|items| !items.is_empty());
        if !items.is_some_and(|items| items.iter().all(Value::is_string)) {
            return Err(format!(
                "{key} must be omitted, or be a list of at least one string"
            ));
        }
    }

    let has = |key: &str| rule.contains_key(key);
    let problem = match (has("nonResourceURLs"), kind) {
        _ if !has("verbs") => "needs verbs",
        (true, ObjectKind::Role) => "nonResourceURLs needs kubernetes_role_type=ClusterRole",
        (true, _) if rule.len() > 2 => "nonResourceURLs can be combined only with verbs",
        (false, _) if !has("apiGroups") || !has("resources") => {
            r#"needs apiGroups and resources; the core group is """#
        }
        _ => return Ok(()),
    };
    Err(problem.to_owned())
}
