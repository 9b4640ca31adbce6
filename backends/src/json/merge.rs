//! JSON merge patch and subkey listing for nested objects. The input is parsed once regardless of
//! depth, and values other than objects keep their original text.

use std::collections::{BTreeMap, BTreeSet};

use jiter::Peek;
use tenure_core::request_error::RequestError;
use zeroize::Zeroizing;

use super::{Bounds, JsonError, Reader};

/// The fields of an object. For duplicate names, the last wins.
type Fields<'a> = BTreeMap<String, Node<'a>>;

struct Node<'a> {
    text: &'a str,
    /// The node's fields, if it is an object.
    fields: Option<Fields<'a>>,
}

/// Applies a merge patch (RFC 7396). Both arguments must be objects.
pub(crate) fn merge(target: &str, patch: &str) -> Result<Zeroizing<String>, RequestError> {
    let fields = read(target)?;
    let changes = read(patch)?;
    // Reserve the maximum size, so that no reallocation leaves a copy of the secret in memory.
    let mut out = Zeroizing::new(String::with_capacity(target.len() + patch.len()));
    merge_into(&mut out, Some(&fields), &changes);
    Ok(out)
}

/// Returns an object's keys without their values, down to `depth` levels.
pub(crate) fn subkeys(text: &str, depth: u64) -> Result<Zeroizing<String>, RequestError> {
    let mut out = Zeroizing::new(String::new());
    subkeys_into(&mut out, &read(text)?, depth);
    Ok(out)
}

/// Parses JSON that has already been checked against the limits.
fn read(text: &str) -> Result<Fields<'_>, RequestError> {
    Reader::read(text, Bounds::NONE, fields)
        .map_err(|_| RequestError::argument("data", "must be a JSON object"))
}

fn fields<'a>(reader: &mut Reader<'a>) -> Result<Fields<'a>, JsonError> {
    let mut found = Fields::new();
    reader.object(|reader, name| {
        let (text, inner) = reader.with_text(|reader| match reader.peek()? {
            Peek::Object => fields(reader).map(Some),
            _ => reader.skip().map(|()| None),
        })?;
        let node = Node {
            text,
            fields: inner,
        };
        found.insert(name, node);
        Ok(())
    })?;
    Ok(found)
}

fn merge_into(out: &mut String, target: Option<&Fields<'_>>, patch: &Fields<'_>) {
    let old = |name: &String| target.and_then(|target| target.get(name));
    let names: BTreeSet<_> = target
        .into_iter()
        .flat_map(Fields::keys)
        .chain(patch.keys())
        .collect();

    out.push('{');
    let mut first = true;
    for name in names {
        let new = patch.get(name);
        if new.is_some_and(|new| new.text == "null") {
            continue;
        }

        if !std::mem::take(&mut first) {
            out.push(',');
        }
        push_name(out, name);
        match new {
            None => out.push_str(old(name).map_or("null", |old| old.text)),
            Some(Node { text, fields: None }) => out.push_str(text),
            // Recurse even if the target is not an object, to strip the patch's nulls.
            Some(Node {
                fields: Some(new), ..
            }) => {
                merge_into(out, old(name).and_then(|old| old.fields.as_ref()), new);
            }
        }
    }
    out.push('}');
}

fn subkeys_into(out: &mut String, fields: &Fields<'_>, depth: u64) {
    out.push('{');
    for (index, (name, node)) in fields.iter().enumerate() {
        if index > 0 {
            out.push(',');
        }
        push_name(out, name);
        match &node.fields {
            Some(inner) if depth > 1 && !inner.is_empty() => subkeys_into(out, inner, depth - 1),
            _ => out.push_str("null"),
        }
    }
    out.push('}');
}

pub(super) fn push_name(out: &mut String, name: &str) {
    out.push_str(&serde_json::Value::from(name).to_string());
    out.push(':');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merge_preserves_text_of_other_values() {
        for (target, patch, merged) in [
            ("{}", "{}", "{}"),
            (
                r#"{"a" : 1.50 , "b":[ 1 ]}"#,
                r#"{"b":null}"#,
                r#"{"a":1.50}"#,
            ),
            (
                r#"{"a":{"b":1, "c":2}}"#,
                r#"{"a":{"b":null}}"#,
                r#"{"a":{"c":2}}"#,
            ),
            (
                r#"{"a":[{"b":1}]}"#,
                r#"{"a":{"b":null,"c":0}}"#,
                r#"{"a":{"c":0}}"#,
            ),
            (r#"{"a":{"b":1}}"#, r#"{"a":[null]}"#, r#"{"a":[null]}"#),
            (
                r#"{"\u0061":1,"a":2}"#,
                r#"{"b":"]}\""}"#,
                r#"{"a":2,"b":"]}\""}"#,
            ),
        ] {
            let text = merge(target, patch).unwrap();
            assert_eq!(*text, merged, "{target} {patch}");
        }
    }

    #[test]
    fn subkeys_hold_no_value() {
        let text = r#"{"a":{"b":{"c":"x"},"d":{ }},"e":[{"f":1}],"g":true}"#;
        let at_depth = |depth| subkeys(text, depth).unwrap().to_string();
        assert_eq!(at_depth(1), r#"{"a":null,"e":null,"g":null}"#);
        assert_eq!(
            at_depth(2),
            r#"{"a":{"b":null,"d":null},"e":null,"g":null}"#
        );
        assert_eq!(
            at_depth(9),
            r#"{"a":{"b":{"c":null},"d":null},"e":null,"g":null}"#
        );
    }
}
