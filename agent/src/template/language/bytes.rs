//! Carries binary data, such as keystores and Latin-1 templates, through the language's UTF-8
//! strings. Each invalid byte maps to one of the last 128 private-use code points, and back to a
//! byte on output.

/// The code point that stands for a byte is this plus the byte's value, which is at least 0x80.
const OFFSET: u32 = 0x10_ff00;

/// Returns the byte that `character` stands for, if any.
pub(super) fn raw_byte(character: char) -> Option<u8> {
    let byte = u8::try_from(u32::from(character).checked_sub(OFFSET)?).ok();
    byte.filter(|byte| !byte.is_ascii())
}

/// Converts arbitrary bytes to a template string.
pub fn to_text(bytes: &[u8]) -> String {
    let stand_in = |byte: &u8| char::from_u32(OFFSET + u32::from(*byte));
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match raw_byte(character) {
                // The input contains one of the reserved code points itself.
                Some(_) => {
                    text.extend(character.to_string().as_bytes().iter().filter_map(stand_in))
                }
                None => text.push(character),
            }
        }
        text.extend(chunk.invalid().iter().filter_map(stand_in));
    }
    text
}

pub fn from_text(text: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len());
    for character in text.chars() {
        match raw_byte(character) {
            Some(byte) => bytes.push(byte),
            None => bytes.extend(character.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_bytes_survive_a_round_trip() {
        for bytes in [&b"f\xfcr\0\x80\xff"[..], "é\u{10ff41}\u{10ffc3}".as_bytes()] {
            assert_eq!(from_text(&to_text(bytes)), bytes);
        }
    }
}
