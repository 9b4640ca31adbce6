//! The built-in functions of Go's text/template.

use std::cmp::Ordering;
use std::ops::Range;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

use super::call::{ANY, Args, Function, FunctionResult, function, integer, list, text};
use super::value::Value;
use super::{bytes, printf};

/// The characters that Go escapes in every part of a URL: all except the unreserved ones.
pub(super) const URL_RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

pub(super) const FUNCTIONS: &[Function] = &[
    // The evaluator stops at the argument that decides `and` or `or`, so these get the other case.
    function(
        "and",
        (1, ANY),
        "Returns the first empty argument, or the last.",
        last,
    )
    .shallow(),
    function(
        "or",
        (1, ANY),
        "Returns the first non-empty argument, or the last.",
        last,
    )
    .shallow(),
    function(
        "not",
        (1, 1),
        "Returns whether a value is empty.",
        |_, args| Ok(Value::Bool(!args.value(0).is_truthy())),
    )
    .shallow(),
    function(
        "eq",
        (2, ANY),
        "Returns whether the first argument equals any other.",
        |_, args| {
            for other in args.from(1) {
                if is_equal(args.value(0), other)? {
                    return Ok(Value::Bool(true));
                }
            }
            Ok(Value::Bool(false))
        },
    ),
    function("ne", (2, 2), "`a != b`.", |_, args| {
        Ok(Value::Bool(!is_equal(args.value(0), args.value(1))?))
    }),
    function("lt", (2, 2), "`a < b`.", |_, args| {
        is_ordered(args, Ordering::is_lt)
    }),
    function("le", (2, 2), "`a <= b`.", |_, args| {
        is_ordered(args, Ordering::is_le)
    }),
    function("gt", (2, 2), "`a > b`.", |_, args| {
        is_ordered(args, Ordering::is_gt)
    }),
    function("ge", (2, 2), "`a >= b`.", |_, args| {
        is_ordered(args, Ordering::is_ge)
    }),
    function(
        "len",
        (1, 1),
        "Returns the number of elements or bytes.",
        |_, args| match args.value(0) {
            Value::List(list) => integer(list.len()),
            Value::Map(map) => integer(map.entries().len()),
            Value::String(_) | Value::Number(_) => integer(args.bytes(0)?.len()),
            other => Err(format!("type {} has no length", other.type_name())),
        },
    )
    .shallow(),
    function(
        "index",
        (1, ANY),
        "`index .Data \"a-b\" 0`: returns an element of a map, list or string.",
        |_, args| {
            (1..args.len()).try_fold(args.value(0).clone(), |value, at| index(&value, args, at))
        },
    )
    .shallow(),
    function(
        "slice",
        (1, 4),
        "`slice . 1 3`: returns a part of a list or string.",
        |_, args| match args.value(0) {
            Value::List(items) => list(
                items
                    .get(slice_range(args, items.len())?)
                    .unwrap_or_default()
                    .iter()
                    .cloned(),
            ),
            _ => {
                let value = args.bytes(0)?;
                text(bytes::to_text(
                    value
                        .get(slice_range(args, value.len())?)
                        .unwrap_or_default(),
                ))
            }
        },
    ),
    function(
        "print",
        (0, ANY),
        "Concatenates values, like Go's `fmt.Sprint`.",
        |_, args| text(print(args.0)),
    ),
    function(
        "println",
        (0, ANY),
        "Joins values with spaces and appends a newline.",
        |_, args| {
            text(
                args.0
                    .iter()
                    .map(Value::to_string)
                    .collect::<Vec<_>>()
                    .join(" ")
                    + "\n",
            )
        },
    ),
    function(
        "printf",
        (1, ANY),
        "Formats values, like Go's `fmt.Sprintf`.",
        |_, args| text(printf::format(&args.text(0)?, args.from(1))?),
    ),
    function("html", (0, ANY), "Escapes a string for HTML.", |_, args| {
        text(gotmpl::html_escape(&printable(args)))
    }),
    function(
        "js",
        (0, ANY),
        "Escapes a string for JavaScript.",
        |_, args| text(gotmpl::js_escape(&printable(args))),
    ),
    function(
        "urlquery",
        (0, ANY),
        "Escapes a string for a URL's query.",
        |_, args| {
            let value = bytes::from_text(&printable(args));
            text(
                percent_encode(&value, URL_RESERVED)
                    .to_string()
                    .replace("%20", "+"),
            )
        },
    ),
];

fn last(_: &super::pass::RenderPass<'_>, args: Args<'_>) -> FunctionResult {
    Ok(args.0.last().cloned().unwrap_or(Value::Nil))
}

fn is_equal(one: &Value, other: &Value) -> Result<bool, String> {
    match (one, other) {
        (Value::Nil, _)
        | (_, Value::Nil)
        | (Value::Bool(_), Value::Bool(_))
        | (Value::Time(_), Value::Time(_)) => Ok(one == other),
        _ => Ok(compare(one, other)? == Some(Ordering::Equal)),
    }
}

fn is_ordered(args: Args<'_>, accepts: fn(Ordering) -> bool) -> FunctionResult {
    let order = compare(args.value(0), args.value(1))?;
    Ok(Value::Bool(order.is_some_and(accepts)))
}

/// Compares two numbers or two strings. A number in a secret compares with either.
fn compare(one: &Value, other: &Value) -> Result<Option<Ordering>, String> {
    let as_integer = |value: &Value| match value.to_numeric()? {
        Value::Int(number) => Some(i128::from(number)),
        Value::Uint(number) => Some(i128::from(number)),
        _ => None,
    };
    if let Some((one, other)) = as_integer(one).zip(as_integer(other)) {
        Ok(Some(one.cmp(&other)))
    } else if let Some((one, other)) = one.to_float().zip(other.to_float()) {
        Ok(one.partial_cmp(&other))
    } else if let Some((one, other)) = one.as_str().zip(other.as_str()) {
        Ok(Some(one.cmp(other)))
    } else {
        Err(format!(
            "cannot compare {} with {}",
            one.type_name(),
            other.type_name()
        ))
    }
}

/// Returns the element of `container` that the argument at `at` selects.
fn index(container: &Value, args: Args<'_>, at: usize) -> FunctionResult {
    let position = || args.count(at, usize::MAX >> 1);
    let element = match container {
        Value::Map(map) => Some(map.get(&args.text(at)?).unwrap_or_else(|| map.zero_value())),
        Value::List(list) => list.get(position()?).cloned(),
        Value::String(text) | Value::Number(text) => {
            let byte = bytes::from_text(text).get(position()?).copied();
            byte.map(|byte| Value::Int(byte.into()))
        }
        Value::Nil => return Err("cannot index a missing value".to_owned()),
        other => return Err(format!("cannot index type {}", other.type_name())),
    };
    element.ok_or_else(|| "index out of range".to_owned())
}

/// Returns the range in the second and third arguments, both of which are optional.
pub(super) fn slice_range(args: Args<'_>, length: usize) -> Result<Range<usize>, String> {
    let end = if args.len() > 2 {
        args.count(2, length)?
    } else {
        length
    };
    let start = if args.len() > 1 {
        args.count(1, end)?
    } else {
        0
    };
    Ok(start..end)
}

/// Concatenates values, with a space between two that are not strings.
fn print(values: &[Value]) -> String {
    let mut output = String::new();
    let mut after_string = true;
    for value in values {
        let is_string = value.as_str().is_some();
        if !is_string && !after_string {
            output.push(' ');
        }
        output.push_str(&value.to_string());
        after_string = is_string;
    }
    output
}

/// Returns the arguments as an action would print them.
fn printable(args: Args<'_>) -> String {
    let values = args.0.iter().map(|value| match value {
        Value::Nil => Value::from("<no value>"),
        value => value.clone(),
    });
    print(&values.collect::<Vec<_>>())
}
