//! Sprig functions for strings.

use gotmpl::Value;

use super::alias::delegate;
use crate::limits::{TEMPLATE_BYTES_MAX, TEMPLATE_INDENT_MAX};
use crate::template::language::call::{ANY, Function, function, list, text};
use crate::template::language::json;
use crate::template::language::strings::{bounded, indented, to_strings};

pub(super) const FUNCTIONS: &[Function] = &[
    function(
        "sprig_quote",
        (0, ANY),
        "Wraps each value in double quotes.",
        |_, args| {
            let quoted = args.0.iter().filter(|item| !matches!(item, Value::Nil));
            bounded(
                quoted
                    .map(|item| json::write(&Value::from(item.to_string()), false, false))
                    .collect::<Vec<_>>()
                    .join(" "),
            )
        },
    ),
    function(
        "sprig_squote",
        (0, ANY),
        "Wraps each value in single quotes.",
        |_, args| {
            bounded(
                to_strings(args.0)
                    .iter()
                    .map(|item| format!("'{item}'"))
                    .collect::<Vec<_>>()
                    .join(" "),
            )
        },
    ),
    function(
        "sprig_upper",
        (1, 1),
        "Alias for `toUpper`.",
        |pass, args| delegate(pass, args, "toUpper"),
    ),
    function(
        "sprig_lower",
        (1, 1),
        "Alias for `toLower`.",
        |pass, args| delegate(pass, args, "toLower"),
    ),
    function(
        "sprig_title",
        (1, 1),
        "Alias for `toTitle`.",
        |pass, args| delegate(pass, args, "toTitle"),
    ),
    function(
        "sprig_trim",
        (1, 1),
        "Alias for `trimSpace`.",
        |pass, args| delegate(pass, args, "trimSpace"),
    ),
    function(
        "sprig_trimAll",
        (2, 2),
        "Alias for `trim`.",
        |pass, args| delegate(pass, args, "trim"),
    ),
    function(
        "sprig_trimPrefix",
        (2, 2),
        "Alias for `trimPrefix`.",
        |pass, args| delegate(pass, args, "trimPrefix"),
    ),
    function(
        "sprig_trimSuffix",
        (2, 2),
        "Alias for `trimSuffix`.",
        |pass, args| delegate(pass, args, "trimSuffix"),
    ),
    function(
        "sprig_replace",
        (3, 3),
        "Alias for `replaceAll`.",
        |pass, args| delegate(pass, args, "replaceAll"),
    ),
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
            bounded(value.repeat(args.count(0, TEMPLATE_BYTES_MAX / value.len().max(1))?))
        },
    ),
    function(
        "sprig_trunc",
        (2, 2),
        "`. | sprig_trunc 5`: keeps the first characters, or the last if the count is negative.",
        |_, args| {
            let (count, value) = (args.number(0)?, args.text(1)?);
            let size = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
            let skipped = value.chars().count().saturating_sub(size);
            match count < 0 {
                true => text(value.chars().skip(skipped).collect::<String>()),
                false => text(value.chars().take(size).collect::<String>()),
            }
        },
    ),
    function(
        "sprig_nospace",
        (1, 1),
        "Removes all whitespace.",
        |_, args| text(args.text(0)?.split_whitespace().collect::<String>()),
    ),
    function(
        "sprig_cat",
        (0, ANY),
        "Joins the values with spaces.",
        |_, args| bounded(to_strings(args.0).join(" ")),
    ),
    function(
        "sprig_indent",
        (2, 2),
        "Like `indent`, but also indents empty lines.",
        |_, args| {
            bounded(indented(
                &" ".repeat(args.count(0, TEMPLATE_INDENT_MAX)?),
                &args.text(1)?,
                true,
            ))
        },
    ),
    function(
        "sprig_nindent",
        (2, 2),
        "Like `sprig_indent`, with a leading newline.",
        |_, args| {
            let padding = " ".repeat(args.count(0, TEMPLATE_INDENT_MAX)?);
            bounded(format!("\n{}", indented(&padding, &args.text(1)?, true)))
        },
    ),
    function(
        "sprig_splitList",
        (2, 2),
        "`. | sprig_splitList \",\"`: splits a string into a list.",
        |_, args| list(args.text(1)?.split(&*args.text(0)?).map(Value::from)),
    ),
    function("sprig_join", (2, 2), "Alias for `join`.", |pass, args| {
        delegate(pass, args, "join")
    }),
    function(
        "sprig_regexMatch",
        (2, 2),
        "Alias for `regexMatch`.",
        |pass, args| delegate(pass, args, "regexMatch"),
    ),
];
