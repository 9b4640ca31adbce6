//! Carries binary secrets, such as keystores, through the language's UTF-8 strings. Each invalid
//! byte maps to one of the last 256 private-use code points, and back to a byte on output.

/// The code point for byte 0.
const FIRST: u32 = 0x10_ff00;

/// Converts arbitrary bytes to a template string.
pub fn to_text(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        let invalid = chunk.invalid().iter();
        text.extend(invalid.filter_map(|byte| char::from_u32(FIRST + u32::from(*byte))));
    }
    text
}

pub(super) fn from_text(text: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len());
    for character in text.chars() {
        let byte = u32::from(character).checked_sub(FIRST);
        match byte.and_then(|byte| u8::try_from(byte).ok()) {
            Some(byte) => bytes.push(byte),
            None => bytes.extend(character.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    bytes
}
