//! Reads text as editors and shells save it: with a byte order mark, a trailing newline, or base64
//! that is wrapped into lines.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use zeroize::Zeroizing;

/// The byte order mark, which Windows tools write at the start of a UTF-8 file.
pub const BOM: &str = "\u{feff}";

/// The reason that a file is not UTF-8.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodingError {
    /// The file starts with a UTF-16 byte order mark, as after `>` in Windows PowerShell.
    #[error("the input is UTF-16; save it as UTF-8")]
    Utf16,
    /// The file is binary, or has another encoding.
    #[error("the input is not valid UTF-8")]
    Invalid,
}

/// Returns the contents of a file as a string, unchanged.
///
/// # Errors
/// The bytes are not UTF-8.
pub fn from_utf8(bytes: &[u8]) -> Result<&str, EncodingError> {
    std::str::from_utf8(bytes).map_err(|_| match bytes {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => EncodingError::Utf16,
        _ => EncodingError::Invalid,
    })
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
    fn utf16_is_named() {
        assert_eq!(from_utf8(b"\xff\xfea\0"), Err(EncodingError::Utf16));
        assert_eq!(from_utf8(b"caf\xe9"), Err(EncodingError::Invalid));
        assert_eq!(from_utf8("\u{feff}a".as_bytes()), Ok("\u{feff}a"));
    }
}
