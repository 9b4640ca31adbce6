//! Sprig functions for strings. As in Go, positions and widths count bytes.

use super::lists::element_strings;
use crate::limits::TEMPLATE_BYTES_MAX;
use crate::template::language::bytes::to_text;
use crate::template::language::call::{
    ANY, Function, FunctionResult, check_length, function, list, text,
};
use crate::template::language::printf::quote;
use crate::template::language::strings::{indented, join, split, to_strings};
use crate::template::language::value::{Map, Value};

pub(crate) const FUNCTIONS: &[Function] = &[
    function(
        "sprig_toString",
        (1, 1),
        "Converts a value to a string.",
        |_, args| text(args.value(0).to_string()),
    ),
    function(
        "sprig_quote",
        (0, ANY),
        "Wraps each value in double quotes, with Go's escapes.",
        |_, args| {
            let quoted: Vec<_> = to_strings(args.0).iter().map(|item| quote(item)).collect();
            text(quoted.join(" "))
        },
    ),
    function(
        "sprig_squote",
        (0, ANY),
        "Wraps each value in single quotes, without escaping it.",
        |_, args| {
            let quoted: Vec<_> = to_strings(args.0)
                .iter()
                .map(|item| format!("'{item}'"))
                .collect();
            text(quoted.join(" "))
        },
    ),
    function(
        "sprig_cat",
        (0, ANY),
        "Joins the values with spaces.",
        |_, args| text(to_strings(args.0).join(" ")),
    ),
    function(
        "sprig_join",
        (2, 2),
        "Like `join`, but also accepts a single value.",
        |_, args| join(&element_strings(args.value(1)), &args.text(0)?),
    )
    .accepts_null(),
    function(
        "sprig_contains",
        (2, 2),
        "`. | sprig_contains \"a\"`: returns whether the string contains a substring.",
        |_, args| Ok(Value::Bool(args.text(1)?.contains(&*args.text(0)?))),
    ),
    function(
        "sprig_hasPrefix",
        (2, 2),
        "`. | sprig_hasPrefix \"a\"`: returns whether the string starts with a prefix.",
        |_, args| Ok(Value::Bool(args.text(1)?.starts_with(&*args.text(0)?))),
    ),
    function(
        "sprig_hasSuffix",
        (2, 2),
        "`. | sprig_hasSuffix \"a\"`: returns whether the string ends with a suffix.",
        |_, args| Ok(Value::Bool(args.text(1)?.ends_with(&*args.text(0)?))),
    ),
    function(
        "sprig_repeat",
        (2, 2),
        "`. | sprig_repeat 3`: repeats a string.",
        |_, args| {
            let value = args.text(1)?;
            text(value.repeat(args.count(0, TEMPLATE_BYTES_MAX / value.len().max(1))?))
        },
    ),
    function(
        "sprig_trunc",
        (2, 2),
        "`. | sprig_trunc 5`: keeps the first bytes, or the last if the count is negative.",
        |_, args| {
            let count = args.number(0)?;
            let value = args.bytes(1)?;
            let size = usize::try_from(count.unsigned_abs())
                .unwrap_or(usize::MAX)
                .min(value.len());
            let truncated = if count < 0 {
                value.split_at(value.len() - size).1
            } else {
                value.split_at(size).0
            };
            text(to_text(truncated))
        },
    ),
    function(
        "sprig_substr",
        (3, 3),
        "`. | sprig_substr 1 3`: returns a range of bytes. A negative bound means the start or the end.",
        |_, args| {
            let start = usize::try_from(args.number(0)?).unwrap_or_default();
            let value = args.bytes(2)?;
            let part = value.get(start..args.limit(1)?.min(value.len()));
            text(to_text(part.ok_or("the start is after the end")?))
        },
    ),
    function(
        "sprig_abbrev",
        (2, 2),
        "`. | sprig_abbrev 8`: shortens a string to this width, ending it with `...`.",
        |_, args| text(to_text(&abbreviate(&args.bytes(1)?, 0, args.limit(0)?))),
    ),
    function(
        "sprig_abbrevboth",
        (3, 3),
        "`. | sprig_abbrevboth 5 10`: like `sprig_abbrev`, starting at an offset.",
        |_, args| {
            let offset = usize::try_from(args.number(0)?).unwrap_or_default();
            text(to_text(&abbreviate(
                &args.bytes(2)?,
                offset,
                args.limit(1)?,
            )))
        },
    ),
    function(
        "sprig_nospace",
        (1, 1),
        "Removes all whitespace.",
        |_, args| text(args.text(0)?.split_whitespace().collect::<String>()),
    ),
    function(
        "sprig_indent",
        (2, 2),
        "Like `indent`, but also indents empty lines.",
        |_, args| text(indented(args, true)?),
    ),
    function(
        "sprig_nindent",
        (2, 2),
        "Like `sprig_indent`, with a leading newline.",
        |_, args| text(format!("\n{}", indented(args, true)?)),
    ),
    function(
        "sprig_wrap",
        (2, 2),
        "`. | sprig_wrap 80`: breaks lines at spaces.",
        |_, args| wrap(&args.bytes(1)?, args.number(0)?, "\n", false),
    ),
    function(
        "sprig_wrapWith",
        (3, 3),
        "`. | sprig_wrapWith 64 \"\\n\"`: like `sprig_wrap`, with this separator. Also breaks long words.",
        |_, args| wrap(&args.bytes(2)?, args.number(0)?, &args.text(1)?, true),
    ),
    function(
        "sprig_plural",
        (3, 3),
        "`len . | sprig_plural \"key\" \"keys\"`: returns the first string if the count is 1, otherwise the second.",
        |_, args| text(args.text(usize::from(args.number(2)? != 1))?),
    ),
    function(
        "sprig_splitList",
        (2, 2),
        "`. | sprig_splitList \",\"`: splits a string into a list.",
        |_, args| {
            list(
                split(&args.text(1)?, &args.text(0)?, usize::MAX)
                    .into_iter()
                    .map(Value::from),
            )
        },
    ),
    function(
        "sprig_split",
        (2, 2),
        "`. | sprig_split \",\"`: splits a string into a map with the keys `_0`, `_1` and so on.",
        |_, args| numbered(split(&args.text(1)?, &args.text(0)?, usize::MAX)),
    ),
    function(
        "sprig_splitn",
        (3, 3),
        "`. | sprig_splitn \",\" 2`: like `sprig_split`, with a maximum number of parts.",
        |_, args| numbered(split(&args.text(2)?, &args.text(0)?, args.limit(1)?)),
    ),
    function("sprig_hello", (0, 0), "Returns `Hello!`.", |_, _| {
        text("Hello!")
    }),
];

/// Returns the parts under the keys `_0`, `_1` and so on, typed as Go's `map[string]string`.
fn numbered(parts: Vec<&str>) -> FunctionResult {
    let parts: Map = parts
        .into_iter()
        .enumerate()
        .map(|(at, part)| (format!("_{at}"), Value::from(part)))
        .collect();
    Ok(Value::Map(parts.with_only_strings()))
}

/// Returns at most `width` bytes around `offset`, with an ellipsis for each omitted end. A width
/// that is too small for the ellipses leaves the string unchanged.
fn abbreviate(value: &[u8], offset: usize, width: usize) -> Vec<u8> {
    const ELLIPSIS: &[u8] = b"...";
    if value.len() <= width || width < 4 || offset > 0 && width < 7 {
        return value.to_vec();
    }
    let kept = width - ELLIPSIS.len();
    match offset.min(value.len() - kept) {
        0..=4 => [value.split_at(kept).0, ELLIPSIS].concat(),
        start => [ELLIPSIS, &abbreviate(value.split_at(start).1, 0, kept)].concat(),
    }
}

fn wrap(mut rest: &[u8], width: i64, separator: &str, breaks_words: bool) -> FunctionResult {
    let width = usize::try_from(width).unwrap_or_default().max(1);
    let separator = if separator.is_empty() {
        "\n"
    } else {
        separator
    };
    let is_space = |byte: &u8| *byte == b' ';

    let mut wrapped = String::new();
    while let Some(window) = rest.get(..=width) {
        // The end of the line, and the number of spaces to drop after it.
        let (end, spaces) = match window.iter().rposition(is_space) {
            _ if rest.starts_with(b" ") => (0, 1),
            Some(space) => (space, 1),
            None if breaks_words => (width, 0),
            None => match rest.iter().position(is_space) {
                Some(space) => (space, 1),
                None => break,
            },
        };

        if end > 0 {
            wrapped.extend([&to_text(rest.split_at(end).0), separator]);
            check_length(wrapped.len())?;
        }
        rest = rest.split_at(end + spaces).1;
    }

    text(wrapped + &to_text(rest))
}
