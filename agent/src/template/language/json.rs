//! JSON conversion for templates. The output matches Go's encoder.

use std::fmt::Write as _;

use super::bytes;
use super::value::Value;
use crate::limits::TEMPLATE_VALUE_DEPTH_MAX;

/// Converts a document that a template parsed to a template value.
pub(super) fn read(value: &serde_json::Value) -> Value {
    match value {
        serde_json::Value::Null => Value::NULL,
        serde_json::Value::Bool(value) => Value::Bool(*value),
        serde_json::Value::Number(number) => number
            .as_i64()
            .map(Value::Int)
            .or_else(|| number.as_u64().map(Value::Uint))
            .unwrap_or_else(|| Value::Float(number.as_f64().unwrap_or_default())),
        serde_json::Value::String(text) => Value::from(text.as_str()),
        serde_json::Value::Array(list) => Value::List(list.iter().map(read).collect()),
        serde_json::Value::Object(map) => Value::Map(
            map.iter()
                .map(|(key, value)| (key.as_str(), read(value)))
                .collect(),
        ),
    }
}

pub(super) fn parse(text: &str) -> Option<Value> {
    serde_json::from_str(text).ok().as_ref().map(read)
}

/// Parses a server's response. Numbers keep their exact text, so `1.10` and a 30-digit ID are
/// rendered as they were stored.
pub fn parse_response(body: &[u8]) -> Option<Value> {
    read_exact(
        tenure_json::value(str::from_utf8(body).ok()?)?,
        TEMPLATE_VALUE_DEPTH_MAX,
    )
}

fn read_exact(json: &str, depth: usize) -> Option<Value> {
    let depth = depth.checked_sub(1)?;
    Some(match json.as_bytes().first()? {
        b'{' => {
            let entries = tenure_json::object(json)?;
            let entry = |(key, raw): (String, &str)| {
                Some((bytes::to_text(key.as_bytes()), read_exact(raw, depth)?))
            };
            Value::Map(entries.into_iter().map(entry).collect::<Option<_>>()?)
        }
        b'[' => {
            let items = tenure_json::items(json)?;
            Value::List(
                items
                    .into_iter()
                    .map(|raw| read_exact(raw, depth))
                    .collect::<Option<_>>()?,
            )
        }
        b'"' => Value::from(bytes::to_text(
            serde_json::from_str::<String>(json).ok()?.as_bytes(),
        )),
        b'n' => Value::NULL,
        b't' | b'f' => Value::Bool(json == "true"),
        _ => Value::Number(json.into()),
    })
}

pub(crate) fn write(value: &Value, pretty: bool, escape: bool) -> Result<String, String> {
    let mut out = Writer {
        text: String::new(),
        pretty,
        escape,
        is_valid: true,
    };
    out.value(value, 0);
    if out.is_valid {
        Ok(out.text)
    } else {
        Err("JSON cannot represent NaN or infinity".to_owned())
    }
}

struct Writer {
    text: String,
    pretty: bool,
    escape: bool,
    is_valid: bool,
}

impl Writer {
    fn value(&mut self, value: &Value, depth: usize) {
        match value {
            Value::Nil(_) => self.text.push_str("null"),
            Value::Float(number) => {
                self.is_valid &= number.is_finite();
                self.text.push_str(&float(*number));
            }
            Value::Time(time) => self.string(&time.to_rfc3339()),
            Value::String(text) => self.string(text),
            Value::List(list) => {
                let write = |out: &mut Self, value: &Value| out.value(value, depth + 1);
                self.delimited('[', list.iter(), ']', depth, write);
            }
            Value::Map(map) => {
                let entries = map.entries();
                self.object(entries.iter().map(|(key, value)| (&**key, value)), depth);
            }
            Value::Struct(_) if let Some(text) = value.field("String") => self.value(&text, depth),
            Value::Struct(fields) => {
                // Go encodes the empty lists of a response, which are nil slices, as null.
                let null = Value::NULL;
                let fields = fields.fields.iter().map(|(name, value)| match value {
                    Value::List(list) if list.is_empty() => (*name, &null),
                    _ => (*name, value),
                });
                self.object(fields, depth);
            }
            scalar => {
                // Writing to a `String` cannot fail.
                let _ = write!(self.text, "{scalar}");
            }
        }
    }

    fn object<'a>(
        &mut self,
        entries: impl ExactSizeIterator<Item = (&'a str, &'a Value)>,
        depth: usize,
    ) {
        let separator = if self.pretty { ": " } else { ":" };
        self.delimited('{', entries, '}', depth, |out, (key, value)| {
            out.string(key);
            out.text.push_str(separator);
            out.value(value, depth + 1);
        });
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
            if bytes::raw_byte(character).is_some() {
                self.text.push_str("\\ufffd");
            } else if escaped {
                let _ = write!(self.text, "\\u{:04x}", u32::from(character));
            } else {
                self.text.push(character);
            }
        }
    }
}

/// Formats a float as Go does: without a zero fraction, and with an exponent if very large or
/// small.
fn float(number: f64) -> String {
    let size = number.abs();
    if size != 0.0 && !(1e-6..1e21).contains(&size) {
        let text = format!("{number:e}");
        if text.contains("e-") {
            return text;
        }
        return text.replace('e', "e+");
    }
    number.to_string()
}
