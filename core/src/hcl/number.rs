//! Parses number literals in HCL and JSON.

/// The value of a number literal.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Scalar {
    /// An integer.
    Integer(i128),
    /// A finite floating-point number.
    Float(f64),
}

/// Parses a number such as `12`, `-3`, `0x1F`, `017` (octal), `1.5` or `2e3`. Returns `None` for
/// anything else.
pub fn number(text: &str) -> Option<Scalar> {
    let (negative, digits) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text),
    };
    if !digits.starts_with(|c: char| c.is_ascii_digit() || c == '.') {
        return None;
    }

    let hex = digits
        .strip_prefix("0x")
        .or_else(|| digits.strip_prefix("0X"));
    let integer = match (hex, digits.strip_prefix('0')) {
        (Some(hex), _) => Some(unsigned(hex, 16)?),
        (None, Some(octal)) if !octal.is_empty() && all_digits(octal) => Some(unsigned(octal, 8)?),
        _ if all_digits(digits) => unsigned(digits, 10),
        _ => None,
    };

    match integer {
        Some(integer) if negative => Some(Scalar::Integer(-integer)),
        Some(integer) => Some(Scalar::Integer(integer)),
        None => {
            let float: f64 = text.parse().ok()?;
            float.is_finite().then_some(Scalar::Float(float))
        }
    }
}

fn all_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

fn unsigned(digits: &str, base: u32) -> Option<i128> {
    // `from_str_radix` would accept a second sign.
    let is_valid = !digits.is_empty() && digits.chars().all(|c| c.is_digit(base));
    is_valid
        .then(|| i128::from_str_radix(digits, base).ok())
        .flatten()
}
