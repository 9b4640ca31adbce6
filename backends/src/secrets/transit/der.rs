//! Minimal DER parsing and PEM encoding.

use base64::{Engine, engine::general_purpose::STANDARD};

/// The line length of PEM.
const LINE_CHARS: usize = 64;

/// Returns the first element's contents and the remaining input.
fn element(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (_, rest) = der.split_first()?;
    let (first, rest) = rest.split_first()?;
    let (length, rest) = match usize::from(*first) {
        length @ 0..0x80 => (length, rest),
        count => {
            let (length, rest) = rest.split_at_checked(count - 0x80)?;
            let add = |sum: usize, byte: &u8| Some(sum.checked_mul(256)? + usize::from(*byte));
            (length.iter().try_fold(0, add)?, rest)
        }
    };
    rest.split_at_checked(length)
}

/// Returns the contents of each element of a sequence.
pub(super) fn elements(der: &[u8]) -> Option<Vec<&[u8]>> {
    let (mut rest, _) = element(der)?;
    let mut elements = Vec::new();
    while !rest.is_empty() {
        let (content, tail) = element(rest)?;
        elements.push(content);
        rest = tail;
    }
    Some(elements)
}

/// Returns the algorithm-specific private key inside a PKCS#8 structure.
pub(super) fn inner_key(pkcs8: &[u8]) -> Option<&[u8]> {
    elements(pkcs8)?.get(2).copied()
}

/// Encodes DER as PEM with the given label, formatted as OpenSSL does.
pub(super) fn pem(label: &str, der: &[u8]) -> String {
    let text = STANDARD.encode(der);
    let mut out = format!("-----BEGIN {label}-----\n");
    for (at, char) in text.chars().enumerate() {
        if at > 0 && at % LINE_CHARS == 0 {
            out.push('\n');
        }
        out.push(char);
    }
    out.push_str(&format!("\n-----END {label}-----\n"));
    out
}
