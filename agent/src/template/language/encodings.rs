//! Template functions for data formats, encodings and hashes.

use aws_lc_rs::{
    digest::{SHA256, digest},
    hmac,
};
use base64::{
    Engine as _,
    engine::general_purpose::{GeneralPurpose, STANDARD, URL_SAFE},
};
use md5::{Digest as _, Md5};

use super::call::{Args, Function, FunctionResult, function, map, text};
use super::{bytes, json, toml, yaml};

pub(super) const FUNCTIONS: &[Function] = &[
    function(
        "toJSON",
        (1, 1),
        "Encodes a value as single-line JSON, escaping `<`, `>` and `&`.",
        |_, args| text(json::write(args.value(0), false, true)),
    ),
    function(
        "toJSONPretty",
        (1, 1),
        "Like `toJSON`, but indented.",
        |_, args| text(json::write(args.value(0), true, true)),
    ),
    function(
        "toUnescapedJSON",
        (1, 1),
        "Encodes a value as single-line JSON, without escaping `<`, `>` and `&`.",
        |_, args| text(json::write(args.value(0), false, false)),
    ),
    function(
        "toUnescapedJSONPretty",
        (1, 1),
        "Like `toUnescapedJSON`, but indented.",
        |_, args| text(json::write(args.value(0), true, false)),
    ),
    function("toYAML", (1, 1), "Encodes a value as YAML.", |_, args| {
        text(yaml::write(args.value(0)))
    }),
    function("toTOML", (1, 1), "Encodes a map as TOML.", |_, args| {
        text(toml::write(args.map(0)?))
    }),
    function(
        "parseJSON",
        (1, 1),
        "Parses a JSON string. An empty string yields an empty map.",
        |_, args| parse_document(args, |text| serde_json::from_str(text).ok(), "JSON"),
    ),
    function(
        "parseYAML",
        (1, 1),
        "Parses a YAML string. An empty string yields an empty map.",
        |_, args| parse_document(args, |text| serde_saphyr::from_str(text).ok(), "YAML"),
    ),
    function(
        "base64Encode",
        (1, 1),
        "Encodes a string as base64.",
        |_, args| text(STANDARD.encode(bytes_argument(args, 0)?)),
    ),
    function(
        "base64Decode",
        (1, 1),
        "Decodes base64. Binary output is written to the file unchanged.",
        |_, args| decode_base64(args, &STANDARD),
    ),
    function(
        "base64URLEncode",
        (1, 1),
        "Encodes a string as URL-safe base64.",
        |_, args| text(URL_SAFE.encode(bytes_argument(args, 0)?)),
    ),
    function(
        "base64URLDecode",
        (1, 1),
        "Decodes URL-safe base64.",
        |_, args| decode_base64(args, &URL_SAFE),
    ),
    function(
        "sha256Hex",
        (1, 1),
        "Returns the SHA-256 hash in hex.",
        |_, args| text(hex::encode(digest(&SHA256, &bytes_argument(args, 0)?))),
    ),
    function(
        "hmacSHA256Hex",
        (2, 2),
        "`hmacSHA256Hex \"message\" \"key\"`: returns the HMAC-SHA256 in hex.",
        |_, args| {
            let key = hmac::Key::new(hmac::HMAC_SHA256, &bytes_argument(args, 1)?);
            text(hex::encode(hmac::sign(&key, &bytes_argument(args, 0)?)))
        },
    ),
    function(
        "md5sum",
        (1, 1),
        "Returns the MD5 hash in hex. For compatibility only; it is not secure.",
        |_, args| text(hex::encode(Md5::digest(bytes_argument(args, 0)?))),
    ),
];

fn bytes_argument(args: Args<'_>, at: usize) -> Result<Vec<u8>, String> {
    Ok(bytes::from_text(&args.text(at)?))
}

fn decode_base64(args: Args<'_>, engine: &GeneralPurpose) -> FunctionResult {
    let decoded = engine.decode(args.text(0)?.as_bytes());
    text(bytes::to_text(
        &decoded.map_err(|_| "argument 1 is not valid base64")?,
    ))
}

fn parse_document(
    args: Args<'_>,
    parse: fn(&str) -> Option<serde_json::Value>,
    format: &str,
) -> FunctionResult {
    match &*args.text(0)? {
        "" => map([]),
        text => match parse(text) {
            Some(value) => Ok(json::read(&value)),
            None => Err(format!("argument 1 is not valid {format}")),
        },
    }
}
