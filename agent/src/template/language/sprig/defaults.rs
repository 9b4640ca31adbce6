//! Sprig functions that choose between values.

use gotmpl::Value;

use crate::template::language::call::{ANY, Function, function};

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
];
