//! Sprig functions for numbers. They convert their arguments loosely: anything that is not a number
//! counts as 0.

use crate::limits::TEMPLATE_ITERATIONS_MAX;
use crate::template::language::call::{ANY, Args, Function, FunctionResult, function, list, text};
use crate::template::language::value::Value;

pub(crate) const FUNCTIONS: &[Function] = &[
    function(
        "sprig_int",
        (1, 1),
        "Converts a value to an integer, or returns 0 if it is not a number.",
        |_, args| Ok(Value::Int(to_integer(args.value(0)))),
    )
    .alias(&["sprig_int64"]),
    function(
        "sprig_float64",
        (1, 1),
        "Converts a value to a floating-point number, or returns 0.",
        |_, args| Ok(Value::Float(to_float(args.value(0)))),
    ),
    function(
        "sprig_atoi",
        (1, 1),
        "Parses a decimal integer, or returns 0.",
        |_, args| Ok(Value::Int(args.text(0)?.parse().unwrap_or_default())),
    ),
    function(
        "sprig_toDecimal",
        (1, 1),
        "Parses an octal integer, or returns 0.",
        |_, args| {
            Ok(Value::Int(
                i64::from_str_radix(&args.value(0).to_string(), 8).unwrap_or_default(),
            ))
        },
    ),
    function(
        "sprig_add",
        (0, ANY),
        "Returns the sum of integers.",
        |_, args| integers(args, i64::checked_add),
    ),
    function("sprig_add1", (1, 1), "Adds 1 to an integer.", |_, args| {
        integers(
            Args(&[args.value(0).clone(), Value::Int(1)]),
            i64::checked_add,
        )
    }),
    function(
        "sprig_sub",
        (2, 2),
        "`sprig_sub 5 2`: returns 3.",
        |_, args| integers(args, i64::checked_sub),
    ),
    function(
        "sprig_mul",
        (1, ANY),
        "Returns the product of integers.",
        |_, args| integers(args, i64::checked_mul),
    ),
    function(
        "sprig_div",
        (2, 2),
        "`sprig_div 9 2`: returns 4.",
        |_, args| integers(args, i64::checked_div),
    ),
    function(
        "sprig_mod",
        (2, 2),
        "`sprig_mod 9 2`: returns 1.",
        |_, args| integers(args, i64::checked_rem),
    ),
    function(
        "sprig_max",
        (1, ANY),
        "Returns the largest integer.",
        |_, args| integers(args, |a, b| Some(a.max(b))),
    )
    .alias(&["sprig_biggest"]),
    function(
        "sprig_min",
        (1, ANY),
        "Returns the smallest integer.",
        |_, args| integers(args, |a, b| Some(a.min(b))),
    ),
    function(
        "sprig_addf",
        (0, ANY),
        "Returns the sum of numbers, in decimal arithmetic: 0.1 and 0.2 give 0.3.",
        |_, args| decimals(args, Decimal::plus),
    ),
    function("sprig_add1f", (1, 1), "Adds 1 to a number.", |_, args| {
        decimals(Args(&[args.value(0).clone(), Value::Int(1)]), Decimal::plus)
    }),
    function(
        "sprig_subf",
        (1, ANY),
        "Subtracts the other numbers from the first.",
        |_, args| {
            decimals(args, |a, b| {
                a.plus(Decimal {
                    digits: -b.digits,
                    ..b
                })
            })
        },
    ),
    function(
        "sprig_mulf",
        (1, ANY),
        "Returns the product of numbers.",
        |_, args| decimals(args, Decimal::times),
    ),
    function(
        "sprig_divf",
        (1, ANY),
        "Divides the first number by the others, to 16 decimal places.",
        |_, args| decimals(args, Decimal::divided_by),
    ),
    function(
        "sprig_maxf",
        (1, ANY),
        "Returns the largest number.",
        |_, args| {
            Ok(Value::Float(
                args.0
                    .iter()
                    .map(to_float)
                    .fold(f64::NEG_INFINITY, f64::max),
            ))
        },
    ),
    function(
        "sprig_minf",
        (1, ANY),
        "Returns the smallest number.",
        |_, args| {
            Ok(Value::Float(
                args.0.iter().map(to_float).fold(f64::INFINITY, f64::min),
            ))
        },
    ),
    function("sprig_floor", (1, 1), "Rounds a number down.", |_, args| {
        Ok(Value::Float(to_float(args.value(0)).floor()))
    }),
    function("sprig_ceil", (1, 1), "Rounds a number up.", |_, args| {
        Ok(Value::Float(to_float(args.value(0)).ceil()))
    }),
    function(
        "sprig_round",
        (2, 3),
        "`sprig_round 1.256 2`: rounds to this many decimal places. A third argument replaces the threshold of 0.5.",
        |_, args| {
            let scale = 10_f64.powf(args.number(1)? as f64);
            let scaled = to_float(args.value(0)) * scale;
            let rounds_up = scaled.fract() >= args.value(2).to_float().unwrap_or(0.5);
            let rounded = if rounds_up {
                scaled.ceil()
            } else {
                scaled.floor()
            };
            Ok(Value::Float(rounded / scale))
        },
    ),
    function(
        "sprig_until",
        (1, 1),
        "`range sprig_until 3`: yields 0, 1, 2.",
        |_, args| {
            let end = args.number(0)?;
            list(steps(0, end, end.signum())?.into_iter().map(Value::Int))
        },
    ),
    function(
        "sprig_untilStep",
        (3, 3),
        "`range sprig_untilStep 2 8 3`: yields 2, 5.",
        |_, args| {
            list(
                steps(args.number(0)?, args.number(1)?, args.number(2)?)?
                    .into_iter()
                    .map(Value::Int),
            )
        },
    ),
    function(
        "sprig_seq",
        (1, 3),
        "`sprig_seq 3`, `sprig_seq 0 2 4`: returns `1 2 3`, or `0 2 4`.",
        |_, args| {
            let first = if args.len() == 1 { 1 } else { args.number(0)? };
            let last = args.number(args.len() - 1)?;
            let direction = if last < first { -1 } else { 1 };
            let step = if args.len() == 3 {
                args.number(1)?
            } else {
                direction
            };
            let numbers = steps(first, last.saturating_add(direction), step)?;
            text(
                numbers
                    .iter()
                    .map(i64::to_string)
                    .collect::<Vec<_>>()
                    .join(" "),
            )
        },
    ),
];

fn to_integer(value: &Value) -> i64 {
    match value {
        Value::Bool(value) => i64::from(*value),
        Value::Int(number) => *number,
        Value::Uint(number) => i64::try_from(*number).unwrap_or(i64::MAX),
        Value::Float(number) => *number as i64,
        Value::String(text) | Value::Number(text) => parse_integer(text).unwrap_or_default(),
        _ => 0,
    }
}

/// Parses a Go integer literal, such as `0x1f` or the octal `017`. It may end in `.0`.
fn parse_integer(text: &str) -> Option<i64> {
    let text = match text.split_once('.') {
        Some((whole, zeros)) if !zeros.is_empty() && zeros.bytes().all(|digit| digit == b'0') => {
            whole
        }
        _ => text,
    };
    let (sign, digits) = text.split_at(usize::from(text.starts_with(['+', '-'])));
    let digits = digits.replace('_', "").to_ascii_lowercase();
    let prefixes = [("0x", 16), ("0b", 2), ("0o", 8), ("0", 8), ("", 10)];
    let (digits, radix) = prefixes
        .into_iter()
        .find_map(|(prefix, radix)| Some((digits.strip_prefix(prefix)?, radix)))?;
    i64::from_str_radix(&format!("{sign}0{digits}"), radix).ok()
}

fn to_float(value: &Value) -> f64 {
    match value {
        Value::Bool(value) => f64::from(u8::from(*value)),
        Value::String(text) => text.replace('_', "").parse().unwrap_or_default(),
        other => other.to_float().unwrap_or_default(),
    }
}

fn integers(args: Args<'_>, operation: fn(i64, i64) -> Option<i64>) -> FunctionResult {
    let result = args
        .from(1)
        .iter()
        .map(to_integer)
        .try_fold(to_integer(args.value(0)), operation);
    result
        .map(Value::Int)
        .ok_or_else(|| "division by zero or integer overflow".to_owned())
}

/// Returns the numbers from `start` up to, but not including, `end`.
fn steps(start: i64, end: i64, step: i64) -> Result<Vec<i64>, String> {
    let is_before_end = |number: &i64| step > 0 && *number < end || step < 0 && *number > end;
    if is_before_end(&start) && start.abs_diff(end) / step.unsigned_abs() > TEMPLATE_ITERATIONS_MAX
    {
        return Err(format!(
            "exceeds the limit of {TEMPLATE_ITERATIONS_MAX} iterations"
        ));
    }
    let numbers = std::iter::successors(Some(start), |number| number.checked_add(step));
    Ok(numbers.take_while(is_before_end).collect())
}

fn decimals(args: Args<'_>, operation: fn(Decimal, Decimal) -> Option<Decimal>) -> FunctionResult {
    let apply = |result, next: &Value| operation(result, Decimal::new(next)?);
    let first = Decimal::new(args.value(0));
    let result = first.and_then(|first| args.from(1).iter().try_fold(first, apply));
    let result = result.and_then(|result| {
        format!("{}e{}", result.digits, result.exponent)
            .parse()
            .ok()
    });
    result
        .map(Value::Float)
        .ok_or_else(|| "division by zero, or a result with more than 38 digits".to_owned())
}

/// The number `digits` × 10^`exponent`.
#[derive(Clone, Copy)]
struct Decimal {
    digits: i128,
    exponent: i32,
}

impl Decimal {
    fn new(value: &Value) -> Option<Self> {
        let text = format!("{:e}", to_float(value));
        let (mantissa, exponent) = text.split_once('e')?;
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        Some(Self {
            digits: format!("{whole}{fraction}").parse().ok()?,
            exponent: exponent.parse::<i32>().ok()? - i32::try_from(fraction.len()).ok()?,
        })
    }

    /// Returns the digits of the same number with a smaller exponent.
    fn digits_at(self, exponent: i32) -> Option<i128> {
        self.digits
            .checked_mul(10_i128.checked_pow(self.exponent.abs_diff(exponent))?)
    }

    fn plus(self, other: Self) -> Option<Self> {
        let exponent = self.exponent.min(other.exponent);
        let digits = self
            .digits_at(exponent)?
            .checked_add(other.digits_at(exponent)?)?;
        Some(Self { digits, exponent })
    }

    fn times(self, other: Self) -> Option<Self> {
        Some(Self {
            digits: self.digits.checked_mul(other.digits)?,
            exponent: self.exponent.checked_add(other.exponent)?,
        })
    }

    fn divided_by(self, other: Self) -> Option<Self> {
        const PLACES: i32 = 16;
        let scaled = Self {
            exponent: self.exponent + PLACES,
            ..self
        };
        let common = scaled.exponent.min(other.exponent);
        let dividend = scaled.digits_at(common)?;
        let divisor = other.digits_at(common)?;
        // Round half away from zero.
        let doubled = dividend.checked_mul(2)?.checked_div(divisor)?;
        Some(Self {
            digits: doubled / 2 + doubled % 2,
            exponent: -PLACES,
        })
    }
}
