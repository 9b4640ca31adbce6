//! Reads JSON with jiter. It enforces limits so that a small input cannot expand in memory, and
//! returns slices of the original text. It gives no special meaning to any key or string.
//!
//! jiter unescapes strings in a buffer that is not zeroized.

use std::borrow::Cow;

use jiter::{Jiter, JiterError, JiterErrorType, JsonErrorType, JsonValue, Peek};
use tenure_core::policy::{Number, Value};

/// Limits on a JSON document.
#[derive(Clone, Copy)]
pub(crate) struct Bounds {
    /// Maximum nesting depth of objects and arrays.
    pub levels: usize,
    /// Maximum number of values, including the top-level one.
    pub values: usize,
    /// Maximum number of strings, including keys.
    pub strings: usize,
    /// Maximum length of one number.
    pub number_bytes: usize,
}

impl Bounds {
    /// No limits, for JSON that has already been checked.
    pub const NONE: Self = Self {
        levels: usize::MAX,
        values: usize::MAX,
        strings: usize::MAX,
        number_bytes: usize::MAX,
    };
}

/// A JSON parse error. It never includes any of the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JsonError {
    /// The input is not valid JSON at this byte offset.
    Malformed(usize),
    /// A number is out of range, or a string has an invalid escape, at this byte offset.
    InvalidValue(usize),
    /// The input exceeds the named limit.
    LimitExceeded(&'static str, usize),
}
use JsonError::{InvalidValue, LimitExceeded, Malformed};

type Result<T> = std::result::Result<T, JsonError>;

/// A single-pass JSON reader.
pub(crate) struct Reader<'a> {
    text: &'a str,
    parser: Jiter<'a>,
    /// The offset in `text` at which the parser's input starts.
    parser_start: usize,
    bounds: Bounds,
    /// The remaining allowance under each limit.
    remaining: Bounds,
}

impl<'a> Reader<'a> {
    /// Reads a document that consists of exactly one value.
    pub fn read<T>(
        text: &'a str,
        bounds: Bounds,
        value: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let mut reader = Self {
            text,
            parser: Jiter::new(text),
            parser_start: 0,
            bounds,
            remaining: bounds,
        };
        let value = value(&mut reader)?;

        reader.parse(Jiter::finish)?;
        Ok(value)
    }

    /// Skips whitespace and returns the start of the next value.
    pub fn peek(&mut self) -> Result<Peek> {
        self.parse(Jiter::peek)
    }

    /// Reads a value and also returns its raw text.
    pub fn with_text<T>(
        &mut self,
        value: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<(&'a str, T)> {
        self.peek()?;
        let start = self.offset();
        let value = value(self)?;

        let text = self.text.get(start..self.offset());
        Ok((text.ok_or(Malformed(start))?, value))
    }

    /// Reads a value in the form that policies compare. Objects are validated, but their contents
    /// are dropped because policies do not inspect them.
    pub fn value(&mut self) -> Result<Value<'a>> {
        Ok(match self.peek()? {
            Peek::Object => {
                self.object(|reader, _| reader.value().map(drop))?;
                Value::Map(Default::default())
            }
            Peek::Array => {
                let mut items = Vec::new();
                self.array(|reader| {
                    items.push(reader.value()?);
                    Ok(())
                })?;
                Value::List(items)
            }
            Peek::String => Value::Text(self.string()?),
            Peek::Null => self.skip().map(|()| Value::Null)?,
            first @ (Peek::True | Peek::False) => {
                self.skip().map(|()| Value::Bool(first == Peek::True))?
            }
            // Parse from the digits, so that an integer too large for a float keeps its exact
            // value.
            _ => Value::Number(Number::parse(self.number()?).ok_or(InvalidValue(self.offset()))?),
        })
    }

    /// Skips a value.
    pub fn skip(&mut self) -> Result<()> {
        match self.peek()? {
            Peek::Object => self.object(|reader, _| reader.skip()),
            Peek::Array => self.array(Self::skip),
            Peek::String => {
                self.count_value()?;
                self.count_string()?;
                self.parse(|parser| parser.known_bytes().map(drop))
            }
            Peek::True | Peek::False | Peek::Null => {
                self.count_value()?;
                self.parse(Jiter::next_skip)
            }
            _ => self.number().map(drop),
        }
    }

    /// Reads an object. `field` receives each name and must consume its value.
    pub fn object(&mut self, mut field: impl FnMut(&mut Self, String) -> Result<()>) -> Result<()> {
        self.nested(Peek::Object, |reader| {
            let mut next = reader.parse(|parser| Ok(parser.known_object()?.map(str::to_owned)))?;
            while let Some(name) = next {
                reader.count_string()?;
                field(reader, name)?;
                next = reader.parse(|parser| Ok(parser.next_key()?.map(str::to_owned)))?;
            }
            Ok(())
        })
    }

    /// Reads an array. `item` must consume each value.
    pub fn array(&mut self, mut item: impl FnMut(&mut Self) -> Result<()>) -> Result<()> {
        self.nested(Peek::Array, |reader| {
            let mut next = reader.parse(Jiter::known_array)?;
            while next.is_some() {
                item(reader)?;
                next = reader.parse(Jiter::array_step)?;
            }
            Ok(())
        })
    }

    fn nested(&mut self, kind: Peek, members: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        self.start_value(kind)?;
        let levels = self.remaining.levels;
        self.remaining.levels = decrement(levels, "levels", self.bounds.levels)?;

        members(self)?;
        self.remaining.levels = levels;
        Ok(())
    }

    /// Reads a string and returns its unescaped contents.
    pub fn string(&mut self) -> Result<Cow<'a, str>> {
        self.start_value(Peek::String)?;
        self.count_string()?;

        match self.parse(Jiter::next_value)? {
            JsonValue::Str(text) => Ok(text),
            _ => Err(Malformed(self.offset())),
        }
    }

    /// Reads a number and returns its raw text.
    fn number(&mut self) -> Result<&'a str> {
        self.count_value()?;
        let (digits, ()) = self.with_text(Self::skip_number)?;

        let bytes_max = self.bounds.number_bytes;
        if digits.len() > bytes_max {
            return Err(LimitExceeded("bytes in a number", bytes_max));
        }
        Ok(digits)
    }

    fn skip_number(&mut self) -> Result<()> {
        let start = self.offset();

        match self.parse(|parser| parser.next_number_bytes().map(drop)) {
            // jiter stops at 4,300 digits before the point. A stored number can have more, with a
            // negative exponent.
            Err(InvalidValue(_)) => {
                let number = self.text.get(start..).and_then(tenure_json::split_value);
                let (digits, _) = number.ok_or(Malformed(start))?;
                self.parser_start = start + digits.len();
                self.parser = Jiter::new(self.text.get(self.parser_start..).unwrap_or_default());
                Ok(())
            }
            result => result,
        }
    }

    /// Counts the next value, and fails unless it is of this kind.
    fn start_value(&mut self, kind: Peek) -> Result<()> {
        self.count_value()?;
        if self.peek()? != kind {
            return Err(Malformed(self.offset()));
        }
        Ok(())
    }

    fn count_value(&mut self) -> Result<()> {
        self.remaining.values = decrement(self.remaining.values, "values", self.bounds.values)?;
        Ok(())
    }

    fn count_string(&mut self) -> Result<()> {
        self.remaining.strings = decrement(self.remaining.strings, "strings", self.bounds.strings)?;
        Ok(())
    }

    fn offset(&self) -> usize {
        self.parser_start + self.parser.current_index()
    }

    /// Runs one step of the parser, and converts its error.
    fn parse<T>(
        &mut self,
        step: impl FnOnce(&mut Jiter<'a>) -> std::result::Result<T, JiterError>,
    ) -> Result<T> {
        step(&mut self.parser).map_err(|error| {
            let offset = self.parser_start + error.index;
            match error.error_type {
                JiterErrorType::JsonError(
                    JsonErrorType::InvalidEscape
                    | JsonErrorType::LoneLeadingSurrogateInHexEscape
                    | JsonErrorType::UnexpectedEndOfHexEscape
                    | JsonErrorType::NumberOutOfRange,
                ) => InvalidValue(offset),
                _ => Malformed(offset),
            }
        })
    }
}

fn decrement(remaining: usize, limit_name: &'static str, bound: usize) -> Result<usize> {
    remaining
        .checked_sub(1)
        .ok_or(LimitExceeded(limit_name, bound))
}

#[cfg(test)]
mod tests {
    use serde_json::Value as Other;

    use super::*;

    const BOUNDS: Bounds = Bounds {
        levels: 8,
        values: 100,
        strings: 50,
        number_bytes: 20,
    };

    fn read(text: &str) -> Result<Value<'_>> {
        Reader::read(text, BOUNDS, Reader::value)
    }

    /// Converts a `serde_json` value to the form that policies compare.
    fn to_policy_value(value: Other) -> Value<'static> {
        match value {
            Other::Null => Value::Null,
            Other::Bool(boolean) => Value::Bool(boolean),
            Other::Number(number) => Value::Number(Number::parse(&number.to_string()).unwrap()),
            Other::String(text) => Value::Text(text.into()),
            Other::Array(items) => Value::List(items.into_iter().map(to_policy_value).collect()),
            Other::Object(_) => Value::Map(Default::default()),
        }
    }

    #[test]
    fn reader_agrees_with_serde_json() {
        for text in [
            "null",
            " true ",
            "[]",
            "{}",
            "[1,2 , 3]",
            r#"{"a":{"b":[null,false,"x"]}}"#,
            r#""\u00e4\n\ud83d\ude00""#,
            "-0.5e+10",
            r#"{"a":"\"]}"}"#,
        ] {
            let other = serde_json::from_str(text).unwrap();
            assert!(read(text) == Ok(to_policy_value(other)), "{text}");
        }
        for text in [
            "",
            " ",
            "{",
            "[",
            "[1,]",
            "{,}",
            r#"{"a"}"#,
            r#"{"a":}"#,
            r#"{"a":1,}"#,
            "{a:1}",
            "nul",
            "truex",
            "01",
            "1.",
            ".5",
            "+1",
            "1e",
            "--1",
            "1e+",
            r#"""#,
            r#""\"#,
            r#""\x""#,
            r#""\ud800""#,
            "\"\n\"",
            "{}{}",
            "[] x",
            "1 2",
            "\u{a0}1",
            "NaN",
            "'a'",
            "// c\n1",
        ] {
            assert!(read(text).is_err(), "{text}");
            assert!(Reader::read(text, BOUNDS, Reader::skip).is_err(), "{text}");
            assert!(serde_json::from_str::<Other>(text).is_err());
        }
    }

    /// Randomly mutated documents are accepted or rejected exactly as `serde_json` does.
    #[test]
    fn reader_agrees_with_serde_json_on_mutated_input() {
        const BYTES: &[u8] = b"{}[]:,\"\\ \n-+.01289aeEnulltrfsu\x00\x7f";
        let base: &[u8] =
            br#"[1,-2.5,"x\u00e4\\",{"b":null,"d":["\ud83d\ude00"]},true,[[],{}],0,"y"]"#;
        let mut state = 0x9e37_79b9_7f4a_7c15_u64;
        let mut next = |below: usize| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            usize::try_from(state % below as u64).unwrap()
        };
        let (mut good, mut bad) = (0, 0);
        for _ in 0..50_000 {
            let mut bytes = base.to_vec();
            for _ in 0..=next(3) {
                let (at, byte) = (next(bytes.len()), BYTES[next(BYTES.len())]);
                match next(3) {
                    0 => bytes[at] = byte,
                    1 => bytes.insert(at, byte),
                    _ => drop(bytes.remove(at)),
                }
            }
            let text = String::from_utf8(bytes).unwrap();
            let value = Reader::read(&text, Bounds::NONE, Reader::value);
            let skipped = Reader::read(&text, Bounds::NONE, Reader::skip);
            match serde_json::from_str::<Other>(&text) {
                Ok(other) => {
                    assert!(value == Ok(to_policy_value(other)), "{text}");
                    assert!(skipped.is_ok(), "{text}");
                    good += 1;
                }
                Err(_) => {
                    assert!(value.is_err(), "{text}");
                    bad += 1;
                }
            }
        }
        assert!(
            good > 1_000 && bad > 1_000,
            "too few valid ({good}) or invalid ({bad}) samples"
        );
    }

    #[test]
    fn numbers_keep_their_digits() {
        for digits in [
            "12345678901234567890123",
            "9007199254740993",
            "-0",
            "0.10",
            "1E400",
        ] {
            assert_eq!(
                Reader::read(digits, Bounds::NONE, Reader::number),
                Ok(digits)
            );
        }
        // Policies cannot compare a number of this size.
        assert!(matches!(read("1E400"), Err(InvalidValue(_))));
    }

    #[test]
    fn a_number_in_range_may_have_thousands_of_digits() {
        let one = format!("1{}e-5000", "0".repeat(5_000));
        let text = format!("[{one} ,{one}, \"x\"]");
        assert_eq!(crate::json::items(&text), Some(vec![&*one, &*one, "\"x\""]));

        let value = Reader::read(&one, Bounds::NONE, Reader::value);
        assert!(value == Ok(Value::Number(Number::integer(1))));

        let malformed = format!("[{one},x]");
        let result = Reader::read(&malformed, Bounds::NONE, Reader::skip);
        assert_eq!(result, Err(Malformed(malformed.len() - 2)));
    }

    #[test]
    fn levels_values_strings_and_digits_are_bounded() {
        let nested = |n: usize| format!("{}{}", "[".repeat(n), "]".repeat(n));
        let list = |n: usize, limit_name: &str| format!("[{}]", vec![limit_name; n].join(","));
        let keys = |n: usize| format!("{{{}}}", vec!["\"k\":0"; n].join(","));
        for (good, bad, limit_name) in [
            (nested(8), nested(9), "levels"),
            (nested(8), "[".repeat(1 << 20), "levels"),
            (nested(8), r#"{"a":"#.repeat(100_000), "levels"),
            (list(99, "[]"), list(100, "[]"), "values"),
            (list(50, "\"\""), list(51, "\"\""), "strings"),
            (keys(50), keys(51), "strings"),
            ("1".repeat(20), "1".repeat(21), "bytes in a number"),
        ] {
            for read in [
                |text: &str| read(text).map(drop),
                |text: &str| Reader::read(text, BOUNDS, Reader::skip),
            ] {
                assert_eq!(read(&good), Ok(()), "{limit_name}");
                let result = read(&bad);
                assert!(
                    matches!(result, Err(JsonError::LimitExceeded(limit, _)) if limit == limit_name)
                );
            }
        }
    }

    #[test]
    fn raw_text_is_preserved() {
        let mut found = Vec::new();
        let text = r#" { "a" : [ 1 , 2.50 ] , "\u0062":"\u0062" , "a": null } "#;
        let fields = |reader: &mut Reader<'_>| {
            reader.object(|reader, name| {
                found.push((name, reader.with_text(Reader::skip)?.0.to_owned()));
                Ok(())
            })
        };
        assert!(Reader::read(text, BOUNDS, fields).is_ok());
        let expected = [("a", "[ 1 , 2.50 ]"), ("b", r#""\u0062""#), ("a", "null")];
        let found: Vec<_> = found
            .iter()
            .map(|(name, text)| (&**name, &**text))
            .collect();
        assert_eq!(found, expected);
    }
}
