//! Sprig functions that inspect values and choose between them.

use crate::template::language::call::{ANY, Function, function, text};
use crate::template::language::value::Value;

pub(crate) const FUNCTIONS: &[Function] = &[
    function(
        "sprig_default",
        (1, ANY),
        "`. | sprig_default \"x\"`: returns the default if the value is empty.",
        |_, args| Ok(args.value(usize::from(args.value(1).is_truthy())).clone()),
    )
    .accepts_missing(),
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
                .cloned()
                .unwrap_or(Value::MISSING))
        },
    )
    .accepts_missing(),
    function(
        "sprig_all",
        (0, ANY),
        "Returns whether no value is empty.",
        |_, args| Ok(Value::Bool(args.0.iter().all(Value::is_truthy))),
    ),
    function(
        "sprig_any",
        (0, ANY),
        "Returns whether any value is non-empty.",
        |_, args| Ok(Value::Bool(args.0.iter().any(Value::is_truthy))),
    ),
    function(
        "sprig_ternary",
        (3, 3),
        "`.Flag | sprig_ternary \"yes\" \"no\"`: returns the first value if the condition is true, otherwise the second.",
        |_, args| match args.value(2) {
            // The string "false" would count as true.
            Value::String(_) => Err(args.mismatch(2, "a boolean")),
            condition => Ok(args.value(usize::from(!condition.is_truthy())).clone()),
        },
    )
    .accepts_missing(),
    function(
        "sprig_fail",
        (1, 1),
        "`sprig_fail \"no key\"`: stops the rendering. The message is logged, so it must not contain a secret.",
        |_, args| Err(args.text(0)?.escape_debug().to_string()),
    ),
    function(
        "sprig_deepCopy",
        (1, 1),
        "Returns a copy that can be modified without affecting the original.",
        |_, args| Ok(args.value(0).deep_copy()),
    )
    .alias(&["sprig_mustDeepCopy"]),
    function(
        "sprig_deepEqual",
        (2, 2),
        "Returns whether two values have the same type and content.",
        |_, args| Ok(Value::Bool(args.value(0) == args.value(1))),
    ),
    function(
        "sprig_kindOf",
        (1, 1),
        "Returns a value's Go kind, such as `string`, `bool`, `slice`, `map` or `invalid`. A number in a secret is a `string`.",
        |_, args| text(kind(args.value(0))),
    )
    .accepts_missing(),
    function(
        "sprig_kindIs",
        (2, 2),
        "`sprig_kindIs \"map\" .`: returns whether a value has this kind.",
        |_, args| Ok(Value::Bool(args.text(0)? == kind(args.value(1)))),
    ),
    function(
        "sprig_typeOf",
        (1, 1),
        "Returns a value's Go type, such as `json.Number`.",
        |_, args| text(args.value(0).type_name()),
    )
    .accepts_missing(),
    function(
        "sprig_typeIs",
        (2, 2),
        "`sprig_typeIs \"string\" .`: returns whether a value has this type.",
        |_, args| Ok(Value::Bool(args.text(0)? == args.value(1).type_name())),
    ),
    function(
        "sprig_typeIsLike",
        (2, 2),
        "Like `sprig_typeIs`, but also accepts a pointer to the type.",
        |_, args| {
            let wanted = args.text(0)?;
            let actual = args.value(1).type_name();
            Ok(Value::Bool(
                wanted == actual || actual.strip_prefix('*') == Some(&*wanted),
            ))
        },
    ),
];

fn kind(value: &Value) -> &'static str {
    match value {
        Value::Nil(_) => "invalid",
        Value::Number(_) => "string",
        Value::List(_) => "slice",
        Value::Map(_) => "map",
        Value::Struct(_) => "ptr",
        Value::Time(_) => "struct",
        scalar => scalar.type_name(),
    }
}
