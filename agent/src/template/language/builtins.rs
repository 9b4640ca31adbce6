//! The built-in functions of Go's text/template.

use std::cmp::Ordering;
use std::ops::Range;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

use super::call::{ANY, Args, Function, FunctionResult, function, integer, list, text};
use super::pass::RenderPass;
use super::value::Value;
use super::{bytes, printf};

/// The characters that Go escapes in every part of a URL: all except the unreserved ones.
pub(super) const URL_RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

pub(super) const FUNCTIONS: &[Function] = &[
    // The evaluator short-circuits `and` and `or`. `last` runs only if no argument decided them.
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
        equals_any,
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
        length,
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
        slice,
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
        print_line,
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
        escape_query,
    ),
];

fn last(_: &RenderPass<'_>, args: Args<'_>) -> FunctionResult {
    Ok(args.0.last().cloned().unwrap_or(Value::NULL))
}

fn equals_any(_: &RenderPass<'_>, args: Args<'_>) -> FunctionResult {
    for other in args.from(1) {
        if is_equal(args.value(0), other)? {
            return Ok(Value::Bool(true));
        }
    }
    Ok(Value::Bool(false))
}

fn length(_: &RenderPass<'_>, args: Args<'_>) -> FunctionResult {
    match args.value(0) {
        Value::List(list) => integer(list.len()),
        Value::Map(map) => integer(map.entries().len()),
        Value::String(_) | Value::Number(_) => integer(args.bytes(0)?.len()),
        other => Err(format!("type {} has no length", other.type_name())),
    }
}

fn slice(_: &RenderPass<'_>, args: Args<'_>) -> FunctionResult {
    if let Value::List(items) = args.value(0) {
        let range = slice_range(args, items.len())?;
        return list(items.get(range).unwrap_or_default().iter().cloned());
    }

    let value = args.bytes(0)?;
    let range = slice_range(args, value.len())?;
    text(bytes::to_text(value.get(range).unwrap_or_default()))
}

fn print_line(_: &RenderPass<'_>, args: Args<'_>) -> FunctionResult {
    let words: Vec<_> = args.0.iter().map(Value::to_string).collect();
    text(words.join(" ") + "\n")
}

fn escape_query(_: &RenderPass<'_>, args: Args<'_>) -> FunctionResult {
    let value = bytes::from_text(&printable(args));
    text(
        percent_encode(&value, URL_RESERVED)
            .to_string()
            .replace("%20", "+"),
    )
}

fn is_equal(left: &Value, right: &Value) -> Result<bool, String> {
    match (left, right) {
        (Value::Nil(_), _)
        | (_, Value::Nil(_))
        | (Value::Bool(_), Value::Bool(_))
        | (Value::Time(_), Value::Time(_)) => Ok(left == right),
        _ => Ok(compare(left, right)? == Some(Ordering::Equal)),
    }
}

fn is_ordered(args: Args<'_>, accepts: fn(Ordering) -> bool) -> FunctionResult {
    let order = compare(args.value(0), args.value(1))?;
    Ok(Value::Bool(order.is_some_and(accepts)))
}

/// Compares two numbers or two strings. A number in a secret compares with either.
fn compare(left: &Value, right: &Value) -> Result<Option<Ordering>, String> {
    let as_integer = |value: &Value| match value.to_numeric()? {
        Value::Int(number) => Some(i128::from(number)),
        Value::Uint(number) => Some(i128::from(number)),
        _ => None,
    };
    if let Some((left, right)) = as_integer(left).zip(as_integer(right)) {
        Ok(Some(left.cmp(&right)))
    } else if let Some((left, right)) = left.to_float().zip(right.to_float()) {
        Ok(left.partial_cmp(&right))
    } else if let Some((left, right)) = left.as_str().zip(right.as_str()) {
        Ok(Some(left.cmp(right)))
    } else {
        Err(format!(
            "cannot compare {} with {}",
            left.type_name(),
            right.type_name()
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
        Value::Nil(absence) => return Err(format!("cannot index: {absence}")),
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
        Value::Nil(_) => Value::from("<no value>"),
        value => value.clone(),
    });
    print(&values.collect::<Vec<_>>())
}
