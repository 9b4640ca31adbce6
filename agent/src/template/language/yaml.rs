//! A YAML encoder whose output matches Consul Template's, including quoting and line folding.

use std::cmp::Ordering;
use std::fmt::Write as _;
use std::sync::LazyLock;

use gotmpl::Value;
use regex::Regex;

use super::json;

/// Lines are folded at the first space after this column.
const COLUMNS: usize = 80;

pub(super) fn write(value: &Value) -> String {
    let mut out = String::new();
    node(&mut out, value, 0, false);
    out.trim().to_owned()
}

/// Writes a value, after a key if `after_key` is set. Nested content is indented by `indent`.
fn node(out: &mut String, value: &Value, indent: usize, after_key: bool) {
    match value {
        Value::Map(map) if !map.is_empty() => {
            let mut entries: Vec<_> = map.iter().collect();
            entries.sort_by(|(one, _), (other, _)| natural(one, other));
            for (at, (key, value)) in entries.into_iter().enumerate() {
                if after_key || at > 0 {
                    line(out, indent);
                }
                scalar(out, key, indent, true);
                out.push(':');
                match value {
                    // A list's dashes align with its key.
                    Value::Map(map) if !map.is_empty() => node(out, value, indent + 2, true),
                    Value::List(list) if !list.is_empty() => node(out, value, indent, true),
                    _ => {
                        out.push(' ');
                        node(out, value, indent, false);
                    }
                }
            }
        }
        Value::List(list) if !list.is_empty() => {
            for (at, value) in list.iter().enumerate() {
                if after_key || at > 0 {
                    line(out, indent);
                }
                out.push_str("- ");
                let inner = match value {
                    Value::Map(_) | Value::List(_) => indent + 2,
                    _ => indent,
                };
                node(out, value, inner, false);
            }
        }
        Value::Map(_) => out.push_str("{}"),
        Value::List(_) => out.push_str("[]"),
        Value::String(text) => scalar(out, text, indent, false),
        Value::Nil | Value::Function(_) => out.push_str("null"),
        Value::Float(number) => out.push_str(&json::float(*number)),
        other => {
            // Writing to a `String` cannot fail.
            let _ = write!(out, "{other}");
        }
    }
}

fn line(out: &mut String, indent: usize) {
    out.push('\n');
    out.extend(std::iter::repeat_n(' ', indent));
}

/// Matches strings that would parse as another type if unquoted.
static NON_STRING_SCALARS: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let words = "(?i:|~|null|true|false|yes|no|on|off|y|n|<<|[-+]?\\.inf|\\.nan)";
    let integer = "[-+]?(?:0[xX][0-9a-fA-F_]+|0[bB][01_]+|0[oO][0-7_]+|[0-9][0-9_]*)";
    let real = "[-+]?(?:\\.[0-9][0-9_]*|[0-9][0-9_]*(?:\\.[0-9_]*)?)(?:[eE][-+]?[0-9]+)?";
    let sexagesimal = "[-+]?[0-9][0-9_]*(?::[0-5]?[0-9])+(?:\\.[0-9_]*)?";
    let time = "[0-9]{4}-[0-9]{1,2}-[0-9]{1,2}(?:[Tt ].*)?";
    Regex::new(&format!(
        "^(?:{words}|{integer}|{real}|{sexagesimal}|{time})$"
    ))
    .ok()
});

fn is_printable(one: char) -> bool {
    matches!(one, '\n' | ' '..='~' | '\u{a0}'..='\u{d7ff}' | '\u{e000}'..='\u{fffd}' | '\u{10000}'..)
        && one != '\u{feff}'
}

fn scalar(out: &mut String, text: &str, indent: usize, is_key: bool) {
    let other = NON_STRING_SCALARS
        .as_ref()
        .is_some_and(|others| others.is_match(text));
    let (first, last) = (text.chars().next(), text.chars().next_back());
    let special = !text.chars().all(is_printable) || text.contains(" \n");
    if text.contains('\n') {
        match is_key || special || last == Some(' ') {
            true => double_quoted(out, text, indent, is_key),
            false => literal(out, text, indent + 2),
        }
    } else if other || special {
        double_quoted(out, text, indent, is_key);
    } else {
        let spaces = first == Some(' ') || last == Some(' ');
        let quote = spaces || has_indicators(text);
        let text = match quote {
            true => format!("'{}'", text.replace('\'', "''")),
            false => text.to_owned(),
        };
        folded(out, &text, indent, is_key);
    }
}

/// Returns whether a string contains YAML indicators, and so needs quotes.
fn has_indicators(text: &str) -> bool {
    let space_at = |at: usize| {
        text.get(at..)
            .is_none_or(|rest| rest.is_empty() || rest.starts_with(' '))
    };
    let begins = text.starts_with([
        '#', ',', '[', ']', '{', '}', '&', '*', '!', '|', '>', '\'', '"', '%', '@', '`',
    ]);
    let marks = text.starts_with(['-', '?', ':']) && space_at(1);
    let within = text.match_indices(':').any(|(at, _)| space_at(at + 1)) || text.contains(" #");
    begins || marks || within || text.starts_with("---") || text.starts_with("...")
}

/// Folds long lines at single spaces.
fn folded(out: &mut String, text: &str, indent: usize, is_key: bool) {
    let mut column = column(out);
    let mut rest = text.chars().peekable();
    let mut before = ' ';
    while let Some(one) = rest.next() {
        let is_single_space =
            one == ' ' && before != ' ' && rest.peek().is_some_and(|next| *next != ' ');
        match is_single_space && !is_key && column > COLUMNS {
            true => {
                line(out, indent + 2);
                column = indent + 2;
            }
            false => {
                out.push(one);
                column += 1;
            }
        }
        before = one;
    }
}

fn column(out: &str) -> usize {
    out.chars().rev().take_while(|one| *one != '\n').count()
}

fn literal(out: &mut String, text: &str, indent: usize) {
    out.push('|');
    if text.starts_with([' ', '\n']) {
        out.push('2');
    }
    let body = text.strip_suffix('\n');
    match body {
        None => out.push('-'),
        Some(body) if body.is_empty() || body.ends_with('\n') => out.push('+'),
        Some(_) => {}
    }
    for part in body.unwrap_or(text).split('\n') {
        match part.is_empty() {
            true => out.push('\n'),
            false => {
                line(out, indent);
                out.push_str(part);
            }
        }
    }
}

fn double_quoted(out: &mut String, text: &str, indent: usize, is_key: bool) {
    let mut column = column(out) + 1;
    let count = text.chars().count();
    let mut rest = text.chars().enumerate().peekable();
    let mut before = ' ';
    out.push('"');
    while let Some((at, one)) = rest.next() {
        let next = rest.peek().map(|(_, next)| *next);
        let within = at > 0 && at + 1 < count;
        if one == ' ' && before != ' ' && within && !is_key && column > COLUMNS {
            line(out, indent + 2);
            column = indent + 2;
            if next == Some(' ') {
                out.push('\\');
            }
        } else {
            let written = escaped(one);
            column += written.chars().count();
            out.push_str(&written);
        }
        before = one;
    }
    out.push('"');
}

fn escaped(one: char) -> String {
    let short = match one {
        '\0' => '0',
        '\u{7}' => 'a',
        '\u{8}' => 'b',
        '\t' => 't',
        '\n' => 'n',
        '\u{b}' => 'v',
        '\u{c}' => 'f',
        '\r' => 'r',
        '\u{1b}' => 'e',
        '"' => '"',
        '\\' => '\\',
        '\u{85}' => 'N',
        one if is_printable(one) => return one.to_string(),
        one => {
            return match u32::from(one) {
                code @ ..=0xff => format!("\\x{code:02X}"),
                code @ ..=0xffff => format!("\\u{code:04X}"),
                code => format!("\\U{code:08X}"),
            };
        }
    };
    format!("\\{short}")
}

/// Compares keys in natural order: embedded numbers compare numerically, and letters sort last.
fn natural(one: &str, other: &str) -> Ordering {
    let same = one.chars().zip(other.chars()).take_while(|(a, b)| a == b);
    let same = same.map(|(one, _)| one.len_utf8()).sum::<usize>();
    let (a, b) = (
        one.get(same..).unwrap_or_default(),
        other.get(same..).unwrap_or_default(),
    );
    let (Some(first), Some(second)) = (a.chars().next(), b.chars().next()) else {
        return one.len().cmp(&other.len());
    };
    match (first.is_alphabetic(), second.is_alphabetic()) {
        (false, true) => return Ordering::Less,
        (true, false) => return Ordering::Greater,
        _ => {}
    }
    let digits = |text: &str| text.chars().take_while(char::is_ascii_digit).count();
    digits(a).cmp(&digits(b)).then(first.cmp(&second))
}
