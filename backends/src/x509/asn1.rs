//! Reads and writes DER elements. Names and signed structures are handled as the bytes that they
//! arrived in, because decoding and encoding them again can reorder or retype their attributes.

use std::time::Duration;

use der::{DateTime, Decode, Length, Reader, SliceReader, asn1::ObjectIdentifier};

pub(crate) const BOOLEAN: u8 = 0x01;
pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const BIT_STRING: u8 = 0x03;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const OID: u8 = 0x06;
pub(crate) const ENUMERATED: u8 = 0x0a;
pub(crate) const UTF8_STRING: u8 = 0x0c;
pub(crate) const PRINTABLE_STRING: u8 = 0x13;
pub(crate) const IA5_STRING: u8 = 0x16;
pub(crate) const UTC_TIME: u8 = 0x17;
pub(crate) const GENERALIZED_TIME: u8 = 0x18;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const SET: u8 = 0x31;
pub(crate) const NULL: &[u8] = &[0x05, 0];
pub(crate) const TRUE: &[u8] = &[BOOLEAN, 1, 0xff];

/// Returns the tag of the context-specific primitive element `[number]`.
pub(crate) const fn primitive(number: u8) -> u8 {
    0x80 | number
}

/// Returns the tag of the context-specific constructed element `[number]`.
pub(crate) const fn constructed(number: u8) -> u8 {
    0xa0 | number
}

/// One element of a DER structure.
#[derive(Clone, Copy)]
pub(crate) struct Element<'a> {
    pub tag: u8,
    pub content: &'a [u8],
    /// The whole encoding: tag, length and content.
    pub der: &'a [u8],
}

impl<'a> Element<'a> {
    /// Parses exactly one element.
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        Self::split(der).and_then(|(element, rest)| rest.is_empty().then_some(element))
    }

    /// Parses the first element, and returns the bytes after it too.
    pub fn split(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let mut reader = SliceReader::new(bytes).ok()?;
        // X.509 has no tags of more than one byte.
        let tag = reader.read_byte().ok().filter(|tag| tag & 0x1f != 0x1f)?;
        let length = Length::decode(&mut reader).ok()?;
        let content = reader.read_slice(length).ok()?;
        let (der, rest) = bytes.split_at_checked(usize::try_from(reader.position()).ok()?)?;
        Some((Self { tag, content, der }, rest))
    }

    /// Returns the content if the element has this tag.
    pub fn content_of(self, tag: u8) -> Option<&'a [u8]> {
        (self.tag == tag).then_some(self.content)
    }

    /// Returns the elements inside this one, if it has this tag.
    pub fn children(self, tag: u8) -> Option<Vec<Self>> {
        let mut rest = self.content_of(tag)?;
        let mut children = Vec::new();
        while !rest.is_empty() {
            let (child, after) = Self::split(rest)?;
            children.push(child);
            rest = after;
        }
        Some(children)
    }

    /// Returns the bytes of a bit string that has no unused bits.
    pub fn bits(self) -> Option<&'a [u8]> {
        self.content_of(BIT_STRING)?.strip_prefix(&[0])
    }

    pub fn oid(self) -> Option<ObjectIdentifier> {
        ObjectIdentifier::from_bytes(self.content_of(OID)?).ok()
    }

    /// Decodes a UTCTime or GeneralizedTime as Unix seconds. Times before 1970 become 0.
    pub fn time(self) -> Option<u64> {
        let text = str::from_utf8(self.content).ok()?.strip_suffix('Z')?;
        // Some OCSP responders add a fraction of a second.
        let (text, fraction) = text.split_once('.').unwrap_or((text, ""));
        if !text
            .bytes()
            .chain(fraction.bytes())
            .all(|byte| byte.is_ascii_digit())
        {
            return None;
        }

        let text = match (self.tag, text.len()) {
            (UTC_TIME, 12) if text < "50" => format!("20{text}"),
            (UTC_TIME, 12) => format!("19{text}"),
            (GENERALIZED_TIME, 14) => text.to_owned(),
            _ => return None,
        };
        let year: u16 = text.get(..4)?.parse().ok()?;
        if year < 1970 {
            return Some(0);
        }

        let pair = |at: usize| text.get(at..at + 2)?.parse::<u8>().ok();
        let time = DateTime::new(year, pair(4)?, pair(6)?, pair(8)?, pair(10)?, pair(12)?);
        Some(time.ok()?.unix_duration().as_secs())
    }
}

/// Decodes the content of an integer that must not be negative. A large one becomes `u64::MAX`.
pub(crate) fn parse_count(content: &[u8]) -> Option<u64> {
    let append = |count: u64, byte: &u8| count.saturating_mul(256).saturating_add((*byte).into());
    matches!(content, [..0x80, ..]).then(|| content.iter().fold(0, append))
}

/// Returns the elements of the sequence that `der` encodes.
pub(crate) fn parse_sequence(der: &[u8]) -> Option<Vec<Element<'_>>> {
    Element::parse(der)?.children(SEQUENCE)
}

/// Returns the big-endian bytes of each number in a sequence of non-negative integers.
pub(crate) fn parse_integers(der: &[u8]) -> Option<Vec<&[u8]>> {
    let numbers = parse_sequence(der)?.into_iter().map(|number| {
        let content = number.content_of(INTEGER)?;
        matches!(content, [..0x80, ..]).then(|| without_leading_zeros(content))
    });
    numbers.collect()
}

/// Returns the algorithm-specific private key inside a PKCS #8 structure.
pub(crate) fn inner_private_key(pkcs8: &[u8]) -> Option<&[u8]> {
    // The key follows the version and the algorithm.
    parse_sequence(pkcs8)?.get(2)?.content_of(OCTET_STRING)
}

/// Returns the algorithm-specific public key inside a SubjectPublicKeyInfo.
pub(crate) fn inner_public_key(info: &[u8]) -> Option<&[u8]> {
    parse_sequence(info)?.get(1)?.bits()
}

/// Encodes an element whose content is the concatenation of `parts`.
pub(crate) fn element(tag: u8, parts: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let length: usize = parts.iter().map(|part| part.as_ref().len()).sum();
    let bytes = length.to_be_bytes();
    let digits = without_leading_zeros(&bytes);
    let mut der = Vec::with_capacity(2 + digits.len() + length);
    der.push(tag);
    if length >= 0x80 {
        der.push(0x80 | u8::try_from(digits.len()).unwrap_or_default());
    }
    der.extend_from_slice(digits);
    for part in parts {
        der.extend_from_slice(part.as_ref());
    }
    der
}

/// Encodes a sequence of encoded elements. An empty part stands for an absent optional element.
pub(crate) fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    element(SEQUENCE, parts)
}

/// Returns a big-endian number without leading zeros. Zero keeps one byte.
pub(crate) fn without_leading_zeros(mut number: &[u8]) -> &[u8] {
    while let [0, rest @ ..] = number
        && !rest.is_empty()
    {
        number = rest;
    }
    number
}

/// Encodes an unsigned big-endian number.
pub(crate) fn integer(number: &[u8]) -> Vec<u8> {
    match without_leading_zeros(number) {
        digits @ [..0x80, ..] => element(INTEGER, &[digits]),
        digits => element(INTEGER, &[&[0], digits]),
    }
}

pub(crate) fn bit_string(bytes: &[u8]) -> Vec<u8> {
    element(BIT_STRING, &[&[0], bytes])
}

pub(crate) fn oid(oid: &ObjectIdentifier) -> Vec<u8> {
    element(OID, &[oid.as_bytes()])
}

/// Encodes Unix seconds as RFC 5280 requires: UTCTime before 2050, and GeneralizedTime from then
/// on. Returns `None` after the year 9999.
pub(crate) fn time(seconds: u64) -> Option<Vec<u8>> {
    let text = time_text(seconds)?;
    if text.as_str() < "2050" {
        Some(element(UTC_TIME, &[text.get(2..)?]))
    } else {
        Some(element(GENERALIZED_TIME, &[text]))
    }
}

/// Encodes Unix seconds as a GeneralizedTime. Returns `None` after the year 9999.
pub(crate) fn generalized_time(seconds: u64) -> Option<Vec<u8>> {
    Some(element(GENERALIZED_TIME, &[time_text(seconds)?]))
}

fn time_text(seconds: u64) -> Option<String> {
    let time = DateTime::from_unix_duration(Duration::from_secs(seconds)).ok()?;
    let year = time.year();
    let month = time.month();
    let day = time.day();
    let hour = time.hour();
    let minutes = time.minutes();
    let seconds = time.seconds();
    Some(format!(
        "{year}{month:02}{day:02}{hour:02}{minutes:02}{seconds:02}Z"
    ))
}

/// Encodes an X.509 extension with the given encoded value.
pub(crate) fn extension(id: &ObjectIdentifier, is_critical: bool, value: &[u8]) -> Vec<u8> {
    let critical = if is_critical { TRUE } else { &[] };
    sequence(&[&oid(id), critical, &element(OCTET_STRING, &[value])])
}

/// Encodes an object identifier given in dotted form. Unlike [`ObjectIdentifier`], this accepts any
/// length, and arcs as large as a UUID.
pub(crate) fn parse_oid(text: &str) -> Option<Vec<u8>> {
    let arcs = text.split('.').map(|arc| {
        let is_number = arc.bytes().all(|byte| byte.is_ascii_digit());
        arc.parse::<u128>().ok().filter(|_| is_number)
    });
    let arcs: Vec<_> = arcs.collect::<Option<_>>()?;
    let (first, rest) = match arcs[..] {
        [root @ (0 | 1), second @ ..40, ref rest @ ..] | [root @ 2, second, ref rest @ ..] => {
            (second.checked_add(root * 40)?, rest)
        }
        _ => return None,
    };

    let mut content = Vec::new();
    for arc in [first].iter().chain(rest) {
        // Seven bits per byte. The high bit marks all bytes but the last.
        for group in (0..=arc.checked_ilog2().unwrap_or(0) / 7).rev() {
            let bits = u8::try_from((arc >> (7 * group)) & 0x7f).ok()?;
            content.push(if group == 0 { bits } else { bits | 0x80 });
        }
    }

    Some(element(OID, &[content]))
}

/// Returns a dotted OID, or a pattern for one, without leading zeros.
pub(crate) fn canonical_oid(text: &str) -> String {
    let arcs = text.split('.').map(|arc| {
        let number = arc.parse::<u128>();
        number.map_or_else(|_| arc.to_owned(), |number| number.to_string())
    });
    arcs.collect::<Vec<_>>().join(".")
}
