//! Certificate serial numbers, and their text form.

use std::fmt;

use super::asn1;

/// A serial number: unsigned, big-endian and without leading zeros.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Serial(Vec<u8>);

impl Serial {
    /// The size of a generated serial number, and the limit of RFC 5280.
    pub const BYTES: usize = 20;

    pub fn new(bytes: &[u8]) -> Self {
        Self(asn1::without_leading_zeros(bytes).to_vec())
    }

    /// Creates a positive serial number of full length from random bytes.
    pub fn from_random(mut bytes: [u8; Self::BYTES]) -> Self {
        bytes[0] = bytes[0] & 0x3f | 0x40;
        Self::new(&bytes)
    }

    /// Parses hexadecimal bytes in either case, separated by colons, hyphens or nothing. A
    /// negative number is rejected.
    pub fn parse(text: &str) -> Option<Self> {
        let bytes = hex::decode(text.trim().replace([':', '-'], "")).ok()?;
        (!bytes.is_empty() && !text.trim().starts_with('-')).then(|| Self::new(&bytes))
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

/// Formats the number as the API does. This is also the name of a stored certificate.
impl fmt::Display for Serial {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&colon_hex(&self.0))
    }
}

/// Formats bytes as lower-case hexadecimal, separated by colons.
pub(crate) fn colon_hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len() * 3);
    for byte in bytes {
        let digits = [byte >> 4, byte & 0xf].map(|digit| char::from_digit(digit.into(), 16));
        text.extend(digits.into_iter().flatten());
        text.push(':');
    }
    text.pop();
    text
}
