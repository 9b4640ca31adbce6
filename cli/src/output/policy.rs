//! Output for policies and capabilities.

use serde_json::{Map, Value, json};
use tenure_client::proto;

use super::{Report, columns};

/// Builds the output of `policy read`, which is the unmodified policy text.
pub(crate) fn policy_report(
    text: String,
    document: Value,
    fields: Map<String, Value>,
) -> Report<Value> {
    let mut table = text;
    if !table.ends_with('\n') {
        table.push('\n');
    }
    Report {
        table,
        document,
        fields,
        warnings: Vec::new(),
    }
}

/// Builds the output of `policy list`: one name per line.
pub(crate) fn names_report(names: &[String]) -> Report<Vec<String>> {
    let table = names.iter().map(|name| format!("{name}\n")).collect();
    Report {
        table,
        document: names.to_vec(),
        fields: Map::new(),
        warnings: Vec::new(),
    }
}

/// Builds the output of `token capabilities`. For a single path it is only the list, as in Vault.
pub(crate) fn capabilities_report(paths: &[proto::PathCapabilities]) -> Report<Value> {
    let text = |entry: &proto::PathCapabilities| entry.capabilities.join(", ");
    let (table, document) = match paths {
        [entry] => (format!("{}\n", text(entry)), json!(entry.capabilities)),
        all => {
            let rows: Vec<_> = all
                .iter()
                .map(|entry| vec![entry.path.clone(), text(entry)])
                .collect();
            let document: Map<_, _> = all
                .iter()
                .map(|entry| (entry.path.clone(), json!(entry.capabilities)))
                .collect();
            (columns(&["Path", "Capabilities"], &rows), document.into())
        }
    };

    Report {
        table,
        document,
        fields: Map::new(),
        warnings: Vec::new(),
    }
}

/// Builds the output of `token capabilities -explain`: each path with the rule that matches it.
pub(crate) fn explained_report(paths: &[proto::PathCapabilities]) -> Report<Value> {
    let rows = paths.iter().map(|entry| {
        let rule = entry.rule.clone().unwrap_or_default();
        let path = match rule.path.as_str() {
            "" => "(none)".to_owned(),
            path => path.to_owned(),
        };

        let parameters = [
            ("required", &rule.required_parameters),
            ("allowed", &rule.allowed_parameters),
            ("denied", &rule.denied_parameters),
        ];
        let parameters = parameters
            .iter()
            .filter(|(_, names)| !names.is_empty())
            .map(|(label, names)| format!("{label}: {}", names.join(", ")));

        vec![
            entry.path.clone(),
            entry.capabilities.join(", "),
            path,
            rule.policies.join(", "),
            parameters.collect::<Vec<_>>().join("; "),
        ]
    });
    let header = ["Path", "Capabilities", "Rule", "Policies", "Parameters"];

    let document = paths.iter().map(|entry| {
        let rule = entry.rule.clone().unwrap_or_default();
        let details = json!({
            "capabilities": entry.capabilities,
            "rule": rule.path,
            "policies": rule.policies,
            "allowed_parameters": rule.allowed_parameters,
            "denied_parameters": rule.denied_parameters,
            "required_parameters": rule.required_parameters,
        });
        (entry.path.clone(), details)
    });

    Report {
        table: columns(&header, &rows.collect::<Vec<_>>()),
        document: document.collect::<Map<_, _>>().into(),
        fields: Map::new(),
        warnings: Vec::new(),
    }
}
