//! Presents a request's fields to the parameter constraints of policies. It must read a value as
//! `coercion` does, or another spelling of a denied value would get past the rule.

use tenure_core::policy::{Normalization, Number, Parameters, Value};

use super::fields::{Field, FieldKind};
use crate::json::{self, DATA_BOUNDS, Reader};

const ZERO: Value<'static> = Value::Number(Number::integer(0));

impl Field {
    /// Returns how policies normalize the value, so that all spellings of a value compare equal.
    pub fn normalization(&self) -> Normalization {
        if let Some(normalization) = self.compared_as {
            return normalization;
        }
        match self.kind {
            FieldKind::StringList if self.name.ends_with("policies") => Normalization::PolicyName,
            FieldKind::Text
            | FieldKind::StringList
            | FieldKind::Statements
            | FieldKind::Choice(_)
            | FieldKind::Networks
            | FieldKind::Map => Normalization::Text,
            FieldKind::Number | FieldKind::SignedNumber | FieldKind::Numbers => {
                Normalization::Number
            }
            FieldKind::Bool => Normalization::Bool,
            FieldKind::Duration => Normalization::Duration,
            FieldKind::Object | FieldKind::Objects | FieldKind::Others => Normalization::Verbatim,
        }
    }
}

/// Returns the parameters that policies check, both as sent and as the endpoint interprets them. A
/// malformed body yields no parameters. It is never acted on, and only an authorized caller sees
/// the parse error.
pub(crate) fn parameters<'a>(data: &'a [u8], declared: &[Field]) -> Parameters<'a> {
    let text = std::str::from_utf8(data).ok();
    let Some(text) = text.filter(|text| !text.is_empty()) else {
        return Parameters::default();
    };
    let mut parameters = Parameters::default();
    let read = Reader::read(text, DATA_BOUNDS, |reader| {
        reader.object(|reader, name| {
            let value = reader.value()?;
            match declared.iter().find(|field| field.has_name(&name)) {
                Some(field) => {
                    parameters.push_normalized(name, interpret(field, value), field.normalization())
                }
                None => parameters.push(name, value),
            }
            Ok(())
        })
    });
    match (read, json::read_parameters(text)) {
        (Ok(()), Some(sent)) => parameters.with_raw(Some(sent)),
        _ => Parameters::default(),
    }
}

/// Returns a value as the endpoint reads it.
fn interpret<'v>(field: &Field, value: Value<'v>) -> Value<'v> {
    let is_empty = matches!(&value, Value::Text(text) if text.is_empty());
    match (field.kind, value) {
        (_, value) if field.is_list() => expand_list(field, value),
        (FieldKind::Bool, value) if is_empty || value == Value::Null => Value::Bool(false),
        (FieldKind::Number | FieldKind::SignedNumber, Value::Null) => ZERO,
        (FieldKind::Number | FieldKind::SignedNumber | FieldKind::Duration, _) if is_empty => ZERO,
        (FieldKind::Bool | FieldKind::Duration, Value::Text(text)) => trimmed(&text),
        (_, value) => value,
    }
}

/// Splits a list at commas, and trims its entries.
fn expand_list<'v>(field: &Field, value: Value<'v>) -> Value<'v> {
    let entries = |item: Value<'v>| match item {
        Value::Text(text) if field.splits_entries => text.split(',').map(trimmed).collect(),
        Value::Text(text) => vec![trimmed(&text)],
        other => vec![other],
    };
    match value {
        Value::Text(text) if text.contains(',') => {
            Value::List(text.split(',').map(trimmed).collect())
        }
        Value::Text(text) => trimmed(&text),
        Value::List(items) => Value::List(items.into_iter().flat_map(entries).collect()),
        other => other,
    }
}

fn trimmed<'v>(text: &str) -> Value<'v> {
    Value::Text(text.trim().to_owned().into())
}

#[cfg(test)]
mod tests {
    use tenure_core::{
        policy::{self, Acl, Operation},
        types::UnixMillis,
    };

    use super::*;

    #[test]
    fn a_denied_value_is_denied_in_every_spelling() {
        use FieldKind::{Bool, Duration, StringList};
        let field = |kind| Field::new("f", kind, "");
        for (field, denied, spellings, other) in [
            (field(Bool), "true", r#"true|"T"|1|" true\n""#, "false"),
            (field(Bool), "false", r#"false|""|null"#, "true"),
            (
                field(FieldKind::Number),
                "7",
                r#"7|7.0|" 7 "|"7.00"|"7.""#,
                "8",
            ),
            (field(FieldKind::Number), "0", r#"0|""|null|"-0""#, "1"),
            (field(Duration), r#""1h""#, r#"3600|"60m"|" 1h\n""#, "60"),
            (field(Duration), "0", r#"0|"0s"|"""#, "null"),
            (
                field(StringList),
                r#""a""#,
                r#""b, a"|[" a"]"#,
                r#"["b,a"]"#,
            ),
            (field(StringList), "[]", r#"[]|""|" "|[""]|",""#, r#""a""#),
            (field(StringList), "\"\"", r#"[]|""|[" "]"#, r#""a""#),
            (
                field(StringList),
                r#"["a", "b"]"#,
                r#""b,a,"|["a"," ","b"]"#,
                r#""a,""#,
            ),
            (
                field(StringList).split_entries(),
                r#""a""#,
                r#"["b,a"]"#,
                r#""b""#,
            ),
        ] {
            let rule = format!(
                r#"path "x" {{ policy = "write" denied_parameters = {{ f = [{denied}] }} }}"#
            );
            let policy = policy::parse(&rule).unwrap();
            let acl = Acl::compile(&[&policy], None, UnixMillis::new(0));
            let is_allowed = |value: &str| {
                let body = format!(r#"{{"f":{value}}}"#);
                let sent = parameters(body.as_bytes(), &[field]);
                acl.decide("x", Operation::Update, Some(&sent)).allowed()
            };
            for value in spellings.split('|') {
                assert!(!is_allowed(value), "{denied}: {value}");
            }
            assert!(is_allowed(other), "{denied}: {other}");
        }
    }
}
