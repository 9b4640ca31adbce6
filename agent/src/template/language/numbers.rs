//! Arithmetic template functions. The piped value is the left operand: `9 | divide 2` is 4.

use super::call::{Args, Function, FunctionResult, function};
use super::value::Value;

pub(super) const FUNCTIONS: &[Function] = &[
    function(
        "add",
        (2, 2),
        "Returns the sum of two numbers.",
        |_, args| arithmetic(args, i64::checked_add, |a, b| a + b),
    ),
    function(
        "subtract",
        (2, 2),
        "`5 | subtract 2`: returns 3.",
        |_, args| arithmetic(args, i64::checked_sub, |a, b| a - b),
    ),
    function(
        "multiply",
        (2, 2),
        "Returns the product of two numbers.",
        |_, args| arithmetic(args, i64::checked_mul, |a, b| a * b),
    ),
    function(
        "divide",
        (2, 2),
        "`9 | divide 2` returns 4, and `9 | divide 2.0` returns 4.5.",
        |_, args| arithmetic(args, i64::checked_div, |a, b| a / b),
    ),
    function("modulo", (2, 2), "`9 | modulo 4`: returns 1.", |_, args| {
        arithmetic(args, i64::checked_rem, |a, b| a % b)
    }),
    function(
        "minimum",
        (2, 2),
        "Returns the smaller of two numbers.",
        |_, args| arithmetic(args, |a, b| Some(a.min(b)), f64::min),
    ),
    function(
        "maximum",
        (2, 2),
        "Returns the larger of two numbers.",
        |_, args| arithmetic(args, |a, b| Some(a.max(b)), f64::max),
    ),
    function(
        "parseBool",
        (1, 1),
        "Parses a boolean, such as `true`, `1`, `false` or `0`.",
        |_, args| match &*args.text(0)? {
            "1" | "t" | "T" | "true" | "True" | "TRUE" => Ok(Value::Bool(true)),
            "" | "0" | "f" | "F" | "false" | "False" | "FALSE" => Ok(Value::Bool(false)),
            _ => Err("argument 1 is not a valid boolean".to_owned()),
        },
    ),
    function(
        "parseInt",
        (1, 1),
        "Parses a string as an integer.",
        |_, args| parsed(args, Value::Int),
    ),
    function(
        "parseUint",
        (1, 1),
        "Parses a string as a non-negative integer.",
        |_, args| parsed(args, Value::Uint),
    ),
    function(
        "parseFloat",
        (1, 1),
        "Parses a string as a floating-point number.",
        |_, args| parsed(args, Value::Float),
    ),
];

/// Parses a number. An empty string is zero.
fn parsed<T: std::str::FromStr + Default>(args: Args<'_>, value: fn(T) -> Value) -> FunctionResult {
    let number = match &*args.text(0)? {
        "" => Some(T::default()),
        text => text.parse().ok(),
    };
    number
        .map(value)
        .ok_or_else(|| "argument 1 is not a valid number of this type".to_owned())
}

/// Applies the integer operation, or the float operation if either argument is a float.
fn arithmetic(
    args: Args<'_>,
    int_op: fn(i64, i64) -> Option<i64>,
    float_op: fn(f64, f64) -> f64,
) -> FunctionResult {
    let last = args.value(0);
    let first = args.value(1);
    let is_float = |value: &Value| matches!(value.to_numeric(), Some(Value::Float(_)));
    if is_float(first) || is_float(last) {
        let numbers = first.to_float().zip(last.to_float());
        let (first, last) = numbers.ok_or("expects numbers")?;
        return Ok(Value::Float(float_op(first, last)));
    }
    let number = |at| match args.value(at) {
        Value::String(_) => Err("expects numbers; use parseInt to convert a string".to_owned()),
        _ => args.number(at),
    };
    int_op(number(1)?, number(0)?)
        .map(Value::Int)
        .ok_or_else(|| "division by zero or integer overflow".to_owned())
}
