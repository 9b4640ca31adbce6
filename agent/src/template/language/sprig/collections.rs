//! Sprig functions for lists and maps.

use std::sync::Arc;

use gotmpl::Value;

use crate::limits::TEMPLATE_ITERATIONS_MAX;
use crate::template::language::call::{ANY, Args, Function, FunctionResult, function, list, map};
use crate::template::language::lists::{contains_value, filtered};
use crate::template::language::strings::to_strings;

pub(super) const FUNCTIONS: &[Function] = &[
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
            let items = args.list(0)?;
            list(items.iter().take(items.len().saturating_sub(1)).cloned())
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
];

fn select_keys(args: Args<'_>, include: bool) -> FunctionResult {
    let keys = to_strings(args.from(1));
    let wanted = |key: &str| keys.iter().any(|item| item == key) == include;
    let entries = args.map(0)?.iter().filter(|(key, _)| wanted(key));
    map(entries.map(|(key, value)| (Arc::clone(key), value.clone())))
}
