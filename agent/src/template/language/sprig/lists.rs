//! Sprig functions for lists.

use crate::limits::TEMPLATE_VALUE_ELEMENTS_MAX;
use crate::template::language::builtins::slice_range;
use crate::template::language::call::{ANY, Function, function, list};
use crate::template::language::lists::list_contains;
use crate::template::language::strings::to_strings;
use crate::template::language::value::Value;

pub(crate) const FUNCTIONS: &[Function] = &[
    function(
        "sprig_list",
        (0, ANY),
        "Returns a list of the arguments.",
        |_, args| list(args.0.iter().cloned()),
    )
    .alias(&["sprig_tuple"]),
    function(
        "sprig_first",
        (1, 1),
        "Returns a list's first element.",
        |_, args| Ok(args.list(0)?.first().cloned().unwrap_or(Value::MISSING)),
    )
    .accepts_missing()
    .alias(&["sprig_mustFirst"]),
    function(
        "sprig_last",
        (1, 1),
        "Returns a list's last element.",
        |_, args| Ok(args.list(0)?.last().cloned().unwrap_or(Value::MISSING)),
    )
    .accepts_missing()
    .alias(&["sprig_mustLast"]),
    function(
        "sprig_rest",
        (1, 1),
        "Returns all elements except the first.",
        |_, args| list(args.list(0)?.iter().skip(1).cloned()),
    )
    .alias(&["sprig_mustRest"]),
    function(
        "sprig_initial",
        (1, 1),
        "Returns all elements except the last.",
        |_, args| list(args.list(0)?.iter().rev().skip(1).rev().cloned()),
    )
    .alias(&["sprig_mustInitial"]),
    function(
        "sprig_append",
        (2, 2),
        "`sprig_append .List \"a\"`: appends an element.",
        |_, args| list(args.list(0)?.iter().chain([args.value(1)]).cloned()),
    )
    .alias(&["sprig_mustAppend", "sprig_push", "sprig_mustPush"]),
    function(
        "sprig_prepend",
        (2, 2),
        "`sprig_prepend .List \"a\"`: prepends an element.",
        |_, args| list([args.value(1)].into_iter().chain(args.list(0)?).cloned()),
    )
    .alias(&["sprig_mustPrepend"]),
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
    })
    .alias(&["sprig_mustReverse"]),
    function(
        "sprig_uniq",
        (1, 1),
        "Removes duplicate elements.",
        |_, args| {
            if let nil @ Value::Nil(_) = args.value(0) {
                return Ok(nil.clone());
            }
            let mut unique: Vec<Value> = Vec::new();
            for item in args.list(0)? {
                if !unique.contains(item) {
                    unique.push(item.clone());
                }
            }
            list(unique)
        },
    )
    .alias(&["sprig_mustUniq"]),
    function(
        "sprig_compact",
        (1, 1),
        "Removes empty elements.",
        |_, args| {
            list(
                args.list(0)?
                    .iter()
                    .filter(|item| item.is_truthy())
                    .cloned(),
            )
        },
    )
    .alias(&["sprig_mustCompact"]),
    function(
        "sprig_has",
        (2, 2),
        "`.List | sprig_has \"a\"`: returns whether the list contains a value.",
        |_, args| Ok(Value::Bool(list_contains(args.list(1)?, args.value(0)))),
    )
    .alias(&["sprig_mustHas"]),
    function(
        "sprig_without",
        (1, ANY),
        "`sprig_without .List \"a\"`: removes the given values.",
        |_, args| {
            list(
                args.list(0)?
                    .iter()
                    .filter(|item| !list_contains(args.from(1), item))
                    .cloned(),
            )
        },
    )
    .alias(&["sprig_mustWithout"]),
    function(
        "sprig_slice",
        (1, 3),
        "`sprig_slice .List 1 3`: returns a part of a list.",
        |_, args| match args.list(0)? {
            [] => Ok(Value::NULL),
            items => list(
                items
                    .get(slice_range(args, items.len())?)
                    .unwrap_or_default()
                    .iter()
                    .cloned(),
            ),
        },
    )
    .alias(&["sprig_mustSlice"]),
    function(
        "sprig_chunk",
        (2, 2),
        "`.List | sprig_chunk 2`: splits a list into lists of this size.",
        |_, args| match args.count(0, TEMPLATE_VALUE_ELEMENTS_MAX)? {
            0 => Err("the size must be positive".to_owned()),
            size => list(
                args.list(1)?
                    .chunks(size)
                    .map(|chunk| Value::List(chunk.into())),
            ),
        },
    )
    .alias(&["sprig_mustChunk"]),
    function(
        "sprig_toStrings",
        (1, 1),
        "Converts each element to a string.",
        |_, args| match args.value(0) {
            nil @ Value::Nil(_) => Ok(nil.clone()),
            value => list(element_strings(value).into_iter().map(Value::from)),
        },
    ),
    function(
        "sprig_sortAlpha",
        (1, 1),
        "Sorts a list alphabetically.",
        |_, args| {
            if let nil @ Value::Nil(_) = args.value(0) {
                return Ok(nil.clone());
            }
            let mut texts = element_strings(args.value(0));
            texts.sort();
            list(texts.into_iter().map(Value::from))
        },
    ),
];

/// Converts a list's elements to strings. Any other value counts as a list of one element.
pub(super) fn element_strings(value: &Value) -> Vec<String> {
    match value {
        Value::List(items) => to_strings(items),
        other => to_strings(std::slice::from_ref(other)),
    }
}
