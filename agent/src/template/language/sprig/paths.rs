//! Sprig functions for paths and URLs. They follow Go's `path` and `net/url` packages, which unlike
//! the `url` crate accept relative URLs and do not normalize.

use percent_encoding::{AsciiSet, percent_decode_str, percent_encode};

use crate::template::language::builtins::URL_RESERVED;
use crate::template::language::bytes::{from_text, to_text};
use crate::template::language::call::{Function, FunctionResult, function, map, text};
use crate::template::language::value::{Map, Value};

const USERINFO: &AsciiSet = &URL_RESERVED
    .remove(b'$')
    .remove(b'&')
    .remove(b'+')
    .remove(b',')
    .remove(b';')
    .remove(b'=');
const PATH: &AsciiSet = &USERINFO.remove(b'/').remove(b':').remove(b'@');
const FRAGMENT: &AsciiSet = &PATH
    .remove(b'?')
    .remove(b'!')
    .remove(b'(')
    .remove(b')')
    .remove(b'*');

pub(crate) const FUNCTIONS: &[Function] = &[
    function(
        "sprig_base",
        (1, 1),
        "Returns a path's last segment.",
        |_, args| match &*args.text(0)? {
            "" => text("."),
            path => text(
                path.rsplit('/')
                    .find(|segment| !segment.is_empty())
                    .unwrap_or("/"),
            ),
        },
    )
    .alias(&["sprig_osBase"]),
    function(
        "sprig_dir",
        (1, 1),
        "Returns a path without its last segment.",
        |_, args| text(clean_path(args.text(0)?.trim_end_matches(|c| c != '/'))),
    )
    .alias(&["sprig_osDir"]),
    function(
        "sprig_clean",
        (1, 1),
        "Resolves `.`, `..` and repeated slashes in a path.",
        |_, args| text(clean_path(&args.text(0)?)),
    )
    .alias(&["sprig_osClean"]),
    function(
        "sprig_ext",
        (1, 1),
        "Returns a path's extension, with the dot.",
        |_, args| {
            let path = args.text(0)?;
            let tail = path.rfind(['.', '/']).and_then(|at| path.get(at..));
            text(
                tail.filter(|tail| tail.starts_with('.'))
                    .unwrap_or_default(),
            )
        },
    )
    .alias(&["sprig_osExt"]),
    function(
        "sprig_isAbs",
        (1, 1),
        "Returns whether a path is absolute.",
        |_, args| Ok(Value::Bool(args.text(0)?.starts_with('/'))),
    )
    .alias(&["sprig_osIsAbs"]),
    function(
        "sprig_urlParse",
        (1, 1),
        "Splits a URL into a map with the keys `scheme`, `userinfo`, `host`, `hostname`, `path`, `query`, `fragment` and `opaque`.",
        |_, args| parse_url(&args.text(0)?),
    ),
    function(
        "sprig_urlJoin",
        (1, 1),
        "Builds a URL from such a map.",
        |_, args| join_url(&args.map(0)?),
    ),
];

/// Returns the shortest equivalent path, like Go's `path.Clean`.
pub fn clean_path(path: &str) -> String {
    let root = if path.starts_with('/') { "/" } else { "" };
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." if segments.last().is_some_and(|last| *last != "..") => drop(segments.pop()),
            ".." if !root.is_empty() => {}
            _ => segments.push(segment),
        }
    }
    match root.to_owned() + &segments.join("/") {
        path if path.is_empty() => ".".to_owned(),
        path => path,
    }
}

fn decode(text: &str) -> Result<String, String> {
    let starts_with_hex = |rest: &str| rest.bytes().take_while(u8::is_ascii_hexdigit).count() >= 2;
    if text.split('%').skip(1).all(starts_with_hex) {
        Ok(to_text(&percent_decode_str(text).collect::<Vec<_>>()))
    } else {
        Err("the URL has an invalid % escape".to_owned())
    }
}

fn encode(text: &str, escaped: &'static AsciiSet) -> String {
    percent_encode(&from_text(text), escaped).to_string()
}

fn normalize_userinfo(userinfo: &str) -> Result<String, String> {
    let parts = userinfo
        .splitn(2, ':')
        .map(|part| decode(part).map(|part| encode(&part, USERINFO)));
    Ok(parts.collect::<Result<Vec<_>, _>>()?.join(":"))
}

fn parse_url(url: &str) -> FunctionResult {
    if url.contains(|c: char| c.is_ascii_control()) {
        return Err("the URL contains a control character".to_owned());
    }

    let (rest, fragment) = url.split_once('#').unwrap_or((url, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));

    let is_scheme = |name: &str| {
        name.starts_with(|c: char| c.is_ascii_alphabetic())
            && name
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
    };
    let (scheme, rest) = rest
        .split_once(':')
        .filter(|(name, _)| is_scheme(name))
        .unwrap_or(("", rest));

    let ((authority, path), opaque) = match rest.strip_prefix("//") {
        Some(rest) => (rest.split_at(rest.find('/').unwrap_or(rest.len())), ""),
        None if scheme.is_empty() || rest.starts_with('/') => (("", rest), ""),
        None => (("", ""), rest),
    };

    let (userinfo, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (hostname, port) = host
        .rsplit_once(':')
        .filter(|_| !host.ends_with(']'))
        .unwrap_or((host, ""));
    if !port.bytes().all(|digit| digit.is_ascii_digit()) {
        return Err("the URL has an invalid port".to_owned());
    }

    let parts = [
        ("scheme", scheme.to_ascii_lowercase()),
        ("userinfo", normalize_userinfo(userinfo)?),
        ("host", decode(host)?),
        ("hostname", decode(hostname.trim_matches(['[', ']']))?),
        ("path", decode(path)?),
        ("query", query.to_owned()),
        ("fragment", decode(fragment)?),
        ("opaque", opaque.to_owned()),
    ];
    map(parts.map(|(name, part)| (name, Value::from(part))))
}

fn join_url(parts: &Map) -> FunctionResult {
    let part = |name: &str| match parts.get(name) {
        Some(value) => value
            .as_str()
            .map(str::to_owned)
            .ok_or_else(|| format!("{name} must be a string")),
        None => Ok(String::new()),
    };
    let around = |prefix: &str, text: &str, suffix: &str| match text {
        "" => String::new(),
        _ => format!("{prefix}{text}{suffix}"),
    };

    let scheme = part("scheme")?;
    let opaque = part("opaque")?;
    let path = encode(&part("path")?, PATH);
    let authority = around("", &normalize_userinfo(&part("userinfo")?)?, "@") + &part("host")?;
    let location = match (authority.as_str(), path.as_str()) {
        _ if !opaque.is_empty() => opaque,
        ("", _) if scheme.is_empty() || path.is_empty() => path,
        ("", _) | (_, "") => format!("//{authority}{path}"),
        _ => format!("//{authority}/{}", path.strip_prefix('/').unwrap_or(&path)),
    };

    let query = around("?", &part("query")?, "");
    let fragment = around("#", &encode(&part("fragment")?, FRAGMENT), "");
    text(format!(
        "{}{location}{query}{fragment}",
        around("", &scheme, ":")
    ))
}
