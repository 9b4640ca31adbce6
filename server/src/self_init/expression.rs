//! Evaluates the values of `initialize` stanzas. Errors never quote a value, which may be a secret.

use serde_json::{Map, Value};
use tenure_core::state::SelfInitRequest;

use crate::config::{EvalType, Expression, Source};

/// Evaluates an expression. `started` holds the results of the earlier requests. Blocks.
pub(super) fn evaluate(
    expression: &Expression,
    started: &[SelfInitRequest],
) -> Result<Value, String> {
    match expression {
        Expression::Literal(value) => Ok(value.clone()),
        Expression::List(items) => items.iter().map(|item| evaluate(item, started)).collect(),
        Expression::Map(items) => {
            let mut map = Map::new();
            for (key, item) in items {
                let value = evaluate(item, started).map_err(|error| format!("{key}: {error}"))?;
                map.insert(key.clone(), value);
            }
            Ok(Value::Object(map))
        }
        Expression::Source(source, eval_type) => convert(read(source, started)?, *eval_type),
    }
}

/// Returns the value of a source. Blocks.
pub(super) fn read(source: &Source, started: &[SelfInitRequest]) -> Result<Value, String> {
    match source {
        Source::Variable { name, is_required } => match std::env::var_os(name) {
            Some(value) => value
                .into_string()
                .map(Value::from)
                .map_err(|_| format!("environment variable {name} is not UTF-8")),
            None if *is_required => Err(format!("environment variable {name} is not set")),
            None => Ok("".into()),
        },
        Source::File(path) => std::fs::read_to_string(path)
            .map(Value::from)
            .map_err(|error| format!("failed to read {}: {error}", path.display())),
        Source::Earlier { request, selector } => {
            let earlier = started.iter().find(|earlier| earlier.name == *request);
            let result: Value = earlier
                .and_then(|earlier| earlier.result.as_ref())
                .and_then(|json| serde_json::from_slice(json.expose()).ok())
                .unwrap_or_default();

            let selected = selector.iter().try_fold(&result, |value, step| match step {
                Value::String(key) => value.get(key),
                index => value.get(usize::try_from(index.as_u64()?).ok()?),
            });
            let selector = Value::from(selector.as_slice());
            selected
                .cloned()
                .ok_or_else(|| format!("request {request:?} has no {selector}"))
        }
    }
}

/// Converts a value as leniently as OpenBao does: a string may hold a number or a boolean.
pub(super) fn convert(value: Value, eval_type: EvalType) -> Result<Value, String> {
    let converted = match (eval_type, value) {
        (EvalType::Any, value)
        | (EvalType::String, value @ Value::String(_))
        | (EvalType::Boolean, value @ Value::Bool(_))
        | (EvalType::Float, value @ Value::Number(_))
        | (EvalType::Map, value @ Value::Object(_)) => Some(value),
        (EvalType::String, value @ (Value::Number(_) | Value::Bool(_))) => {
            Some(value.to_string().into())
        }
        (EvalType::Integer, Value::Number(number)) => number.as_i64().map(Value::from),
        (EvalType::Integer, Value::String(text)) => {
            text.trim().parse::<i64>().ok().map(Value::from)
        }
        (EvalType::Float, Value::String(text)) => text
            .trim()
            .parse()
            .ok()
            .and_then(serde_json::Number::from_f64)
            .map(Value::from),
        (EvalType::Boolean, Value::String(text)) => match text.trim() {
            "1" | "t" | "T" | "true" | "True" | "TRUE" => Some(true.into()),
            "" | "0" | "f" | "F" | "false" | "False" | "FALSE" => Some(false.into()),
            _ => None,
        },
        (EvalType::Strings, Value::Array(items)) => items
            .into_iter()
            .map(|item| convert(item, EvalType::String).ok())
            .collect(),
        (EvalType::Strings, value @ Value::String(_)) => Some(vec![value].into()),
        _ => None,
    };

    let expected = match eval_type {
        EvalType::String | EvalType::Any => "a string",
        EvalType::Integer => "an integer",
        EvalType::Float => "a number",
        EvalType::Boolean => "true or false",
        EvalType::Strings => "a list of strings",
        EvalType::Map => "a map",
    };
    converted.ok_or_else(|| format!("the value is not {expected}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn strings_convert_to_the_requested_type() {
        for (value, eval_type, expected) in [
            (json!("12\n"), EvalType::Integer, Some(json!(12))),
            (json!("1.5"), EvalType::Integer, None),
            (json!("1.5"), EvalType::Float, Some(json!(1.5))),
            (json!("NaN"), EvalType::Float, None),
            (json!("True"), EvalType::Boolean, Some(json!(true))),
            (json!(""), EvalType::Boolean, Some(json!(false))),
            (json!("yes"), EvalType::Boolean, None),
            (json!("a\n"), EvalType::String, Some(json!("a\n"))),
            (json!(7), EvalType::String, Some(json!("7"))),
            (json!("a"), EvalType::Strings, Some(json!(["a"]))),
            (json!([1, {}]), EvalType::Strings, None),
            (json!("a"), EvalType::Map, None),
        ] {
            assert_eq!(convert(value.clone(), eval_type).ok(), expected, "{value}");
        }
    }
}
