//! Go's `fmt.Sprintf` for template values. The `gotmpl` crate formats the numbers.

use std::cell::Cell;
use std::sync::LazyLock;

use gotmpl::Template;
use regex::Regex;

use super::bytes;
use super::value::Value;
use crate::limits::TEMPLATE_BYTES_MAX;

/// The largest width or precision that `gotmpl` supports.
const WIDTH_MAX: usize = 65_535;

/// One formatting directive, such as `%-8.3s`.
struct Directive<'a> {
    flags: &'a str,
    width: usize,
    precision: Option<usize>,
    verb: char,
}

/// The remaining format string, and the position of the next argument.
struct Parser<'a> {
    rest: &'a str,
    values: &'a [Value],
    next: usize,
    has_explicit_index: bool,
}

pub(super) fn format(format: &str, values: &[Value]) -> Result<String, String> {
    let mut parser = Parser {
        rest: format,
        values,
        next: 0,
        has_explicit_index: false,
    };

    let mut output = String::new();
    while let Some((literal, rest)) = parser.rest.split_once('%') {
        output.push_str(literal);
        parser.rest = rest;

        let formatted = match parser.directive()? {
            None => "%!(NOVERB)".to_owned(),
            Some(Directive { verb: '%', .. }) => "%".to_owned(),
            Some(directive) => match parser.argument() {
                Some(value) => directive.format(value)?,
                None => format!("%!{}(MISSING)", directive.verb),
            },
        };
        output.push_str(&formatted);
        if output.len() > TEMPLATE_BYTES_MAX {
            // The caller reports that the result is too long.
            return Ok(output);
        }
    }
    output.push_str(parser.rest);

    let unused = values.get(parser.next..).unwrap_or_default();
    if !unused.is_empty() && !parser.has_explicit_index {
        let unused: Vec<_> = unused.iter().map(with_type).collect();
        output.push_str(&format!("%!(EXTRA {})", unused.join(", ")));
    }

    Ok(output)
}

impl<'a> Parser<'a> {
    fn directive(&mut self) -> Result<Option<Directive<'a>>, String> {
        let flags = self.take_while(|character| "+-# 0".contains(character));
        let width = self.number()?.unwrap_or_default();
        let precision = if self.skip('.') {
            Some(self.number()?.unwrap_or_default())
        } else {
            None
        };
        self.argument_index()?;
        let mut characters = self.rest.chars();
        let verb = characters.next();
        self.rest = characters.as_str();
        Ok(verb.map(|verb| Directive {
            flags,
            width,
            precision,
            verb,
        }))
    }

    fn take_while(&mut self, accepts: impl Fn(char) -> bool) -> &'a str {
        let end = self.rest.find(|character| !accepts(character));
        let (taken, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        taken
    }

    fn skip(&mut self, character: char) -> bool {
        let rest = self.rest.strip_prefix(character);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn argument(&mut self) -> Option<&'a Value> {
        self.next += 1;
        self.values.get(self.next - 1)
    }

    /// Parses an explicit argument index, such as `[2]`.
    fn argument_index(&mut self) -> Result<(), String> {
        if self.skip('[') {
            let index = self.take_while(|character| character.is_ascii_digit());
            let index = index
                .parse()
                .ok()
                .filter(|index| (1..=self.values.len()).contains(index));
            self.next = index
                .filter(|_| self.skip(']'))
                .ok_or("invalid argument index")?
                - 1;
            self.has_explicit_index = true;
        }
        Ok(())
    }

    /// Parses a width or precision: digits, or `*` for the next argument.
    fn number(&mut self) -> Result<Option<usize>, String> {
        self.argument_index()?;
        let digits = if self.skip('*') {
            self.argument().unwrap_or(&Value::NULL).to_string()
        } else {
            self.take_while(|character| character.is_ascii_digit())
                .to_owned()
        };
        match digits.parse() {
            Ok(number @ 0..=WIDTH_MAX) => Ok(Some(number)),
            _ if digits.is_empty() => Ok(None),
            _ => Err(format!(
                "a width or precision must be between 0 and {WIDTH_MAX}"
            )),
        }
    }
}

impl Directive<'_> {
    fn format(&self, value: &Value) -> Result<String, String> {
        match (self.verb, value) {
            ('T', _) => Ok(self.pad(value.type_name())),
            ('v', Value::List(_) | Value::Map(_) | Value::Struct(_))
                if self.flags.contains('#') =>
            {
                Err("%#v is not supported for lists and maps; use toJSON".to_owned())
            }
            (verb, Value::Nil(_)) if verb != 'v' => Ok(format!("%!{verb}(<nil>)")),
            _ => Ok(self.format_scalars(value)),
        }
    }

    /// Formats each scalar in a value, until the result is so long that the caller rejects it.
    fn format_scalars(&self, value: &Value) -> String {
        let bytes = Cell::new(0);

        value.format_with(&|scalar| {
            if bytes.get() > TEMPLATE_BYTES_MAX {
                return String::new();
            }

            let text = self.format_scalar(scalar);
            bytes.set(bytes.get() + text.len());
            text
        })
    }

    fn format_scalar(&self, value: &Value) -> String {
        let is_text = matches!(value, Value::String(_) | Value::Number(_) | Value::Time(_));
        let truncated = || -> String {
            let text = value.to_string();
            text.chars()
                .take(self.precision.unwrap_or(usize::MAX))
                .collect()
        };

        let number = value.to_numeric();
        match (self.verb, value) {
            (_, Value::Nil(_)) | ('t' | 'v', Value::Bool(_)) => self.pad(&value.to_string()),
            ('v', _) if is_text && self.flags.contains('#') => self.pad(&quote(&truncated())),
            ('v', Value::Float(_)) if self.precision.is_some() => self.format_number('g', value),
            // Go rejects a number for `%s`. It is accepted here, as `parseJSON` returns integers.
            ('s' | 'v', _) if is_text || number.is_some() => self.pad(&truncated()),
            ('q', _) if is_text => self.pad(&quote(&truncated())),
            ('x', _) if is_text => self.pad(&hex::encode(bytes::from_text(&truncated()))),
            ('X', _) if is_text => self.pad(&hex::encode_upper(bytes::from_text(&truncated()))),
            (verb, _) => match number {
                Some(number) => self.format_number(verb, &number),
                None => format!("%!{verb}({})", with_type(value)),
            },
        }
    }

    fn format_number(&self, verb: char, number: &Value) -> String {
        static PRINTF: LazyLock<Option<Template>> = LazyLock::new(|| {
            Template::new("")
                .parse("{{printf (index . 0) (index . 1)}}")
                .ok()
        });

        let width = if self.width > 0 {
            self.width.to_string()
        } else {
            String::new()
        };
        let precision = self
            .precision
            .map(|digits| format!(".{digits}"))
            .unwrap_or_default();
        let format = format!("%{}{width}{precision}{verb}", self.flags);

        let argument = match number {
            Value::Int(number) => gotmpl::Value::Int(*number),
            Value::Uint(number) => gotmpl::Value::Uint(*number),
            Value::Float(number) if "eEfgG".contains(verb) => gotmpl::Value::Float(*number),
            other => return format!("%!{verb}({})", with_type(other)),
        };
        let arguments = gotmpl::Value::from(vec![format.into(), argument]);

        PRINTF
            .as_ref()
            .and_then(|printf| printf.execute_to_string(&arguments).ok())
            .unwrap_or_else(|| format!("%!{verb}({})", with_type(number)))
    }

    fn pad(&self, text: &str) -> String {
        let width = self.width;
        match (self.flags.contains('-'), self.flags.contains('0')) {
            (true, _) => format!("{text:<width$}"),
            (false, true) => format!("{text:0>width$}"),
            (false, false) => format!("{text:>width$}"),
        }
    }
}

fn with_type(value: &Value) -> String {
    match value {
        Value::Nil(_) => value.to_string(),
        _ => format!("{}={value}", value.type_name()),
    }
}

/// Returns a Go string literal, like `%q`.
pub(super) fn quote(text: &str) -> String {
    static ESCAPED: LazyLock<Option<Regex>> =
        LazyLock::new(|| Regex::new(r#"["\\]|[^\pL\pM\pN\pP\pS ]"#).ok());
    let escape = |found: &regex::Captures<'_>| -> String {
        found.get_match().as_str().chars().map(escape).collect()
    };
    let escaped = ESCAPED
        .as_ref()
        .map(|escaped| escaped.replace_all(text, escape));
    format!("\"{}\"", escaped.unwrap_or_default())
}

fn escape(character: char) -> String {
    let short = "\"\\\x07\x08\t\n\x0b\x0c\r"
        .chars()
        .zip("\"\\abtnvfr".chars())
        .find(|(raw, _)| *raw == character);
    match (short, bytes::raw_byte(character), u32::from(character)) {
        (Some((_, letter)), ..) => format!("\\{letter}"),
        (_, Some(byte), _) => format!("\\x{byte:02x}"),
        (.., code @ ..=0x7f) => format!("\\x{code:02x}"),
        (.., code @ ..=0xffff) => format!("\\u{code:04x}"),
        (.., code) => format!("\\U{code:08x}"),
    }
}
