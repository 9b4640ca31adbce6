//! Reads and writes PEM.

use base64::{Engine, engine::general_purpose::STANDARD};
use zeroize::Zeroizing;

pub(crate) const CERTIFICATE: &str = "CERTIFICATE";
const LINE_BYTES: usize = 48;

/// One PEM block. Does not implement `Debug` because it may hold a private key.
pub(crate) struct Block {
    pub label: String,
    pub der: Zeroizing<Vec<u8>>,
    /// Whether the headers mark the block as encrypted with a passphrase.
    pub is_encrypted: bool,
}

/// Returns the blocks in `text`, ignoring any text between them and any white space within them.
/// Returns `None` if one is malformed or incomplete.
pub(crate) fn decode(text: &str) -> Option<Vec<Block>> {
    text.split("-----BEGIN ")
        .skip(1)
        .map(decode_block)
        .collect()
}

/// Decodes the block whose label starts `text`.
fn decode_block(text: &str) -> Option<Block> {
    let (label, rest) = text.split_once("-----")?;
    let (body, _) = rest.split_once(&format!("-----END {label}-----"))?;
    // Neither buffer grows, so no copy of a private key is left behind.
    let mut base64 = Zeroizing::new(String::with_capacity(body.len()));
    let lines = body.lines().filter(|line| !line.contains(':'));
    base64.extend(lines.flat_map(str::split_whitespace));
    let mut der = Zeroizing::new(Vec::with_capacity(base64.len() + 3));
    STANDARD.decode_vec(base64.as_bytes(), &mut der).ok()?;
    Some(Block {
        label: label.to_owned(),
        der,
        is_encrypted: body.contains("DEK-Info:"),
    })
}

/// Encodes one block. As in Vault's responses, there is no final newline.
pub(crate) fn encode(label: &str, der: &[u8]) -> String {
    // The text never grows, so no copy of a private key is left behind.
    let mut text = String::with_capacity(der.len() * 3 / 2 + 2 * label.len() + 48);
    text.extend(["-----BEGIN ", label, "-----\n"]);
    for line in der.chunks(LINE_BYTES) {
        STANDARD.encode_string(line, &mut text);
        text.push('\n');
    }
    text.extend(["-----END ", label, "-----"]);
    text
}

/// Like [`encode`], with the final newline that OpenSSL writes.
pub(crate) fn encode_file(label: &str, der: &[u8]) -> String {
    encode(label, der) + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn white_space_in_a_block_is_ignored() {
        let block = |body: &str| format!("junk\n-----BEGIN X-----{body}-----END X-----\n");
        for body in [
            "\nAQID\nBA==\n\n",
            "\r\n\r\nAQID\r\n\r\nBA==\r\n\r\n",
            "\n  AQID \n \n\tBA==\n",
            " AQID BA== ",
            "\nComment: a\n\nAQIDBA==\n\n",
        ] {
            let blocks = decode(&block(body).repeat(2)).unwrap();
            assert_eq!(blocks.len(), 2, "{body:?}");
            assert_eq!(*blocks[1].der, [1, 2, 3, 4], "{body:?}");
        }
        let valid = block("AQID");
        for text in [
            block("AQ!D"),
            valid.replace("END X", "END Y"),
            format!("-----BEGIN X-----\nAQID\n{valid}"),
        ] {
            assert!(decode(&text).is_none(), "{text}");
        }
    }
}
