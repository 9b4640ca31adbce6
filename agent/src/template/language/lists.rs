//! Template functions for lists and maps.

use super::call::{Args, Function, FunctionResult, function, list};
use super::pass::RenderPass;
use super::value::{Map, Value};
use crate::limits::{TEMPLATE_ITERATIONS_MAX, TEMPLATE_VALUE_DEPTH_MAX};

pub(super) const FUNCTIONS: &[Function] = &[
    function(
        "in",
        (2, 2),
        "`in .List \"a\"`, `in .Text \"a\"`: returns whether the list or string contains \
         the value.",
        |_, args| Ok(Value::Bool(contains_value(args.value(0), args.value(1)))),
    ),
    function(
        "contains",
        (2, 2),
        "`.List | contains \"a\"`: like `in`, with the arguments in pipeline order.",
        |_, args| Ok(Value::Bool(contains_value(args.value(1), args.value(0)))),
    ),
    function(
        "containsAll",
        (2, 2),
        "`.List | containsAll .Wanted`: returns whether every element of the first list is \
         in the second.",
        |_, args| Ok(Value::Bool(membership(args)?.all(|found| found))),
    ),
    function(
        "containsAny",
        (2, 2),
        "Returns whether any element of the first list is in the second.",
        |_, args| Ok(Value::Bool(membership(args)?.any(|found| found))),
    ),
    function(
        "containsNone",
        (2, 2),
        "Returns whether no element of the first list is in the second.",
        |_, args| Ok(Value::Bool(!membership(args)?.any(|found| found))),
    ),
    function(
        "containsNotAll",
        (2, 2),
        "Returns whether some element of the first list is missing from the second.",
        |_, args| Ok(Value::Bool(!membership(args)?.all(|found| found))),
    ),
    function(
        "loop",
        (1, 2),
        "`range loop 3`, `range loop 5 8`: yields 0, 1, 2, or 5, 6, 7.",
        |_, args| {
            let (from, to) = match args.len() {
                1 => (0, args.number(0)?),
                _ => (args.number(0)?, args.number(1)?),
            };
            let count = u64::try_from(to.saturating_sub(from)).unwrap_or_default();
            if count <= TEMPLATE_ITERATIONS_MAX {
                list((from..to).map(Value::Int))
            } else {
                Err(format!(
                    "exceeds the limit of {TEMPLATE_ITERATIONS_MAX} iterations"
                ))
            }
        },
    ),
    function(
        "explodeMap",
        (1, 1),
        "Converts a map with keys such as `a/b` into nested maps.",
        |_, args| {
            let tree = Map::default();
            for (key, value) in args.map(0)?.entries().iter() {
                insert_nested(&tree, key, value)?;
            }
            Ok(Value::Map(tree))
        },
    ),
    function(
        "mergeMap",
        (2, 2),
        "`.Defaults | mergeMap .Own`: merges the second map into the first, whose non-empty values take precedence.",
        |pass, args| merge(pass, args, false),
    ),
    function(
        "mergeMapWithOverride",
        (2, 2),
        "Like `mergeMap`, but the second map's values take precedence.",
        |pass, args| merge(pass, args, true),
    ),
];

pub(super) fn contains_value(container: &Value, value: &Value) -> bool {
    match (container, value) {
        (Value::List(list), _) => list_contains(list, value),
        (Value::String(text), Value::String(part)) => text.contains(&**part),
        _ => false,
    }
}

/// Returns, for each element of the first list, whether the second argument contains it.
fn membership<'a>(args: Args<'a>) -> Result<impl Iterator<Item = bool> + 'a, String> {
    let container = args.value(1);
    Ok(args
        .list(0)?
        .iter()
        .map(move |element| contains_value(container, element)))
}

/// Returns whether a list contains a value. A number in a secret equals the same plain number.
pub(super) fn list_contains(list: &[Value], value: &Value) -> bool {
    let number = value.to_numeric();
    list.iter()
        .any(|item| item == value || number.is_some() && item.to_numeric() == number)
}

/// Merges the other arguments into the first, which is modified and returned.
pub(super) fn merge(pass: &RenderPass<'_>, args: Args<'_>, overwrite: bool) -> FunctionResult {
    let target = args.map(0)?;
    for at in 1..args.len() {
        merge_into(
            pass,
            &target,
            &args.map(at)?,
            overwrite,
            TEMPLATE_VALUE_DEPTH_MAX,
        )?;
    }
    Ok(Value::Map(target))
}

fn merge_into(
    pass: &RenderPass<'_>,
    target: &Map,
    source: &Map,
    overwrite: bool,
    depth: usize,
) -> Result<(), String> {
    let depth = depth.checked_sub(1).ok_or("a map contains itself")?;
    for (key, new) in source.entries().iter() {
        match (target.get(key), new) {
            (Some(Value::Map(old)), Value::Map(new)) => {
                merge_into(pass, &old, new, overwrite, depth)?
            }
            (_, Value::Nil(_)) if !overwrite => {}
            (Some(old), _) if old.is_truthy() && !overwrite => {}
            _ => pass.modify(target, |entries| {
                drop(entries.insert(key.clone(), new.clone()))
            }),
        }
    }
    Ok(())
}

/// Inserts a value under a key such as `a/b`, creating a map for each segment except the last.
fn insert_nested(tree: &Map, key: &str, value: &Value) -> Result<(), String> {
    if key.matches('/').count() >= TEMPLATE_VALUE_DEPTH_MAX {
        return Err(format!(
            "a key has more than {TEMPLATE_VALUE_DEPTH_MAX} segments"
        ));
    }
    let Some((top, rest)) = key.split_once('/') else {
        if !key.is_empty() {
            tree.update(|entries| drop(entries.insert(key.into(), value.deep_copy())));
        }
        return Ok(());
    };
    let branch = tree.get(top).unwrap_or_else(|| Value::Map(Map::default()));
    let Value::Map(subtree) = &branch else {
        return Err(format!("{top} is both a value and a key prefix"));
    };
    insert_nested(subtree, rest, value)?;
    tree.update(|entries| drop(entries.insert(top.into(), branch)));
    Ok(())
}
