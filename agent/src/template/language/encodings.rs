//! Template functions for data formats, encodings and hashes.

use aws_lc_rs::{
    digest::{SHA256, digest},
    hmac,
};
use base64::engine::general_purpose::{GeneralPurpose, PAD, STANDARD, URL_SAFE};
use base64::{Engine as _, alphabet};
use md5::{Digest as _, Md5};

use super::call::{Args, Function, FunctionResult, function, text};
use super::value::{Map, Value};
use super::{bytes, json, toml, yaml};

pub(super) const FUNCTIONS: &[Function] = &[
    function(
        "toJSON",
        (1, 1),
        "Encodes a value as single-line JSON, escaping `<`, `>` and `&`.",
        |_, args| text(json::write(args.value(0), false, true)?),
    )
    .accepts_null()
    .alias(&["sprig_toJson", "sprig_mustToJson"]),
    function(
        "toJSONPretty",
        (1, 1),
        "Like `toJSON`, but indented.",
        |_, args| text(json::write(args.value(0), true, true)?),
    )
    .accepts_null()
    .alias(&["sprig_toPrettyJson", "sprig_mustToPrettyJson"]),
    function(
        "toUnescapedJSON",
        (1, 1),
        "Encodes a value as single-line JSON, without escaping `<`, `>` and `&`.",
        |_, args| text(json::write(args.value(0), false, false)?),
    )
    .accepts_null()
    .alias(&["sprig_toRawJson", "sprig_mustToRawJson"]),
    function(
        "toUnescapedJSONPretty",
        (1, 1),
        "Like `toUnescapedJSON`, but indented.",
        |_, args| text(json::write(args.value(0), true, false)?),
    )
    .accepts_null(),
    function("toYAML", (1, 1), "Encodes a value as YAML.", |_, args| {
        text(yaml::write(&to_document(args.value(0))?))
    })
    .accepts_null(),
    function(
        "toTOML",
        (1, 1),
        "Encodes a map as TOML.",
        |_, args| match to_document(args.value(0))? {
            gotmpl::Value::Map(table) => text(toml::write(&table)),
            _ => Err(args.mismatch(0, "a map")),
        },
    ),
    function(
        "parseJSON",
        (1, 1),
        "Parses a JSON string. An empty string yields an empty map.",
        |_, args| parse_document(args, json::parse, "JSON"),
    )
    .alias(&["sprig_mustFromJson"]),
    function(
        "parseYAML",
        (1, 1),
        "Parses a YAML string. An empty string yields an empty map.",
        |_, args| {
            parse_document(
                args,
                |text| serde_saphyr::from_str(text).ok().as_ref().map(json::read),
                "YAML",
            )
        },
    ),
    function(
        "base64Encode",
        (1, 1),
        "Encodes a string as base64.",
        |_, args| text(STANDARD.encode(args.bytes(0)?)),
    )
    .alias(&["sprig_b64enc"]),
    function(
        "base64Decode",
        (1, 1),
        "Decodes base64. Binary output is written to the file unchanged.",
        |_, args| {
            text(bytes::to_text(&decode_base64(
                args,
                0,
                &alphabet::STANDARD,
            )?))
        },
    )
    .alias(&["sprig_b64dec"]),
    function(
        "base64URLEncode",
        (1, 1),
        "Encodes a string as URL-safe base64.",
        |_, args| text(URL_SAFE.encode(args.bytes(0)?)),
    ),
    function(
        "base64URLDecode",
        (1, 1),
        "Decodes URL-safe base64.",
        |_, args| {
            text(bytes::to_text(&decode_base64(
                args,
                0,
                &alphabet::URL_SAFE,
            )?))
        },
    ),
    function(
        "sha256Hex",
        (1, 1),
        "Returns the SHA-256 hash in hex.",
        |_, args| text(hex::encode(digest(&SHA256, &args.bytes(0)?))),
    )
    .alias(&["sprig_sha256sum"]),
    function(
        "hmacSHA256Hex",
        (2, 2),
        "`hmacSHA256Hex \"message\" \"key\"`: returns the HMAC-SHA256 in hex.",
        |_, args| {
            let key = hmac::Key::new(hmac::HMAC_SHA256, &args.bytes(1)?);
            text(hex::encode(hmac::sign(&key, &args.bytes(0)?)))
        },
    ),
    function(
        "md5sum",
        (1, 1),
        "Returns the MD5 hash in hex. For compatibility only; it is not secure.",
        |_, args| text(hex::encode(Md5::digest(args.bytes(0)?))),
    ),
];

/// Decodes an argument as Go does, which ignores line breaks and unused trailing bits.
pub(super) fn decode_base64(
    args: Args<'_>,
    at: usize,
    alphabet: &alphabet::Alphabet,
) -> Result<Vec<u8>, String> {
    let engine = GeneralPurpose::new(alphabet, PAD.with_decode_allow_trailing_bits(true));
    engine
        .decode(args.text(at)?.replace(['\r', '\n'], ""))
        .map_err(|_| format!("argument {} is not valid base64", at + 1))
}

fn parse_document(
    args: Args<'_>,
    parse: fn(&str) -> Option<Value>,
    format: &str,
) -> FunctionResult {
    match &*args.text(0)? {
        "" => Ok(Value::Map(Map::default())),
        text => parse(text).ok_or_else(|| format!("argument 1 is not valid {format}")),
    }
}

/// Converts a value to the plain data that the YAML and TOML encoders take.
fn to_document(value: &Value) -> Result<gotmpl::Value, String> {
    Ok(match value.to_numeric().as_ref().unwrap_or(value) {
        Value::Nil(_) => gotmpl::Value::Nil,
        Value::Bool(value) => gotmpl::Value::Bool(*value),
        Value::Int(number) => gotmpl::Value::Int(*number),
        Value::Uint(number) => gotmpl::Value::Uint(*number),
        Value::Float(number) => gotmpl::Value::Float(*number),
        Value::String(text) | Value::Number(text)
            if !text.chars().any(|c| bytes::raw_byte(c).is_some()) =>
        {
            gotmpl::Value::String(text.clone())
        }
        Value::String(_) | Value::Number(_) => {
            return Err("cannot encode binary data; use base64Encode".to_owned());
        }
        Value::List(list) => {
            gotmpl::Value::List(list.iter().map(to_document).collect::<Result<_, _>>()?)
        }
        Value::Map(map) => {
            let mut entries = std::collections::BTreeMap::new();
            for (key, value) in map.entries().iter() {
                entries.insert(key.clone(), to_document(value)?);
            }
            gotmpl::Value::Map(entries.into())
        }
        other => {
            return Err(format!(
                "cannot encode type {}; pass one of its fields",
                other.type_name()
            ));
        }
    })
}
