//! A YAML encoder whose output matches Consul Template's, including quoting and line folding.

use std::cmp::Ordering;
use std::fmt::Write as _;
use std::sync::LazyLock;

use gotmpl::Value;
use regex::Regex;

use super::value::format_float;

/// Lines are folded at the first space after this column.
const COLUMNS: usize = 80;

pub(super) fn write(value: &Value) -> String {
    let mut out = String::new();
    write_node(&mut out, value, 0, false);
    out.trim().to_owned()
}

/// Writes a value, after a key if `after_key` is set. Nested content is indented by `indent`.
fn write_node(out: &mut String, value: &Value, indent: usize, after_key: bool) {
    match value {
        Value::Map(map) if !map.is_empty() => {
            for (at, (key, value)) in in_natural_order(map.iter()).into_iter().enumerate() {
                if after_key || at > 0 {
                    start_line(out, indent);
                }
                write_scalar(out, key, indent, true);
                out.push(':');

                match value {
                    // A list's dashes align with its key.
                    Value::Map(map) if !map.is_empty() => write_node(out, value, indent + 2, true),
                    Value::List(list) if !list.is_empty() => write_node(out, value, indent, true),
                    _ => {
                        out.push(' ');
                        write_node(out, value, indent, false);
                    }
                }
            }
        }
        Value::List(list) if !list.is_empty() => {
            for (at, value) in list.iter().enumerate() {
                if after_key || at > 0 {
                    start_line(out, indent);
                }
                out.push_str("- ");
                let inner = match value {
                    Value::Map(_) | Value::List(_) => indent + 2,
                    _ => indent,
                };
                write_node(out, value, inner, false);
            }
        }
        Value::Map(_) => out.push_str("{}"),
        Value::List(_) => out.push_str("[]"),
        Value::String(text) => write_scalar(out, text, indent, false),
        Value::Nil | Value::Function(_) => out.push_str("null"),
        Value::Float(number) => out.push_str(&format_float(*number)),
        other => {
            // Writing to a `String` cannot fail.
            let _ = write!(out, "{other}");
        }
    }
}

fn start_line(out: &mut String, indent: usize) {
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

fn is_printable(character: char) -> bool {
    matches!(character, '\n' | ' '..='~' | '\u{a0}'..='\u{d7ff}' | '\u{e000}'..='\u{fffd}' | '\u{10000}'..)
        && character != '\u{feff}'
}

fn write_scalar(out: &mut String, text: &str, indent: usize, is_key: bool) {
    let parses_as_other_type = NON_STRING_SCALARS
        .as_ref()
        .is_some_and(|others| others.is_match(text));
    let first = text.chars().next();
    let last = text.chars().next_back();
    let needs_escaping = !text.chars().all(is_printable) || text.contains(" \n");

    if text.contains('\n') {
        if is_key || needs_escaping || last == Some(' ') {
            write_double_quoted(out, text, indent, is_key)
        } else {
            write_literal_block(out, text, indent + 2)
        }
    } else if parses_as_other_type || needs_escaping {
        write_double_quoted(out, text, indent, is_key);
    } else {
        let spaces = first == Some(' ') || last == Some(' ');
        let quote = spaces || has_indicators(text);
        let text = if quote {
            format!("'{}'", text.replace('\'', "''"))
        } else {
            text.to_owned()
        };
        write_folded(out, &text, indent, is_key);
    }
}

/// Returns whether a string contains YAML indicators, and so needs quotes.
fn has_indicators(text: &str) -> bool {
    let space_at = |at: usize| {
        text.get(at..)
            .is_none_or(|rest| rest.is_empty() || rest.starts_with(' '))
    };
    let starts_with_indicator = text.starts_with([
        '#', ',', '[', ']', '{', '}', '&', '*', '!', '|', '>', '\'', '"', '%', '@', '`',
    ]);
    let starts_with_block_indicator = text.starts_with(['-', '?', ':']) && space_at(1);
    let contains_indicator =
        text.match_indices(':').any(|(at, _)| space_at(at + 1)) || text.contains(" #");
    starts_with_indicator
        || starts_with_block_indicator
        || contains_indicator
        || text.starts_with("---")
        || text.starts_with("...")
}

/// Folds long lines at single spaces.
fn write_folded(out: &mut String, text: &str, indent: usize, is_key: bool) {
    let mut column = column(out);
    let mut rest = text.chars().peekable();
    let mut previous = ' ';
    while let Some(character) = rest.next() {
        let is_single_space =
            character == ' ' && previous != ' ' && rest.peek().is_some_and(|next| *next != ' ');
        if is_single_space && !is_key && column > COLUMNS {
            start_line(out, indent + 2);
            column = indent + 2;
        } else {
            out.push(character);
            column += 1;
        }
        previous = character;
    }
}

fn column(out: &str) -> usize {
    out.chars().rev().take_while(|one| *one != '\n').count()
}

fn write_literal_block(out: &mut String, text: &str, indent: usize) {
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
        if part.is_empty() {
            out.push('\n')
        } else {
            start_line(out, indent);
            out.push_str(part);
        }
    }
}

fn write_double_quoted(out: &mut String, text: &str, indent: usize, is_key: bool) {
    let mut column = column(out) + 1;
    let count = text.chars().count();
    let mut rest = text.chars().enumerate().peekable();
    let mut previous = ' ';

    out.push('"');
    while let Some((at, character)) = rest.next() {
        let next = rest.peek().map(|(_, next)| *next);
        let is_interior = at > 0 && at + 1 < count;
        if character == ' ' && previous != ' ' && is_interior && !is_key && column > COLUMNS {
            start_line(out, indent + 2);
            column = indent + 2;
            if next == Some(' ') {
                out.push('\\');
            }
        } else {
            let written = escaped(character);
            column += written.chars().count();
            out.push_str(&written);
        }
        previous = character;
    }
    out.push('"');
}

fn escaped(character: char) -> String {
    let short = match character {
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
        character if is_printable(character) => return character.to_string(),
        character => {
            return match u32::from(character) {
                code @ ..=0xff => format!("\\x{code:02X}"),
                code @ ..=0xffff => format!("\\u{code:04X}"),
                code => format!("\\U{code:08X}"),
            };
        }
    };

    format!("\\{short}")
}

/// Sorts entries by key. `sort_by` could panic, because Consul Template's order is not transitive:
/// `10` < `1a` < `2` < `10`.
fn in_natural_order<K: AsRef<str>, V>(entries: impl Iterator<Item = (K, V)>) -> Vec<(K, V)> {
    let mut sorted: Vec<(K, V)> = Vec::new();

    for (key, value) in entries {
        let at = sorted
            .partition_point(|(other, _)| natural_order(other.as_ref(), key.as_ref()).is_lt());
        sorted.insert(at, (key, value));
    }

    sorted
}

/// Compares keys in natural order: embedded numbers compare numerically, and letters sort last.
fn natural_order(one: &str, other: &str) -> Ordering {
    let common_prefix_len = one
        .chars()
        .zip(other.chars())
        .take_while(|(a, b)| a == b)
        .map(|(one, _)| one.len_utf8())
        .sum::<usize>();
    let a = one.get(common_prefix_len..).unwrap_or_default();
    let b = other.get(common_prefix_len..).unwrap_or_default();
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
