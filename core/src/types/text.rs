//! Reads text as editors and shells save it: as UTF-16, or with a byte order mark, a trailing
//! newline, or base64 that is wrapped into lines.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use encoding_rs::{DecoderResult, Encoding, UTF_8};
use zeroize::Zeroizing;

/// The byte order mark, which Windows tools write at the start of a UTF-8 file.
pub const BOM: &str = "\u{feff}";

/// Bytes that are invalid in a file's encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not valid {encoding}; save the file as UTF-8")]
pub struct EncodingError {
    line: usize,
    encoding: &'static str,
}

/// Returns whether a file starts with a byte order mark of UTF-16.
pub fn is_utf16(bytes: &[u8]) -> bool {
    Encoding::for_bom(bytes).is_some_and(|(encoding, _)| encoding != UTF_8)
}

/// Decodes a file as UTF-8, or as UTF-16 if its byte order mark says so, and removes the mark.
///
/// # Errors
/// The bytes are invalid in that encoding.
pub fn decode(bytes: &[u8]) -> Result<Zeroizing<String>, EncodingError> {
    // The decoder never grows this string, so no reallocation leaves a copy of a secret in memory.
    let mut decoder = UTF_8.new_decoder();
    let capacity = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
    let mut text = Zeroizing::new(String::with_capacity(capacity.unwrap_or_default()));

    match decoder.decode_to_string_without_replacement(bytes, &mut text, true) {
        (DecoderResult::InputEmpty, _) => Ok(text),
        _ => Err(EncodingError {
            line: text.matches('\n').count() + 1,
            encoding: decoder.encoding().name(),
        }),
    }
}

/// Removes a leading byte order mark.
pub fn without_bom(text: &str) -> &str {
    text.strip_prefix(BOM).unwrap_or(text)
}

/// Removes a leading byte order mark and surrounding whitespace. Use it for tokens and IDs, but not
/// for passwords or stored values.
pub fn trim(text: &str) -> &str {
    without_bom(text).trim()
}

/// Returns `text` without a leading byte order mark and without any ASCII whitespace.
pub fn join_lines(text: &str) -> Zeroizing<String> {
    let mut joined = Zeroizing::new(String::with_capacity(text.len()));
    joined.extend(without_bom(text).split_ascii_whitespace());
    joined
}

/// Decodes padded standard base64, which may be wrapped into lines.
pub fn decode_base64(text: &str) -> Option<Vec<u8>> {
    // Without an early exit, the compiler checks many bytes at once.
    let is_one_line = text
        .bytes()
        .fold(true, |all, byte| all & byte.is_ascii_graphic());
    if is_one_line {
        STANDARD.decode(text).ok()
    } else {
        STANDARD.decode(join_lines(text).as_bytes()).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_trimmed() {
        for saved in ["hvs.a", "hvs.a\n", "\u{feff}hvs.a\r\n", "\u{feff} hvs.a "] {
            assert_eq!(trim(saved), "hvs.a", "{saved:?}");
        }
    }

    #[test]
    fn wrapped_base64_is_decoded() {
        for saved in ["aGVsbG8=", "aGVs\nbG8=\n", "\u{feff}aGVs\r\n  bG8=\r\n"] {
            assert_eq!(decode_base64(saved).unwrap(), b"hello", "{saved:?}");
        }
        assert_eq!(decode_base64("aGVs\u{feff}bG8="), None);
    }

    #[test]
    fn a_byte_order_mark_selects_the_encoding() {
        for saved in [
            &b"a\xc3\xa9"[..],
            b"\xef\xbb\xbfa\xc3\xa9",
            b"\xff\xfea\0\xe9\0",
            b"\xfe\xff\0a\0\xe9",
        ] {
            assert_eq!(*decode(saved).unwrap(), "aé", "{saved:?}");
        }
    }

    #[test]
    fn an_error_names_the_line_and_the_encoding() {
        let error = |saved: &[u8]| decode(saved).unwrap_err().to_string();
        assert!(error(b"a\ncaf\xe9").starts_with("line 2 is not valid UTF-8"));
        assert!(error(b"\xff\xfea\0b").starts_with("line 1 is not valid UTF-16LE"));
    }
}
