//! The most commonly used Sprig functions, under their Consul Template names. Random functions are
//! omitted, because a file would change on every rendering.

use std::sync::Arc;

use gotmpl::Value;

use super::call::{ANY, Args, Function, FunctionResult, function, list, map, text};
use super::lists::{contains_value, filtered};
use super::pass::RenderPass;
use super::strings::{bounded, indented, to_strings};
use super::{functions, json};
use crate::limits::{TEMPLATE_BYTES_MAX, TEMPLATE_INDENT_MAX, TEMPLATE_ITERATIONS_MAX};

pub(super) const FUNCTIONS: &[Function] = &[
    function(
        "sprig_default",
        (1, 2),
        "`. | sprig_default \"x\"`: returns the default if the value is empty.",
        |_, args| {
            Ok(args
                .from(1)
                .iter()
                .chain(args.0)
                .find(|item| item.is_truthy())
                .unwrap_or(args.value(0))
                .clone())
        },
    ),
    function(
        "sprig_empty",
        (1, 1),
        "Returns whether a value is empty.",
        |_, args| Ok(Value::Bool(!args.value(0).is_truthy())),
    ),
    function(
        "sprig_coalesce",
        (0, ANY),
        "Returns the first non-empty value.",
        |_, args| {
            Ok(args
                .0
                .iter()
                .find(|item| item.is_truthy())
                .unwrap_or(&Value::Nil)
                .clone())
        },
    ),
    function(
        "sprig_ternary",
        (3, 3),
        "`.Flag | sprig_ternary \"yes\" \"no\"`: returns the first value if the condition \
         is true, otherwise the second.",
        |_, args| Ok(args.value(usize::from(!args.value(2).is_truthy())).clone()),
    ),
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
    function(
        "sprig_list",
        (0, ANY),
        "Returns a list of the arguments.",
        |_, args| list(args.0.iter().cloned()),
    ),
    function(
        "sprig_first",
        (1, 1),
        "Returns a list's first element.",
        |_, args| Ok(args.list(0)?.first().unwrap_or(&Value::Nil).clone()),
    ),
    function(
        "sprig_last",
        (1, 1),
        "Returns a list's last element.",
        |_, args| Ok(args.list(0)?.last().unwrap_or(&Value::Nil).clone()),
    ),
    function(
        "sprig_rest",
        (1, 1),
        "Returns all elements except the first.",
        |_, args| list(args.list(0)?.iter().skip(1).cloned()),
    ),
    function(
        "sprig_initial",
        (1, 1),
        "Returns all elements except the last.",
        |_, args| {
            let all = args.list(0)?;
            list(all.iter().take(all.len().saturating_sub(1)).cloned())
        },
    ),
    function(
        "sprig_append",
        (2, 2),
        "`sprig_append .List \"a\"`: appends an element.",
        |_, args| list(args.list(0)?.iter().chain([args.value(1)]).cloned()),
    ),
    function(
        "sprig_prepend",
        (2, 2),
        "`sprig_prepend .List \"a\"`: prepends an element.",
        |_, args| list([args.value(1)].into_iter().chain(args.list(0)?).cloned()),
    ),
    function(
        "sprig_concat",
        (0, ANY),
        "Concatenates lists.",
        |_, args| {
            let lists: Result<Vec<_>, _> = (0..args.len()).map(|at| args.list(at)).collect();
            list(lists?.concat())
        },
    ),
    function("sprig_reverse", (1, 1), "Reverses a list.", |_, args| {
        list(args.list(0)?.iter().rev().cloned())
    }),
    function(
        "sprig_uniq",
        (1, 1),
        "Removes duplicate elements.",
        |_, args| {
            let mut unique: Vec<Value> = Vec::new();
            for item in args.list(0)? {
                if !unique.contains(item) {
                    unique.push(item.clone());
                }
            }
            list(unique)
        },
    ),
    function(
        "sprig_sortAlpha",
        (1, 1),
        "Sorts a list alphabetically.",
        |_, args| {
            let mut texts = to_strings(args.list(0)?);
            texts.sort();
            list(texts.into_iter().map(Value::from))
        },
    ),
    function(
        "sprig_compact",
        (1, 1),
        "Removes empty elements.",
        |_, args| filtered(args.list(0)?, Value::is_truthy),
    ),
    function(
        "sprig_has",
        (2, 2),
        "`.List | sprig_has \"a\"`: returns whether the list contains a value.",
        |_, args| Ok(Value::Bool(contains_value(args.value(1), args.value(0)))),
    ),
    function(
        "sprig_without",
        (1, ANY),
        "`sprig_without .List \"a\"`: removes the given values.",
        |_, args| filtered(args.list(0)?, |item| !args.from(1).contains(item)),
    ),
    function(
        "sprig_until",
        (1, 1),
        "`range sprig_until 3`: yields 0, 1, 2.",
        |_, args| {
            let max = usize::try_from(TEMPLATE_ITERATIONS_MAX).unwrap_or(usize::MAX);
            list(
                (0..args.count(0, max)?)
                    .map(|item| Value::Int(i64::try_from(item).unwrap_or_default())),
            )
        },
    ),
    function(
        "sprig_dict",
        (0, ANY),
        "`sprig_dict \"a\" 1 \"b\" 2`: creates a map.",
        |_, args| {
            let pairs = args.0.chunks(2).map(|pair| {
                let key = pair.first().unwrap_or(&Value::Nil).to_string();
                (
                    Arc::from(key),
                    pair.get(1).cloned().unwrap_or_else(|| Value::from("")),
                )
            });
            map(pairs)
        },
    ),
    function(
        "sprig_get",
        (2, 2),
        "`sprig_get .Map \"a\"`: returns a key's value, or an empty string.",
        |_, args| {
            let found = args.map(0)?.get(&*args.text(1)?).cloned();
            Ok(found.unwrap_or_else(|| Value::from("")))
        },
    ),
    function(
        "sprig_hasKey",
        (2, 2),
        "`sprig_hasKey .Map \"a\"`: returns whether the map has a key.",
        |_, args| Ok(Value::Bool(args.map(0)?.contains_key(&*args.text(1)?))),
    ),
    function("sprig_keys", (1, 1), "Returns a map's keys.", |_, args| {
        list(args.map(0)?.keys().map(|key| Value::from(&**key)))
    }),
    function(
        "sprig_values",
        (1, 1),
        "Returns a map's values.",
        |_, args| list(args.map(0)?.values().cloned()),
    ),
    function(
        "sprig_pick",
        (1, ANY),
        "`sprig_pick .Map \"a\" \"b\"`: keeps only the given keys.",
        |_, args| select_keys(args, true),
    ),
    function(
        "sprig_omit",
        (1, ANY),
        "Removes the given keys from a map.",
        |_, args| select_keys(args, false),
    ),
    function(
        "sprig_toJson",
        (1, 1),
        "Alias for `toJSON`.",
        |pass, args| delegate(pass, args, "toJSON"),
    ),
    function(
        "sprig_toPrettyJson",
        (1, 1),
        "Alias for `toJSONPretty`.",
        |pass, args| delegate(pass, args, "toJSONPretty"),
    ),
    function(
        "sprig_toRawJson",
        (1, 1),
        "Alias for `toUnescapedJSON`.",
        |pass, args| delegate(pass, args, "toUnescapedJSON"),
    ),
    function(
        "sprig_fromJson",
        (1, 1),
        "Alias for `parseJSON`.",
        |pass, args| delegate(pass, args, "parseJSON"),
    ),
    function(
        "sprig_toString",
        (1, 1),
        "Converts a value to a string.",
        |_, args| text(args.value(0).to_string()),
    ),
    function(
        "sprig_int",
        (1, 1),
        "Converts a value to an integer, or returns 0 if it is not one.",
        |_, args| Ok(Value::Int(args.number(0).unwrap_or_default())),
    ),
    function(
        "sprig_add",
        (0, ANY),
        "Returns the sum of integers.",
        |_, args| {
            (0..args.len())
                .try_fold(0_i64, |sum, at| {
                    sum.checked_add(args.number(at)?)
                        .ok_or("integer overflow".to_owned())
                })
                .map(Value::Int)
        },
    ),
    function(
        "sprig_sub",
        (2, 2),
        "`sprig_sub 5 2`: returns 3.",
        |_, args| {
            args.number(0)?
                .checked_sub(args.number(1)?)
                .map(Value::Int)
                .ok_or("integer overflow".to_owned())
        },
    ),
    function(
        "sprig_b64enc",
        (1, 1),
        "Alias for `base64Encode`.",
        |pass, args| delegate(pass, args, "base64Encode"),
    ),
    function(
        "sprig_b64dec",
        (1, 1),
        "Alias for `base64Decode`.",
        |pass, args| delegate(pass, args, "base64Decode"),
    ),
    function(
        "sprig_sha256sum",
        (1, 1),
        "Alias for `sha256Hex`.",
        |pass, args| delegate(pass, args, "sha256Hex"),
    ),
];

/// Calls the equivalent Consul Template function.
fn delegate(pass: &RenderPass, args: Args<'_>, name: &str) -> FunctionResult {
    let function = functions::all().find(|item| item.name == name);
    function.map_or(Ok(Value::Nil), |function| function.call(pass, args.0))
}

fn select_keys(args: Args<'_>, include: bool) -> FunctionResult {
    let keys = to_strings(args.from(1));
    let wanted = |key: &str| keys.iter().any(|item| item == key) == include;
    let entries = args.map(0)?.iter().filter(|(key, _)| wanted(key));
    map(entries.map(|(key, value)| (Arc::clone(key), value.clone())))
}
