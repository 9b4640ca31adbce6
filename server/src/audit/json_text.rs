//! Rewrites valid JSON as text, so that numbers keep every digit.

use std::borrow::Cow;

use memchr::memchr;
use tenure_json::split_value;

/// The characters that JSON allows in a string, but at which some log readers split lines.
const LINE_SEPARATORS: [(char, &str); 3] = [
    ('\u{85}', "\\u0085"),
    ('\u{2028}', "\\u2028"),
    ('\u{2029}', "\\u2029"),
];

/// Returns equivalent JSON without Unicode's line separators.
pub(super) fn escape_line_separators(mut json: String) -> String {
    if json.is_ascii() {
        return json;
    }

    for (separator, escape) in LINE_SEPARATORS {
        json = json.replace(separator, escape);
    }
    json
}

/// Returns a value without the white space outside its strings. Returns `None` if the value has
/// over `depth_max` levels, or a string that is not [portable](is_portable_string).
pub(super) fn compact(raw: &str, depth_max: usize) -> Option<String> {
    let mut compact = String::with_capacity(raw.len());
    let mut depth_left = depth_max;
    let mut rest = raw.trim_ascii_start();

    while let Some(first) = rest.bytes().next() {
        let (token, tail) = match first {
            b'"' => split_value(rest)?,
            _ => rest.split_at_checked(1)?,
        };

        match first {
            b'"' if !is_portable_string(token) => return None,
            b'{' | b'[' => depth_left = depth_left.checked_sub(1)?,
            b'}' | b']' => depth_left += 1,
            _ => {}
        }
        compact.push_str(token);
        rest = tail.trim_ascii_start();
    }

    Some(compact)
}

/// Returns whether parsers agree on a quoted string. Many reject an unpaired surrogate, and
/// serde_json gives its private keys a meaning.
pub(super) fn is_portable_string(raw: &str) -> bool {
    string_content(raw).is_some_and(|text| !text.starts_with("$serde_json::private::"))
}

/// Returns a JSON string's content, or any other value's text unchanged.
pub(super) fn unescaped(raw: &str) -> Cow<'_, str> {
    string_content(raw).unwrap_or(Cow::Borrowed(raw))
}

fn string_content(raw: &str) -> Option<Cow<'_, str>> {
    let content = raw.strip_prefix('"')?.strip_suffix('"')?;
    if memchr(b'\\', content.as_bytes()).is_none() {
        return Some(Cow::Borrowed(content));
    }

    serde_json::from_str(raw).ok().map(Cow::Owned)
}
