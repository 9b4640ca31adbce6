//! Reads and writes PEM.

use base64::{Engine, engine::general_purpose::STANDARD};
use zeroize::Zeroizing;

pub(super) const CERTIFICATE: &str = "CERTIFICATE";
const LINE_BYTES: usize = 48;

/// One PEM block. Does not implement `Debug` because it may hold a private key.
pub(super) struct Block {
    pub label: String,
    pub der: Zeroizing<Vec<u8>>,
    /// Whether the headers mark the block as encrypted with a passphrase.
    pub is_encrypted: bool,
}

/// Returns the blocks in `text`, ignoring any text between them. Returns `None` if one is malformed
/// or incomplete.
pub(super) fn decode(text: &str) -> Option<Vec<Block>> {
    let blocks = ::pem::parse_many(text)
        .ok()?
        .into_iter()
        .map(|block| Block {
            label: block.tag().to_owned(),
            is_encrypted: block.headers().get("DEK-Info").is_some(),
            der: Zeroizing::new(block.into_contents()),
        });
    let blocks: Vec<_> = blocks.collect();
    (blocks.len() == text.matches("-----BEGIN ").count()).then_some(blocks)
}

/// Encodes one block. As in Vault's responses, there is no final newline.
pub(super) fn encode(label: &str, der: &[u8]) -> String {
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
