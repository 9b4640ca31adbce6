//! Template functions for lists and maps.

use std::collections::BTreeMap;
use std::sync::Arc;

use gotmpl::Value;

use super::call::{Args, Function, FunctionResult, function, list};
use crate::limits::TEMPLATE_ITERATIONS_MAX;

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
            match count <= TEMPLATE_ITERATIONS_MAX {
                true => list((from..to).map(Value::Int)),
                false => Err(format!(
                    "exceeds the limit of {TEMPLATE_ITERATIONS_MAX} iterations"
                )),
            }
        },
    ),
    function(
        "explodeMap",
        (1, 1),
        "Converts a map with keys such as `a/b` into nested maps.",
        |_, args| {
            let mut tree = Tree::default();
            for (key, value) in args.map(0)? {
                tree.put(key, value)?;
            }
            Ok(tree.into())
        },
    ),
    function(
        "mergeMap",
        (2, 2),
        "`.Defaults | mergeMap .Own`: merges two maps. The first map's values take precedence.",
        |_, args| Ok(merged(args.map(0)?, args.map(1)?, false)),
    ),
    function(
        "mergeMapWithOverride",
        (2, 2),
        "Like `mergeMap`, but the second map's values take precedence.",
        |_, args| Ok(merged(args.map(0)?, args.map(1)?, true)),
    ),
];

type Map = BTreeMap<Arc<str>, Value>;

pub(super) fn contains_value(container: &Value, value: &Value) -> bool {
    match (container, value) {
        (Value::List(list), _) => list.contains(value),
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

/// Merges two maps recursively. Empty values count as unset.
fn merged(first: &Map, second: &Map, second_wins: bool) -> Value {
    let mut all = first.clone();
    for (key, new) in second {
        let value = match all.get(key) {
            Some(Value::Map(old)) if let Value::Map(new) = new => merged(old, new, second_wins),
            Some(old) if old.is_truthy() && !(second_wins && new.is_truthy()) => continue,
            _ => new.clone(),
        };
        all.insert(Arc::clone(key), value);
    }
    Value::Map(Arc::new(all))
}

/// Nested maps under construction.
#[derive(Default)]
struct Tree(BTreeMap<Arc<str>, Branch>);

enum Branch {
    Tree(Tree),
    Value(Value),
}

impl Tree {
    fn put(&mut self, key: &str, value: &Value) -> Result<(), String> {
        match key.split_once('/') {
            Some((top, rest)) => {
                let branch = self.0.entry(Arc::from(top));
                match branch.or_insert_with(|| Branch::Tree(Self::default())) {
                    Branch::Tree(tree) => tree.put(rest, value),
                    Branch::Value(_) => Err(format!("{top} is both a value and a key prefix")),
                }
            }
            None if key.is_empty() => Ok(()),
            None => {
                self.0.insert(Arc::from(key), Branch::Value(value.clone()));
                Ok(())
            }
        }
    }
}

impl From<Tree> for Value {
    fn from(tree: Tree) -> Self {
        let value = |branch| match branch {
            Branch::Tree(tree) => tree.into(),
            Branch::Value(value) => value,
        };
        let entries = tree.0.into_iter();
        Self::Map(Arc::new(
            entries.map(|(key, branch)| (key, value(branch))).collect(),
        ))
    }
}

/// Returns a list of the values that satisfy `keep`.
pub(super) fn filtered(values: &[Value], keep: impl Fn(&Value) -> bool) -> FunctionResult {
    list(values.iter().filter(|value| keep(value)).cloned())
}
