//! Sprig functions for conversions, encodings and integers.

use gotmpl::Value;

use super::alias::delegate;
use crate::template::language::call::{ANY, Function, function, text};

pub(super) const FUNCTIONS: &[Function] = &[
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
