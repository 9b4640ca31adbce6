//! `scratch`: key-value storage that lasts for one rendering. Templates call these functions as
//! methods.

use std::collections::BTreeMap;
use std::sync::Arc;

use gotmpl::Value;

use super::call::{Args, Function, FunctionResult, function, list, text};
use super::pass::{RenderPass, locked};

pub(super) const FUNCTIONS: &[Function] = &[
    function(
        "scratch.Key",
        (1, 1),
        "`scratch.Key \"name\"`: returns whether the key is set.",
        |pass, args| {
            Ok(Value::Bool(
                locked(&pass.scratch).contains_key(&*args.text(0)?),
            ))
        },
    ),
    function(
        "scratch.Get",
        (1, 1),
        "`scratch.Get \"name\"`: returns the key's value, or nil.",
        |pass, args| {
            let value = locked(&pass.scratch).get(&*args.text(0)?).cloned();
            Ok(value.unwrap_or(Value::Nil))
        },
    ),
    function(
        "scratch.Set",
        (2, 2),
        "`scratch.Set \"name\" value`: sets the key. Produces no output.",
        |pass, args| set(pass, args, false),
    ),
    function(
        "scratch.SetX",
        (2, 2),
        "Like `scratch.Set`, but does not overwrite an existing value.",
        |pass, args| set(pass, args, true),
    ),
    function(
        "scratch.MapSet",
        (3, 3),
        "`scratch.MapSet \"name\" \"key\" value`: sets a key in the named map.",
        |pass, args| map_set(pass, args, false),
    ),
    function(
        "scratch.MapSetX",
        (3, 3),
        "Like `scratch.MapSet`, but does not overwrite an existing value.",
        |pass, args| map_set(pass, args, true),
    ),
    function(
        "scratch.MapValues",
        (1, 1),
        "`scratch.MapValues \"name\"`: returns the named map's values, sorted by key.",
        |pass, args| match locked(&pass.scratch).get(&*args.text(0)?) {
            Some(Value::Map(map)) => list(map.values().cloned()),
            Some(_) => Err("the scratch value is not a map".to_owned()),
            None => list([]),
        },
    ),
];

fn set(pass: &RenderPass, args: Args<'_>, keep_existing: bool) -> FunctionResult {
    let (name, mut scratch) = (args.text(0)?, locked(&pass.scratch));
    if !(keep_existing && scratch.contains_key(&*name)) {
        scratch.insert(Arc::from(name), args.value(1).clone());
    }
    text("")
}

fn map_set(pass: &RenderPass, args: Args<'_>, keep_existing: bool) -> FunctionResult {
    let (name, key, mut scratch) = (args.text(0)?, args.text(1)?, locked(&pass.scratch));
    let mut map = match scratch.get(&*name) {
        Some(Value::Map(map)) => BTreeMap::clone(map),
        Some(_) => return Err("the scratch value is not a map".to_owned()),
        None => BTreeMap::new(),
    };
    if !(keep_existing && map.contains_key(&*key)) {
        map.insert(Arc::from(key), args.value(2).clone());
        scratch.insert(Arc::from(name), Value::Map(Arc::new(map)));
    }
    text("")
}
