//! Parses a `.env` file.

use std::collections::{BTreeMap, BTreeSet};

use tenure_core::types::text::{BOM, without_bom};

use super::{is_name, warning};

const BLANKS: [char; 2] = [' ', '\t'];
const UNCLOSED: &str = "has a quote that is not closed";
const WRAPPED: &str = "seems to continue a base64 value; put the whole value in quotes";

/// The shortest line length at which common tools wrap base64.
const BASE64_LINE_MIN: usize = 60;

/// The contents of a file.
#[derive(Default)]
pub(crate) struct Import {
    /// Each key with its last value.
    pub values: BTreeMap<String, String>,
    pub(super) duplicates: BTreeSet<String>,
    /// The keys whose values have a reference that other readers expand.
    pub(super) references: BTreeSet<String>,
}

impl Import {
    /// Parses a file. The error names the first invalid line.
    pub fn parse(file: &str) -> Result<Self, String> {
        let line_end = if file.contains('\n') { "\r\n" } else { "\r" };
        let text = without_bom(file).replace(line_end, "\n");
        let mut reader = Reader { rest: &text };

        reader.assignments().map_err(|reason| {
            let line = 1 + text.matches('\n').count() - reader.rest.matches('\n').count();
            format!("line {line} {reason}")
        })
    }

    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let lists = [
            (
                "These keys are repeated, and their last value is used",
                &self.duplicates,
            ),
            (
                "These values refer to a variable or a command, which is stored as written and not expanded",
                &self.references,
            ),
        ];

        lists
            .into_iter()
            .filter_map(|(message, keys)| warning(message, &Vec::from_iter(keys.clone())))
    }
}

struct Value {
    text: String,
    has_reference: bool,
}

struct Reader<'a> {
    /// The unread text. After an error, it starts in the invalid line.
    rest: &'a str,
}

impl<'a> Reader<'a> {
    fn assignments(&mut self) -> Result<Import, &'static str> {
        let mut import = Import::default();
        while !self.rest.is_empty() {
            if self.skip_blank_line() {
                continue;
            }

            let key = self.key().ok_or("is not of the form KEY=value")?;
            let (first_line, _) = self.split_line();
            let value = self.value()?;

            // Part of a secret would become a key, which the audit log does not hash.
            if is_wrapped_base64(first_line, self.split_line().0) {
                return Err(WRAPPED);
            }

            if value.has_reference {
                import.references.insert(key.to_owned());
            } else {
                import.references.remove(key);
            }

            if import.values.insert(key.to_owned(), value.text).is_some() {
                import.duplicates.insert(key.to_owned());
            }
        }

        Ok(import)
    }

    /// Returns the rest of the current line, and the text after it.
    fn split_line(&self) -> (&'a str, &'a str) {
        self.rest.split_once('\n').unwrap_or((self.rest, ""))
    }

    /// Skips the rest of the line if it is blank or a comment, and returns whether it was.
    fn skip_blank_line(&mut self) -> bool {
        let (line, after) = self.split_line();
        let line = line.trim_start_matches(BLANKS);

        let is_blank = line.is_empty()
            || (line.starts_with('#') && !line.trim_end_matches('\r').contains('\r'));
        if is_blank {
            self.rest = after;
        }
        is_blank
    }

    /// Reads `KEY=` or `export KEY=`.
    fn key(&mut self) -> Option<&'a str> {
        let (before, after) = self.rest.split_once('=')?;
        let before = before.trim_matches(BLANKS);
        let key = match before.strip_prefix("export") {
            Some(key) if key.starts_with(BLANKS) => key.trim_start_matches(BLANKS),
            _ => before,
        };

        if !is_name(key) {
            return None;
        }

        self.rest = after;
        Some(key)
    }

    /// Reads a value and the rest of its last line.
    fn value(&mut self) -> Result<Value, &'static str> {
        let start = self.rest.trim_start_matches(BLANKS);
        let quoted = match start.split_at_checked(1) {
            Some(("'", inside)) => single_quoted(inside),
            Some(("\"", inside)) => double_quoted(inside),
            _ if self.split_line().0.trim_end_matches('\r').contains('\r') => {
                return Err("has a carriage return outside quotes");
            }
            _ => return Ok(self.unquoted()),
        };

        let (value, after) = quoted.ok_or(UNCLOSED)?;
        self.rest = after;
        if !self.skip_blank_line() {
            return Err("has text after its closing quote");
        }

        Ok(value)
    }

    fn unquoted(&mut self) -> Value {
        let (mut line, after) = self.split_line();
        self.rest = after;

        for comment in [" #", "\t#"] {
            line = line.split_once(comment).map_or(line, |(before, _)| before);
        }

        // This is the whitespace of JavaScript, in which the console is written.
        let text =
            line.trim_matches(|c: char| BOM.contains(c) || (c.is_whitespace() && c != '\u{85}'));
        Value {
            text: text.to_owned(),
            has_reference: text.contains('`')
                || text.split('$').skip(1).any(follows_dollar)
                || text.contains("$$"),
        }
    }
}

/// Returns whether `next_line` is the padded end of `value`, rather than an assignment.
fn is_wrapped_base64(value: &str, next_line: &str) -> bool {
    let [value, next_line] = [value, next_line].map(|text| text.trim_matches(BLANKS));
    let Some((key, rest)) = next_line.split_once('=') else {
        return false;
    };

    let is_base64 = [value, key].iter().all(|text| {
        !text.is_empty()
            && text
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "+/".contains(c))
    });
    let is_padding = match rest {
        "=" => true,
        // `NAME=` is an ordinary empty variable.
        "" => value.len() >= BASE64_LINE_MIN && key.contains(char::is_lowercase),
        _ => false,
    };

    is_base64 && is_padding && (value.len() + next_line.len()).is_multiple_of(4)
}

/// Reads up to the closing quote, and also returns the text after it.
fn single_quoted(inside: &str) -> Option<(Value, &str)> {
    let (text, after) = inside.split_once('\'')?;
    let value = Value {
        text: text.to_owned(),
        has_reference: false,
    };

    Some((value, after))
}

/// Like [`single_quoted`], and resolves escapes.
fn double_quoted(inside: &str) -> Option<(Value, &str)> {
    let mut characters = inside.chars();
    let mut text = String::new();
    let mut has_reference = false;

    loop {
        match characters.next()? {
            '"' => {
                return Some((
                    Value {
                        text,
                        has_reference,
                    },
                    characters.as_str(),
                ));
            }
            '\\' => match characters.next()? {
                'n' => text.push('\n'),
                'r' => text.push('\r'),
                't' => text.push('\t'),
                escaped @ ('\\' | '"' | '$' | '`') => text.push(escaped),
                other => text.extend(['\\', other]),
            },
            other => {
                has_reference |=
                    other == '`' || (other == '$' && follows_dollar(characters.as_str()));
                text.push(other);
            }
        }
    }
}

/// Returns whether a shell would substitute something for a `$` that precedes this text.
fn follows_dollar(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric() || "_{($".contains(c))
}
