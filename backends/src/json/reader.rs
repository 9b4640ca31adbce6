//! The JSON reader. It enforces limits so that a small input cannot expand in memory, and returns
//! slices of the original text. It gives no special meaning to any key or string.

use std::borrow::Cow;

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
    /// The input is not valid JSON.
    Malformed,
    /// The input contains a number that is out of range or a string with an invalid escape.
    InvalidValue,
    /// The input exceeds the named limit.
    LimitExceeded(&'static str, usize),
}
use JsonError::{InvalidValue, Malformed};

type Result<T> = std::result::Result<T, JsonError>;

/// A single-pass JSON reader.
pub(crate) struct Reader<'a> {
    rest: &'a str,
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
            rest: text,
            bounds,
            remaining: bounds,
        };
        let value = value(&mut reader)?;
        match reader.peek() {
            None => Ok(value),
            Some(_) => Err(Malformed),
        }
    }

    /// Returns the part of a document that is read before the first error.
    pub fn readable_prefix(text: &'a str, bounds: Bounds) -> &'a str {
        let mut reader = Self {
            rest: text,
            bounds,
            remaining: bounds,
        };
        if reader.skip().is_ok() {
            reader.peek();
        }
        text.strip_suffix(reader.rest).unwrap_or_default()
    }

    /// Skips whitespace and returns the next byte.
    pub fn peek(&mut self) -> Option<u8> {
        self.rest = self.rest.trim_start_matches([' ', '\t', '\n', '\r']);
        self.rest.bytes().next()
    }

    /// Consumes `byte` if it is next.
    fn consume_if_next(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        if is_next {
            self.rest = self.rest.get(1..).unwrap_or_default();
        }
        is_next
    }

    fn expect(&mut self, byte: u8) -> Result<()> {
        self.consume_if_next(byte).then_some(()).ok_or(Malformed)
    }

    fn consume_bytes(&mut self, at: usize) -> Result<&'a str> {
        let (before, after) = self.rest.split_at_checked(at).ok_or(Malformed)?;
        self.rest = after;
        Ok(before)
    }

    /// Reads a value and also returns its raw text.
    pub fn with_text<T>(
        &mut self,
        value: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<(&'a str, T)> {
        self.peek();
        let text = self.rest;
        let value = value(self)?;
        let length = text.len().saturating_sub(self.rest.len());
        Ok((text.get(..length).unwrap_or_default(), value))
    }

    /// Reads a value in the form that policies compare. Objects are validated, but their contents
    /// are dropped because policies do not inspect them.
    pub fn value(&mut self) -> Result<Value<'a>> {
        Ok(match self.peek() {
            Some(b'{') => {
                self.object(|reader, _| reader.value().map(drop))?;
                Value::Map(Default::default())
            }
            Some(b'[') => {
                let mut items = Vec::new();
                self.array(|reader| {
                    items.push(reader.value()?);
                    Ok(())
                })?;
                Value::List(items)
            }
            Some(b'"') => Value::Text(self.string()?),
            Some(b't' | b'f' | b'n') => match self.keyword()? {
                "true" => Value::Bool(true),
                "false" => Value::Bool(false),
                _ => Value::Null,
            },
            // Parse from the digits, so that an integer too large for a float keeps its exact
            // value.
            _ => Value::Number(Number::parse(self.number()?).ok_or(InvalidValue)?),
        })
    }

    /// Skips a value.
    pub fn skip(&mut self) -> Result<()> {
        match self.peek() {
            Some(b'{') => self.object(|reader, _| reader.skip()),
            Some(b'[') => self.array(Self::skip),
            Some(b'"') => self.string().map(drop),
            Some(b't' | b'f' | b'n') => self.keyword().map(drop),
            _ => self.number().map(drop),
        }
    }

    /// Reads an object. `field` receives each name and must consume its value.
    pub fn object(&mut self, mut field: impl FnMut(&mut Self, String) -> Result<()>) -> Result<()> {
        self.nested(b'{', b'}', |reader| {
            let name = reader.string_literal()?.into_owned();
            reader.expect(b':')?;
            field(reader, name)
        })
    }

    /// Reads an array. `item` must consume each value.
    pub fn array(&mut self, item: impl FnMut(&mut Self) -> Result<()>) -> Result<()> {
        self.nested(b'[', b']', item)
    }

    fn nested(
        &mut self,
        open: u8,
        close: u8,
        mut part: impl FnMut(&mut Self) -> Result<()>,
    ) -> Result<()> {
        self.count_value()?;
        self.expect(open)?;
        let levels = self.remaining.levels;
        self.remaining.levels = decrement(levels, "levels", self.bounds.levels)?;
        if !self.consume_if_next(close) {
            loop {
                part(self)?;
                if self.consume_if_next(close) {
                    break;
                }
                self.expect(b',')?;
            }
        }
        self.remaining.levels = levels;
        Ok(())
    }

    /// Reads a string and returns its unescaped contents.
    pub fn string(&mut self) -> Result<Cow<'a, str>> {
        self.count_value()?;
        self.string_literal()
    }

    fn count_value(&mut self) -> Result<()> {
        self.remaining.values = decrement(self.remaining.values, "values", self.bounds.values)?;
        Ok(())
    }

    fn string_literal(&mut self) -> Result<Cow<'a, str>> {
        if self.peek() != Some(b'"') {
            return Err(Malformed);
        }
        self.remaining.strings = decrement(self.remaining.strings, "strings", self.bounds.strings)?;

        let bytes = self.rest.as_bytes();
        let mut end = 1;
        let mut has_no_escapes = true;
        loop {
            end += plain_prefix_len(bytes.get(end..).unwrap_or_default());
            match bytes.get(end) {
                Some(b'"') => break,
                Some(b'\\') => {
                    has_no_escapes = false;
                    end += 2;
                }
                _ => return Err(Malformed),
            }
        }

        let string_literal = self.consume_bytes(end + 1)?;
        match string_literal.get(1..end).filter(|_| has_no_escapes) {
            Some(text) => Ok(Cow::Borrowed(text)),
            // `serde_json` handles escapes and surrogate pairs.
            None => serde_json::from_str(string_literal)
                .map(Cow::Owned)
                .map_err(|_| InvalidValue),
        }
    }

    /// Reads `true`, `false` or `null`.
    fn keyword(&mut self) -> Result<&'a str> {
        self.count_value()?;
        let mut words = ["true", "false", "null"].into_iter();
        let found = words.find(|word| self.rest.starts_with(word));
        self.consume_bytes(found.ok_or(Malformed)?.len())
    }

    /// Reads a number and returns its raw text.
    fn number(&mut self) -> Result<&'a str> {
        self.count_value()?;
        let is_number_char = |c: char| matches!(c, '0'..='9' | '-' | '+' | '.' | 'e' | 'E');
        let length = self
            .rest
            .find(|c| !is_number_char(c))
            .unwrap_or(self.rest.len());
        if length > self.bounds.number_bytes {
            return Err(JsonError::LimitExceeded(
                "bytes in a number",
                self.bounds.number_bytes,
            ));
        }
        let digits = self.consume_bytes(length)?;
        is_number(digits).then_some(digits).ok_or(Malformed)
    }
}

/// Returns the number of bytes before the first quote, backslash or control character.
fn plain_prefix_len(bytes: &[u8]) -> usize {
    const CHUNK_BYTES: usize = 16;
    let is_plain = |byte: &u8| (*byte >= b' ') & (*byte != b'"') & (*byte != b'\\');
    // Without an early exit, the compiler checks a chunk at once.
    let is_all_plain =
        |chunk: &&[u8; CHUNK_BYTES]| chunk.iter().fold(true, |all, byte| all & is_plain(byte));
    let start = bytes.as_chunks().0.iter().take_while(is_all_plain).count() * CHUNK_BYTES;
    start
        + bytes[start..]
            .iter()
            .take_while(|byte| is_plain(byte))
            .count()
}

fn decrement(remaining: usize, limit_name: &'static str, bound: usize) -> Result<usize> {
    remaining
        .checked_sub(1)
        .ok_or(JsonError::LimitExceeded(limit_name, bound))
}

/// Checks the grammar of RFC 8259: `-? (0 | [1-9][0-9]*) (. [0-9]+)? ([eE] [+-]? [0-9]+)?`.
fn is_number(text: &str) -> bool {
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let text = text.strip_prefix('-').unwrap_or(text);
    let (text, exponent) = match text.split_once(['e', 'E']) {
        Some((text, exponent)) => (text, exponent.strip_prefix(['+', '-']).unwrap_or(exponent)),
        None => (text, "0"),
    };
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let is_whole = digits(whole) && (whole == "0" || !whole.starts_with('0'));
    is_whole && digits(fraction) && digits(exponent)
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
    fn special_characters_are_found_anywhere_in_a_long_string() {
        for special in [
            "\"", "\\\"", "\\\\", "\\", "\\u00e9", "\n", "\u{1f}", "\u{7f}", "é",
        ] {
            for at in 0..=40 {
                let text = format!("\"{}{special}{}\"", "a".repeat(at), "a".repeat(40 - at));
                let expected = serde_json::from_str::<String>(&text).ok();
                let found = crate::json::string(&text);
                assert_eq!(found.as_deref(), expected.as_deref(), "{text}");
            }
        }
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
        assert!(read("1E400") == Err(InvalidValue));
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
