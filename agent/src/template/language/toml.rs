//! A TOML encoder whose output matches Consul Template's.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

use gotmpl::Value;

type Map = BTreeMap<Arc<str>, Value>;

pub(super) fn write(map: &Map) -> String {
    let mut out = String::new();
    write_table(&mut out, map, &mut Vec::new());
    out.trim().to_owned()
}

/// Writes a table. Plain values come first, because anything after a table header belongs to that
/// table.
fn write_table(out: &mut String, map: &Map, path: &mut Vec<String>) {
    let indent = "  ".repeat(path.len());
    for (key, value) in map {
        if !matches!(value, Value::Nil | Value::Map(_)) && as_table_array(value).is_none() {
            let _ = writeln!(
                out,
                "{indent}{} = {}",
                format_key(key),
                format_inline(value)
            );
        }
    }

    for (key, value) in map {
        path.push(format_key(key));
        let outer = "  ".repeat(path.len() - 1);
        if let Value::Map(inner) = value {
            let line = if path.len() == 1 { "\n" } else { "" };
            let _ = writeln!(out, "{line}{outer}[{}]", path.join("."));
            write_table(out, inner, path);
        }
        for inner in as_table_array(value).unwrap_or_default() {
            let _ = writeln!(out, "\n{outer}[[{}]]", path.join("."));
            write_table(out, inner, path);
        }
        path.pop();
    }
}

/// Returns the maps of a non-empty list that contains only maps.
fn as_table_array(value: &Value) -> Option<Vec<&Map>> {
    let Value::List(list) = value else {
        return None;
    };
    let maps: Option<Vec<&Map>> = list
        .iter()
        .map(|value| match value {
            Value::Map(map) => Some(&**map),
            _ => None,
        })
        .collect();
    maps.filter(|maps| !maps.is_empty())
}

fn format_inline(value: &Value) -> String {
    match value {
        Value::String(text) => quoted(text),
        Value::Float(number) if number.fract() == 0.0 => format!("{number:.1}"),
        Value::List(list) => {
            let items: Vec<_> = list.iter().map(format_inline).collect();
            format!("[{}]", items.join(", "))
        }
        Value::Map(map) => {
            let pairs: Vec<_> = map
                .iter()
                .map(|(key, value)| format!("{} = {}", format_key(key), format_inline(value)))
                .collect();
            format!("{{{}}}", pairs.join(", "))
        }
        other => other.to_string(),
    }
}

fn format_key(key: &str) -> String {
    let plain =
        |character: char| character.is_ascii_alphanumeric() || matches!(character, '-' | '_');
    if !key.is_empty() && key.chars().all(plain) {
        key.to_owned()
    } else {
        quoted(key)
    }
}

/// Quotes a string. TOML uses JSON's escapes, and also requires DEL to be escaped.
fn quoted(text: &str) -> String {
    let quoted = serde_json::Value::from(text).to_string();
    quoted.replace('\u{7f}', "\\u007f")
}
