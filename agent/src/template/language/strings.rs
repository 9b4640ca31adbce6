//! Template functions for strings. A piped value is the last argument.

use super::call::{Args, Function, FunctionResult, check_length, function, list, text};
use super::value::{Map, Value};
use crate::limits::TEMPLATE_INDENT_MAX;

pub(super) const FUNCTIONS: &[Function] = &[
    function(
        "toLower",
        (1, 1),
        "Converts a string to lowercase.",
        |_, args| text(args.text(0)?.chars().map(lower).collect::<String>()),
    )
    .alias(&["sprig_lower"]),
    function(
        "toUpper",
        (1, 1),
        "Converts a string to uppercase.",
        |_, args| text(args.text(0)?.chars().map(upper).collect::<String>()),
    )
    .alias(&["sprig_upper"]),
    function(
        "toTitle",
        (1, 1),
        "Capitalizes the first letter of each word.",
        |_, args| text(title(&args.text(0)?)),
    ),
    function(
        "trim",
        (2, 2),
        "`trim \"xy\" .`: removes these characters from both ends.",
        |_, args| {
            let cutset = args.text(0)?;
            text(
                args.text(1)?
                    .trim_matches(|character| cutset.contains(character)),
            )
        },
    )
    .alias(&["sprig_trimAll", "sprig_trimall"]),
    function(
        "trimPrefix",
        (2, 2),
        "`trimPrefix \"a-\" .`: removes a prefix.",
        |_, args| {
            let value = args.text(1)?;
            text(value.strip_prefix(&*args.text(0)?).unwrap_or(&value))
        },
    )
    .alias(&["sprig_trimPrefix"]),
    function(
        "trimSuffix",
        (2, 2),
        "`trimSuffix \"-a\" .`: removes a suffix.",
        |_, args| {
            let value = args.text(1)?;
            text(value.strip_suffix(&*args.text(0)?).unwrap_or(&value))
        },
    )
    .alias(&["sprig_trimSuffix"]),
    function(
        "trimSpace",
        (1, 1),
        "Removes leading and trailing whitespace.",
        |_, args| text(args.text(0)?.trim()),
    )
    .alias(&["sprig_trim"]),
    function(
        "replaceAll",
        (3, 3),
        "`replaceAll \"a\" \"b\" .`: replaces each `a` with `b`.",
        |_, args| {
            let old = args.text(0)?;
            let new = args.text(1)?;
            let value = args.text(2)?;
            check_length(value.matches(&*old).count().saturating_mul(new.len()))?;
            text(value.replace(&*old, &new))
        },
    )
    .alias(&["sprig_replace"]),
    function(
        "split",
        (2, 2),
        "`split \",\" .`: splits a string into a list.",
        |_, args| {
            let separator = args.text(0)?;
            let value = args.text(1)?;
            match value.trim() {
                "" => list([]),
                value => list(
                    split(value, &separator, usize::MAX)
                        .into_iter()
                        .map(Value::from),
                ),
            }
        },
    ),
    function(
        "splitToMap",
        (3, 3),
        "`splitToMap \",\" \"=\" .`: parses a string such as `a=1,b=2` into a map.",
        |_, args| {
            let separator = args.text(0)?;
            let pair_separator = args.text(1)?;
            let value = args.text(2)?;
            let pairs: Map = value
                .trim()
                .split(&*separator)
                .filter_map(|pair| pair.split_once(&*pair_separator))
                .map(|(key, value)| (key, Value::from(value)))
                .collect();
            Ok(Value::Map(pairs.with_only_strings()))
        },
    ),
    function(
        "join",
        (2, 2),
        "`join \",\" .`: joins a list into a string.",
        |_, args| join(&to_strings(args.list(1)?), &args.text(0)?),
    )
    .accepts_null(),
    function(
        "indent",
        (2, 2),
        "`indent 4 .`: indents each non-empty line by this many spaces.",
        |_, args| text(indented(args, false)?),
    ),
];

/// Converts each element to a string, and omits nil.
pub(super) fn to_strings(list: &[Value]) -> Vec<String> {
    list.iter()
        .filter(|value| !matches!(value, Value::Nil(_)))
        .map(ToString::to_string)
        .collect()
}

pub(super) fn join(parts: &[String], separator: &str) -> FunctionResult {
    check_length(
        parts
            .len()
            .saturating_sub(1)
            .saturating_mul(separator.len()),
    )?;
    text(parts.join(separator))
}

/// Splits a string into at most `limit` parts. An empty separator splits between characters.
pub(super) fn split<'a>(value: &'a str, separator: &str, limit: usize) -> Vec<&'a str> {
    match separator {
        "" if limit > 0 => value
            .splitn(limit.saturating_add(1), "")
            .filter(|part| !part.is_empty())
            .collect(),
        _ => value.splitn(limit, separator).collect(),
    }
}

/// Returns the uppercase form if it is one character. As in Go, `ß` is unchanged.
pub(super) fn upper(character: char) -> char {
    let mut mapped = character.to_uppercase();
    match (mapped.next(), mapped.next()) {
        (Some(upper), None) => upper,
        _ => character,
    }
}

pub(super) fn lower(character: char) -> char {
    character.to_lowercase().next().unwrap_or(character)
}

/// Indents the lines of the second argument by the number of spaces in the first.
pub(super) fn indented(args: Args<'_>, indent_empty_lines: bool) -> Result<String, String> {
    let padding = " ".repeat(args.count(0, TEMPLATE_INDENT_MAX)?);
    let value = args.text(1)?;
    check_length(value.lines().count().saturating_mul(padding.len()))?;
    let line = |line: &str| {
        if line.is_empty() && !indent_empty_lines {
            String::new()
        } else {
            format!("{padding}{line}")
        }
    };
    Ok(value.split('\n').map(line).collect::<Vec<_>>().join("\n"))
}

/// Capitalizes the first letter of each word. Digits, apostrophes, periods and underscores do not
/// end a word.
fn title(value: &str) -> String {
    let mut out = String::new();
    let mut in_word = false;
    for character in value.chars() {
        if character.is_alphabetic() && !in_word {
            out.extend(character.to_uppercase());
        } else {
            out.push(character);
        }
        in_word = character.is_alphabetic()
            || (in_word && (character.is_numeric() || "'’._".contains(character)));
    }
    out
}
