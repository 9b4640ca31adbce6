//! Reads a directory's messages, and bounds their size and nesting. `ldap3`'s parser recurses and
//! allocates without a limit, so it must never get a message that has not passed these checks.

use std::io::{Error, ErrorKind, Result};

use tokio::io::{AsyncRead, AsyncReadExt};

use crate::limits::{LDAP_RESPONSE_BYTES_MAX, LDAP_RESPONSE_DEPTH_MAX, LDAP_RESPONSE_ELEMENTS_MAX};

const SEQUENCE: u8 = 0x30;
/// The bit of a BER tag that marks an element which contains other elements.
const CONSTRUCTED: u8 = 0x20;
/// The tag number that announces further tag bytes, which LDAP does not use.
const LONG_TAG: u8 = 0x1f;
/// The bit of the first length byte that makes it the number of further length bytes.
const LONG_LENGTH: u8 = 0x80;
/// The tag of a message's list of controls.
const CONTROLS: u8 = 0xa0;
/// The type of the paged results control (RFC 2696).
const PAGED_RESULTS: &[u8] = b"1.2.840.113556.1.4.319";

/// Reads the messages of one connection, which share the limits.
#[derive(Default)]
pub(in crate::effects) struct MessageReader {
    bytes: usize,
    elements: usize,
}

impl MessageReader {
    /// Returns the next message. It reads no byte beyond that message.
    pub async fn read(&mut self, stream: &mut (impl AsyncRead + Unpin)) -> Result<Vec<u8>> {
        let mut message = vec![0; 2];
        stream.read_exact(&mut message).await?;
        if message[0] != SEQUENCE {
            return Err(invalid("is not an LDAP message"));
        }

        message.resize(2 + length_bytes(message[1]), 0);
        stream.read_exact(&mut message[2..]).await?;
        let (_, length, _) = header(&message).ok_or_else(malformed)?;

        let size = length.saturating_add(message.len());
        self.bytes = self.bytes.saturating_add(size);
        if self.bytes > LDAP_RESPONSE_BYTES_MAX {
            return Err(invalid(&format!("exceeds {LDAP_RESPONSE_BYTES_MAX} bytes")));
        }

        stream.take(length as u64).read_to_end(&mut message).await?;
        if message.len() < size {
            return Err(ErrorKind::UnexpectedEof.into());
        }

        self.check(&message, LDAP_RESPONSE_DEPTH_MAX)?;
        Ok(message)
    }

    /// Checks that `bytes` consists of complete elements, with at most `depth` levels.
    pub fn check(&mut self, mut bytes: &[u8], depth: usize) -> Result<()> {
        while !bytes.is_empty() {
            self.elements += 1;
            if depth == 0 || self.elements > LDAP_RESPONSE_ELEMENTS_MAX {
                return Err(invalid("is nested too deeply or has too many elements"));
            }
            let (tag, length, rest) = header(bytes).ok_or_else(malformed)?;
            let (content, rest) = rest.split_at_checked(length).ok_or_else(malformed)?;
            if tag & CONSTRUCTED != 0 {
                self.check(content, depth - 1)?;
            }
            if tag == CONTROLS {
                for value in paged_results_values(content) {
                    self.check(value, depth - 1)?;
                }
            }
            bytes = rest;
        }
        Ok(())
    }
}

/// Returns the values of the paged results controls. They are strings, which `ldap3` parses as BER.
fn paged_results_values(controls: &[u8]) -> impl Iterator<Item = &[u8]> {
    let paged = contents(controls)
        .map(contents)
        .filter_map(|mut fields| (fields.next()? == PAGED_RESULTS).then_some(fields));
    // The criticality has one byte.
    paged.flatten().filter(|field| field.len() > 1)
}

/// Returns the content of each element, up to the first malformed one.
fn contents(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (_, length, rest) = header(bytes)?;
        let (content, rest) = rest.split_at_checked(length)?;
        bytes = rest;
        Some(content)
    })
}

/// Returns the number of length bytes that follow the first one.
fn length_bytes(first: u8) -> usize {
    usize::from(first.saturating_sub(LONG_LENGTH))
}

/// Returns an element's tag, the length of its content, and the bytes after its header. LDAP allows
/// only definite lengths (RFC 4511, section 5.1).
fn header(bytes: &[u8]) -> Option<(u8, usize, &[u8])> {
    let (&[tag, first], rest) = bytes.split_first_chunk::<2>()?;
    let (digits, rest) = rest.split_at_checked(length_bytes(first))?;
    let length = match first {
        ..LONG_LENGTH => usize::from(first),
        LONG_LENGTH => return None,
        _ => digits.iter().try_fold(0usize, |sum, digit| {
            sum.checked_mul(256)?.checked_add(usize::from(*digit))
        })?,
    };
    (tag & LONG_TAG != LONG_TAG).then_some((tag, length, rest))
}

fn invalid(problem: &str) -> Error {
    Error::new(ErrorKind::InvalidData, format!("the response {problem}"))
}

fn malformed() -> Error {
    invalid("is malformed")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn element(tag: u8, content: &[u8]) -> Vec<u8> {
        let length = u32::try_from(content.len()).unwrap().to_be_bytes();
        [&[tag, 0x84][..], &length, content].concat()
    }

    /// Returns the number of messages that are read, and the kind of the error after them.
    async fn read_all(mut bytes: &[u8]) -> (usize, ErrorKind) {
        let (mut reader, mut count) = (MessageReader::default(), 0);
        loop {
            match reader.read(&mut bytes).await {
                Ok(_) => count += 1,
                Err(error) => return (count, error.kind()),
            }
        }
    }

    #[tokio::test]
    async fn limits_apply_to_all_messages_of_a_connection() {
        let nested = |depth| (0..depth).fold(Vec::new(), |inner, _| element(SEQUENCE, &inner));
        let large = element(
            SEQUENCE,
            &element(4, &vec![0; LDAP_RESPONSE_BYTES_MAX / 2 - 12]),
        );
        let wide = element(SEQUENCE, &[4, 0].repeat(LDAP_RESPONSE_ELEMENTS_MAX / 2 - 1));
        for allowed in [large, wide] {
            let bytes = [allowed.repeat(2), nested(1)].concat();
            assert_eq!(read_all(&bytes).await, (2, ErrorKind::InvalidData));
        }
        let bytes = [LDAP_RESPONSE_DEPTH_MAX, LDAP_RESPONSE_DEPTH_MAX + 1].map(nested);
        assert_eq!(read_all(&bytes.concat()).await, (1, ErrorKind::InvalidData));
    }

    #[tokio::test]
    async fn malformed_lengths_and_tags_are_rejected() {
        let overflowing = "3089010000000000000000";
        for text in [
            "0400",
            "3080",
            "30020401",
            "30021f00",
            "3084ffffffff",
            overflowing,
        ] {
            let result = read_all(&hex::decode(text).unwrap()).await;
            assert_eq!(result, (0, ErrorKind::InvalidData), "{text}");
        }
        assert_eq!(
            read_all(b"\x30\x02\x04").await,
            (0, ErrorKind::UnexpectedEof)
        );
    }
}
