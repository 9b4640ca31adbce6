//! Finds, decodes and encodes PEM blocks of any kind.

use base64::{Engine, engine::general_purpose::STANDARD};
use zeroize::Zeroizing;

use crate::Error;

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";
const LINE_BYTES: usize = 48;

/// One PEM block. Does not implement `Debug` because it may hold a private key.
pub struct Block {
    /// The kind of block, such as `CERTIFICATE`.
    pub label: String,
    /// The decoded content.
    pub der: Zeroizing<Vec<u8>>,
    /// Whether the headers mark the block as encrypted with a passphrase.
    pub is_encrypted: bool,
    /// The line on which the block starts.
    pub line: usize,
}

/// A BEGIN or END marker, which may be anywhere in a line.
struct Marker<'a> {
    is_begin: bool,
    /// `None` if the closing dashes are missing.
    label: Option<&'a str>,
    offset: usize,
    line: usize,
    /// Whether its line starts with `#`.
    is_comment: bool,
}

/// Returns each block whose label `is_wanted` accepts, or the reason that it is unusable. Ignores
/// other blocks, blocks that are commented out with `#`, text between blocks, and white space.
pub fn blocks(text: &str, is_wanted: impl Fn(&str) -> bool) -> Vec<Result<Block, Error>> {
    let mut markers = markers(text).into_iter().peekable();
    let mut blocks = Vec::new();

    while let Some(first) = markers.next() {
        let end = markers.next_if(|next| first.is_begin && !next.is_begin);
        let is_relevant =
            |marker: &Marker<'_>| !marker.is_comment && marker.label.is_none_or(&is_wanted);
        if !is_relevant(&first) && !end.as_ref().is_some_and(is_relevant) {
            continue;
        }

        blocks.push(match end {
            Some(end) if end.label == first.label => {
                decode_block(text, &first, &end).ok_or(Error::Damaged(first.line))
            }
            _ if first.is_begin => Err(Error::MissingEnd(first.line)),
            _ => Err(Error::MissingBegin(first.line)),
        });
    }

    blocks
}

/// Returns the blocks of every kind.
///
/// # Errors
/// A block is damaged or incomplete.
pub fn decode(text: &str) -> Result<Vec<Block>, Error> {
    blocks(text, |_| true).into_iter().collect()
}

fn markers(text: &str) -> Vec<Marker<'_>> {
    let mut markers = Vec::new();
    let mut start = 0;
    let mut number = 1;

    for line in text.split_inclusive(['\n', '\r']) {
        let is_comment = line
            .trim_start_matches(['\u{feff}', ' ', '\t'])
            .starts_with('#');

        for (at, word) in line.match_indices(BEGIN).chain(line.match_indices(END)) {
            let rest = line.get(at + word.len()..).unwrap_or_default();
            markers.push(Marker {
                is_begin: word == BEGIN,
                label: rest.split_once(DASHES).map(|(label, _)| label),
                offset: start + at,
                line: number,
                is_comment,
            });
        }

        start += line.len();
        number += usize::from(line.ends_with('\n'));
    }

    markers.sort_by_key(|marker| marker.offset);
    markers
}

fn decode_block(text: &str, begin: &Marker<'_>, end: &Marker<'_>) -> Option<Block> {
    // Whether a block that is only partly commented out should count is unclear.
    if begin.is_comment || end.is_comment {
        return None;
    }

    let label = begin.label?;
    let body = text.get(begin.offset + BEGIN.len() + label.len() + DASHES.len()..end.offset)?;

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
        line: begin.line,
    })
}

/// Encodes one block. As in Vault's responses, there is no final newline.
pub fn encode(label: &str, der: &[u8]) -> String {
    // The text never grows, so no copy of a private key is left behind.
    let mut text = String::with_capacity(der.len() * 3 / 2 + 2 * label.len() + 48);
    text.extend([BEGIN, label, DASHES, "\n"]);
    for line in der.chunks(LINE_BYTES) {
        STANDARD.encode_string(line, &mut text);
        text.push('\n');
    }
    text.extend([END, label, DASHES]);
    text
}

/// Like [`encode`], with the final newline that OpenSSL writes.
pub fn encode_file(label: &str, der: &[u8]) -> String {
    encode(label, der) + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALID: &str = "-----BEGIN X-----\nAQID\n-----END X-----\n";

    /// Returns the number of blocks of the kind `X`.
    fn count(text: &str) -> Result<usize, Error> {
        let found: Result<Vec<_>, _> = blocks(text, |label| label == "X").into_iter().collect();
        found.map(|found| found.len())
    }

    #[test]
    fn white_space_in_a_block_is_ignored() {
        for body in [
            "\nAQID\nBA==\n\n",
            "\r\n\r\nAQID\r\n\r\nBA==\r\n\r\n",
            "\n  AQID \n \n\tBA==\n",
            " AQID BA== ",
            "\nComment: a\n\nAQIDBA==\n\n",
        ] {
            let block = format!("junk\n-----BEGIN X-----{body}-----END X-----\n");
            let blocks = decode(&block.repeat(2)).unwrap();
            assert_eq!(blocks.len(), 2, "{body:?}");
            assert_eq!(*blocks[1].der, [1, 2, 3, 4], "{body:?}");
        }
    }

    #[test]
    fn every_block_of_joined_files_is_read() {
        for separator in ["", " ", "\r", "\u{feff}", "\n\u{feff}", "\n  ", "\n# CA\n"] {
            let text = [VALID.trim_end(); 3].join(separator);
            assert_eq!(count(&text), Ok(3), "{separator:?}");
        }
    }

    #[test]
    fn a_damaged_block_is_reported_with_its_line() {
        for (from, to, expected) in [
            ("AQID", "AQ!D", Error::Damaged(4)),
            ("-----BEGIN", "# -----BEGIN", Error::Damaged(4)),
            ("END X", "END Y", Error::MissingEnd(4)),
            ("BEGIN X", "BEGIN Y", Error::MissingEnd(4)),
            ("-----END X-----", "", Error::MissingEnd(4)),
            ("X-----\nAQID\n-----END X-----", "", Error::MissingEnd(4)),
            ("-----BEGIN", "----BEGIN", Error::MissingBegin(6)),
        ] {
            let text = [VALID, &VALID.replace(from, to), VALID].concat();
            assert_eq!(count(&text), Err(expected), "{text}");
        }
    }

    #[test]
    fn other_kinds_and_comments_are_ignored() {
        for other in [
            "-----BEGIN Y-----\n!\n-----END Y-----\n",
            "-----BEGIN Y-----\n",
            "-----END Y-----\n",
            "# -----BEGIN X-----\n# AQID\n# -----END X-----\n",
        ] {
            assert_eq!(count(&[other, VALID, other].concat()), Ok(1), "{other}");
        }
    }
}
