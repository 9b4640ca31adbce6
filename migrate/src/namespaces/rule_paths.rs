//! Rewrites the paths of a policy's rules, and keeps the rest of its text.

use std::collections::BTreeMap;

use serde_json::Value;
use tenure_core::hcl::{self, Position, Word};

/// Returns the path of each rule, or nothing if the text cannot be parsed.
pub(super) fn list(policy: &str) -> Vec<String> {
    let labels = labels(policy).unwrap_or_default();
    labels.values().map(|word| path(word).to_owned()).collect()
}

/// Replaces each rule's path. Returns `None` unless the result parses to exactly the new paths.
pub(super) fn replace(policy: &str, convert: impl Fn(&str) -> String) -> Option<String> {
    let policy = policy.trim_start_matches('\u{feff}');
    let breaks = policy.match_indices('\n').map(|(index, _)| index + 1);
    let line_starts: Vec<usize> = std::iter::once(0).chain(breaks).collect();

    let mut result = String::new();
    let mut expected = Vec::new();
    let mut end = 0;

    for (at, word) in labels(policy)? {
        let line = *line_starts.get(at.line.checked_sub(1)? as usize)?;
        let column = at.column.checked_sub(1)? as usize;
        let start = line + policy.get(line..)?.char_indices().nth(column)?.0;
        if !policy.get(start..)?.starts_with(&word.raw) {
            return None;
        }

        // A JSON string is also a valid HCL string.
        let converted = convert(path(&word));
        result.push_str(policy.get(end..start)?);
        result.push_str(&Value::from(converted.as_str()).to_string());
        expected.push(converted);
        end = start + word.raw.len();
    }

    result.push_str(policy.get(end..)?);
    (list(&result) == expected).then_some(result)
}

fn path(label: &Word) -> &str {
    label.text.strip_prefix('/').unwrap_or(&label.text)
}

/// Returns the rules' labels by position. In JSON, several rules can share one.
fn labels(policy: &str) -> Option<BTreeMap<Position, Word>> {
    let mut labels = BTreeMap::new();

    for item in hcl::read(policy).ok()?.items {
        if item.key.text == "path" {
            let blocks = item.into_blocks(1).ok()?.into_iter();
            let words = blocks.filter_map(|block| block.labels.into_iter().next());
            labels.extend(words.map(|word| (word.at, word)));
        }
    }

    Some(labels)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_paths_of_rules_get_a_prefix() {
        for (before, after) in [
            (
                r#"path "é" {} path "/*" { allowed_parameters = { "path" = ["a"] } }"#,
                r#"path "x/é" {} path "x/*" { allowed_parameters = { "path" = ["a"] } }"#,
            ),
            (
                "\u{feff}# path \"a\"\r\n\tpath a {}\r\n",
                "# path \"a\"\r\n\tpath \"x/a\" {}\r\n",
            ),
            (
                r#"{"path": {"\u0061": [{}, {}], "+/{{identity.entity.name}}": {}}}"#,
                r#"{"path": {"x/a": [{}, {}], "x/+/{{identity.entity.name}}": {}}}"#,
            ),
        ] {
            assert_eq!(replace(before, |path| format!("x/{path}")).unwrap(), after);
        }
    }

    #[test]
    fn invalid_text_is_not_converted() {
        assert_eq!(replace(r#"path "a" {"#, str::to_owned), None);
    }
}
