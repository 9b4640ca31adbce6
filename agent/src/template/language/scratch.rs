//! `scratch`: key-value storage that lasts for one rendering. Templates call these functions as
//! methods.

use super::call::{Args, Function, FunctionResult, function, list, text};
use super::pass::RenderPass;
use super::value::{Map, Value};

pub(super) const FUNCTIONS: &[Function] = &[
    function(
        "scratch.Key",
        (1, 1),
        "`scratch.Key \"name\"`: returns whether the key is set.",
        |pass, args| Ok(Value::Bool(pass.scratch.get(&args.text(0)?).is_some())),
    ),
    function(
        "scratch.Get",
        (1, 1),
        "`scratch.Get \"name\"`: returns the key's value, or nil.",
        |pass, args| {
            let value = pass.scratch.get(&args.text(0)?);
            Ok(value.unwrap_or(Value::MISSING))
        },
    ),
    function(
        "scratch.Set",
        (2, 2),
        "`scratch.Set \"name\" value`: sets the key. Produces no output.",
        |pass, args| set(pass, &pass.scratch, args, false),
    )
    .accepts_missing(),
    function(
        "scratch.SetX",
        (2, 2),
        "Like `scratch.Set`, but does not overwrite an existing value.",
        |pass, args| set(pass, &pass.scratch, args, true),
    )
    .accepts_missing(),
    function(
        "scratch.MapSet",
        (3, 3),
        "`scratch.MapSet \"name\" \"key\" value`: sets a key in the named map.",
        |pass, args| map_set(pass, args, false),
    )
    .accepts_missing(),
    function(
        "scratch.MapSetX",
        (3, 3),
        "Like `scratch.MapSet`, but does not overwrite an existing value.",
        |pass, args| map_set(pass, args, true),
    )
    .accepts_missing(),
    function(
        "scratch.MapValues",
        (1, 1),
        "`scratch.MapValues \"name\"`: returns the named map's values, sorted by key.",
        |pass, args| match pass.scratch.get(&args.text(0)?) {
            Some(Value::Map(map)) => list(map.entries().values().cloned()),
            Some(_) => Err("the scratch value is not a map".to_owned()),
            None => list([]),
        },
    ),
];

/// Stores the second argument in `map`, under the key in the first.
fn set(pass: &RenderPass<'_>, map: &Map, args: Args<'_>, keep_existing: bool) -> FunctionResult {
    let key = args.text(0)?;
    if !(keep_existing && map.get(&key).is_some()) {
        pass.modify(map, |entries| {
            drop(entries.insert(key.into(), args.value(1).clone()))
        });
    }
    text("")
}

fn map_set(pass: &RenderPass<'_>, args: Args<'_>, keep_existing: bool) -> FunctionResult {
    let empty = [args.value(0).clone(), Value::Map(Map::default())];
    set(pass, &pass.scratch, Args(&empty), true)?;
    match pass.scratch.get(&args.text(0)?) {
        Some(Value::Map(map)) => set(pass, &map, Args(args.from(1)), keep_existing),
        _ => Err("the scratch value is not a map".to_owned()),
    }
}
