//! Sprig functions for maps.

use crate::template::language::call::{ANY, Args, Function, FunctionResult, function, list, map};
use crate::template::language::json;
use crate::template::language::lists::merge;
use crate::template::language::strings::to_strings;
use crate::template::language::value::{Map, Value};

pub(crate) const FUNCTIONS: &[Function] = &[
    function(
        "sprig_dict",
        (0, ANY),
        "`sprig_dict \"a\" 1 \"b\" 2`: creates a map.",
        |_, args| {
            let value = |at| args.0.get(at).cloned().unwrap_or_else(|| Value::from(""));
            map((0..args.len())
                .step_by(2)
                .map(|at: usize| (args.value(at).to_string(), value(at + 1))))
        },
    ),
    function(
        "sprig_fromJson",
        (1, 1),
        "Like `parseJSON`, but returns nil if the string is not valid JSON.",
        |_, args| Ok(json::parse(&args.text(0)?).unwrap_or(Value::NULL)),
    ),
    function(
        "sprig_get",
        (2, 2),
        "`sprig_get .Map \"a\"`: returns a key's value, or an empty string.",
        |_, args| {
            Ok(args
                .map(0)?
                .get(&args.text(1)?)
                .unwrap_or_else(|| Value::from("")))
        },
    )
    .shallow(),
    function(
        "sprig_hasKey",
        (2, 2),
        "`sprig_hasKey .Map \"a\"`: returns whether the map has a key.",
        |_, args| Ok(Value::Bool(args.map(0)?.get(&args.text(1)?).is_some())),
    )
    .shallow(),
    function(
        "sprig_set",
        (3, 3),
        "`sprig_set $map \"a\" 1`: sets a key in the map, and returns the map.",
        |pass, args| {
            let (Value::Map(target), key) = (args.value(0), args.text(1)?) else {
                return Err(args.mismatch(0, "a map"));
            };
            pass.modify(target, |entries| {
                drop(entries.insert(key.into(), args.value(2).clone()))
            });
            Ok(args.value(0).clone())
        },
    )
    .shallow(),
    function(
        "sprig_unset",
        (2, 2),
        "`sprig_unset $map \"a\"`: removes a key from the map, and returns the map.",
        |pass, args| {
            let target = args.map(0)?;
            let key = args.text(1)?;
            pass.modify(&target, |entries| drop(entries.remove(&*key)));
            Ok(Value::Map(target))
        },
    )
    .shallow(),
    function(
        "sprig_dig",
        (3, ANY),
        "`sprig_dig \"a\" \"b\" \"default\" .Map`: returns a nested key's value, or the default.",
        |_, args| {
            let default_at = args.len() - 2;
            let mut value = args.value(default_at + 1).clone();
            for at in 0..default_at {
                let Value::Map(inner) = &value else {
                    return Err(format!(
                        "cannot look up a key in type {}",
                        value.type_name()
                    ));
                };
                match inner.get(&args.text(at)?) {
                    Some(found) => value = found,
                    None => return Ok(args.value(default_at).clone()),
                }
            }
            Ok(value)
        },
    )
    .accepts_missing(),
    function(
        "sprig_pluck",
        (1, ANY),
        "`sprig_pluck \"a\" .Map .Other`: returns a key's values in several maps.",
        |_, args| {
            let key = args.text(0)?;
            list(
                maps_from(args, 1)?
                    .iter()
                    .filter_map(|source| source.get(&key)),
            )
        },
    ),
    function(
        "sprig_keys",
        (0, ANY),
        "Returns the keys of one or more maps.",
        |_, args| {
            let keys = |source: &Map| source.entries().keys().cloned().collect::<Vec<_>>();
            list(maps_from(args, 0)?.iter().flat_map(keys).map(Value::String))
        },
    ),
    function(
        "sprig_values",
        (1, 1),
        "Returns a map's values.",
        |_, args| list(args.map(0)?.entries().values().cloned()),
    ),
    function(
        "sprig_pick",
        (1, ANY),
        "`sprig_pick .Map \"a\" \"b\"`: returns a map with only the given keys.",
        |_, args| select_keys(args, true),
    ),
    function(
        "sprig_omit",
        (1, ANY),
        "Returns a map without the given keys.",
        |_, args| select_keys(args, false),
    ),
    function(
        "sprig_merge",
        (1, ANY),
        "Like `mergeMap`, for any number of maps.",
        |pass, args| merge(pass, args, false),
    )
    .alias(&["sprig_mustMerge"]),
    function(
        "sprig_mergeOverwrite",
        (1, ANY),
        "Like `mergeMapWithOverride`, for any number of maps.",
        |pass, args| merge(pass, args, true),
    )
    .alias(&["sprig_mustMergeOverwrite"]),
];

fn maps_from(args: Args<'_>, first: usize) -> Result<Vec<Map>, String> {
    (first..args.len()).map(|at| args.map(at)).collect()
}

fn select_keys(args: Args<'_>, include: bool) -> FunctionResult {
    let entries = args.map(0)?.entries();
    let keys = to_strings(args.from(1));
    let wanted = |key: &str| keys.iter().any(|item| item == key) == include;
    let selected = entries.iter().filter(|(key, _)| wanted(key));
    map(selected.map(|(key, value)| (key.clone(), value.clone())))
}
