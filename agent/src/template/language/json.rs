//! JSON conversion for templates. The output matches Go's encoder.

use std::fmt::Write as _;
use std::sync::Arc;

use gotmpl::Value;

/// Converts JSON to a template value.
pub fn read(value: &serde_json::Value) -> Value {
    match value {
        serde_json::Value::Null => Value::Nil,
        serde_json::Value::Bool(value) => Value::Bool(*value),
        serde_json::Value::Number(number) => {
            let integer = number.as_i64().map(Value::Int);
            let integer = integer.or_else(|| number.as_u64().map(Value::Uint));
            integer.unwrap_or_else(|| Value::Float(number.as_f64().unwrap_or_default()))
        }
        serde_json::Value::String(text) => Value::from(text.as_str()),
        serde_json::Value::Array(list) => Value::List(list.iter().map(read).collect()),
        serde_json::Value::Object(map) => {
            let entries = map
                .iter()
                .map(|(key, value)| (Arc::from(&**key), read(value)));
            Value::Map(Arc::new(entries.collect()))
        }
    }
}

pub(super) fn write(value: &Value, pretty: bool, escape: bool) -> String {
    let mut out = Writer {
        text: String::new(),
        pretty,
        escape,
    };
    out.value(value, 0);
    out.text
}

struct Writer {
    text: String,
    pretty: bool,
    escape: bool,
}

impl Writer {
    fn value(&mut self, value: &Value, depth: usize) {
        match value {
            Value::Nil | Value::Function(_) => self.text.push_str("null"),
            Value::Float(number) => self.text.push_str(&float(*number)),
            Value::String(text) => self.string(text),
            Value::List(list) => {
                let write = |out: &mut Self, value: &Value| out.value(value, depth + 1);
                self.delimited('[', list.iter(), ']', depth, write);
            }
            Value::Map(map) => {
                let space = if self.pretty { ": " } else { ":" };
                self.delimited('{', map.iter(), '}', depth, |out, (key, value)| {
                    out.string(key);
                    out.text.push_str(space);
                    out.value(value, depth + 1);
                });
            }
            scalar => {
                // Writing to a `String` cannot fail.
                let _ = write!(self.text, "{scalar}");
            }
        }
    }

    fn delimited<T>(
        &mut self,
        open: char,
        items: impl ExactSizeIterator<Item = T>,
        close: char,
        depth: usize,
        write: impl Fn(&mut Self, T),
    ) {
        self.text.push(open);
        let is_empty = items.len() == 0;
        for (at, item) in items.enumerate() {
            if at > 0 {
                self.text.push(',');
            }
            self.line(depth + 1);
            write(self, item);
        }
        if !is_empty {
            self.line(depth);
        }
        self.text.push(close);
    }

    fn line(&mut self, depth: usize) {
        if self.pretty {
            self.text.push('\n');
            self.text.extend(std::iter::repeat_n("  ", depth));
        }
    }

    fn string(&mut self, text: &str) {
        let quoted = serde_json::Value::from(text).to_string();
        for character in quoted.chars() {
            let escaped = match character {
                '<' | '>' | '&' => self.escape,
                '\u{2028}' | '\u{2029}' => true,
                _ => false,
            };
            match escaped {
                true => {
                    let _ = write!(self.text, "\\u{:04x}", u32::from(character));
                }
                false => self.text.push(character),
            }
        }
    }
}

/// Formats a float as Go does: without a zero fraction, and with an exponent if very large or
/// small.
pub(super) fn float(number: f64) -> String {
    let size = number.abs();
    if size != 0.0 && !(1e-6..1e21).contains(&size) {
        let text = format!("{number:e}");
        return match text.contains("e-") {
            true => text,
            false => text.replace('e', "e+"),
        };
    }
    number.to_string()
}
