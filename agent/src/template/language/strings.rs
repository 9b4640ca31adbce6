//! Template functions for strings. A piped value is the last argument.

use gotmpl::Value;
use regex::Regex;

use super::call::{Args, Function, FunctionResult, function, list, map, text};
use crate::limits::{TEMPLATE_BYTES_MAX, TEMPLATE_INDENT_MAX};

pub(super) const FUNCTIONS: &[Function] = &[
    function(
        "toLower",
        (1, 1),
        "Converts a string to lowercase.",
        |_, args| text(args.text(0)?.to_lowercase()),
    ),
    function(
        "toUpper",
        (1, 1),
        "Converts a string to uppercase.",
        |_, args| text(args.text(0)?.to_uppercase()),
    ),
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
    ),
    function(
        "trimPrefix",
        (2, 2),
        "`trimPrefix \"a-\" .`: removes a prefix.",
        |_, args| {
            let value = args.text(1)?;
            text(value.strip_prefix(&*args.text(0)?).unwrap_or(&value))
        },
    ),
    function(
        "trimSuffix",
        (2, 2),
        "`trimSuffix \"-a\" .`: removes a suffix.",
        |_, args| {
            let value = args.text(1)?;
            text(value.strip_suffix(&*args.text(0)?).unwrap_or(&value))
        },
    ),
    function(
        "trimSpace",
        (1, 1),
        "Removes leading and trailing whitespace.",
        |_, args| text(args.text(0)?.trim()),
    ),
    function(
        "replaceAll",
        (3, 3),
        "`replaceAll \"a\" \"b\" .`: replaces each `a` with `b`.",
        |_, args| bounded(args.text(2)?.replace(&*args.text(0)?, &args.text(1)?)),
    ),
    function(
        "regexMatch",
        (2, 2),
        "`regexMatch \"^a[0-9]+$\" .`: returns whether a regular expression matches.",
        |_, args| Ok(Value::Bool(regex_argument(args)?.is_match(&args.text(1)?))),
    ),
    function(
        "regexReplaceAll",
        (3, 3),
        "`regexReplaceAll \"(.)@\" \"$1 at \" .`: replaces all matches.",
        |_, args| {
            let (replacement, value) = (args.text(1)?, args.text(2)?);
            bounded(
                regex_argument(args)?
                    .replace_all(&value, &*replacement)
                    .into_owned(),
            )
        },
    ),
    function(
        "split",
        (2, 2),
        "`split \",\" .`: splits a string into a list.",
        |_, args| {
            let (separator, value) = (args.text(0)?, args.text(1)?);
            match value.trim() {
                "" => list([]),
                value => list(value.split(&*separator).map(Value::from)),
            }
        },
    ),
    function(
        "splitToMap",
        (3, 3),
        "`splitToMap \",\" \"=\" .`: parses a string such as `a=1,b=2` into a map.",
        |_, args| {
            let (separator, pair_separator, value) = (args.text(0)?, args.text(1)?, args.text(2)?);
            let pairs = value.trim().split(&*separator);
            let pairs = pairs.filter_map(|pair| pair.split_once(&*pair_separator));
            map(pairs.map(|(key, value)| (key.into(), Value::from(value))))
        },
    ),
    function(
        "join",
        (2, 2),
        "`join \",\" .`: joins a list into a string.",
        |_, args| bounded(to_strings(args.list(1)?).join(&args.text(0)?)),
    ),
    function(
        "indent",
        (2, 2),
        "`indent 4 .`: indents each non-empty line by this many spaces.",
        |_, args| {
            let separator = " ".repeat(args.count(0, TEMPLATE_INDENT_MAX)?);
            bounded(indented(&separator, &args.text(1)?, false))
        },
    ),
];

/// Converts each element to a string.
pub(super) fn to_strings(list: &[Value]) -> Vec<String> {
    list.iter().map(ToString::to_string).collect()
}

pub(super) fn regex_argument(args: Args<'_>) -> Result<Regex, String> {
    let expression = Regex::new(&args.text(0)?);
    expression.map_err(|_| "argument 1 is not a valid regular expression".to_owned())
}

/// Enforces the size limit on a function's output, so that a template cannot grow a string without
/// bound.
pub(super) fn bounded(value: String) -> FunctionResult {
    match value.len() <= TEMPLATE_BYTES_MAX {
        true => text(value),
        false => Err(format!(
            "the result exceeds the limit of {TEMPLATE_BYTES_MAX} bytes"
        )),
    }
}

/// Prefixes each line with `padding`. Sprig's version also indents empty lines
/// (`indent_empty_lines`).
pub(super) fn indented(padding: &str, value: &str, indent_empty_lines: bool) -> String {
    let line = |line: &str| match line.is_empty() && !indent_empty_lines {
        true => String::new(),
        false => format!("{padding}{line}"),
    };
    value.split('\n').map(line).collect::<Vec<_>>().join("\n")
}

/// Capitalizes the first letter of each word. Digits, apostrophes, periods and underscores do not
/// end a word.
pub(super) fn title(value: &str) -> String {
    let (mut out, mut in_word) = (String::new(), false);
    for character in value.chars() {
        match character.is_alphabetic() && !in_word {
            true => out.extend(character.to_uppercase()),
            false => out.push(character),
        }
        in_word = character.is_alphabetic()
            || (in_word && (character.is_numeric() || "'’._".contains(character)));
    }
    out
}
