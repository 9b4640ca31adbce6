//! Decodes distinguished names and subject alternative names.

use super::asn1::{
    self, Element, IA5_STRING, PRINTABLE_STRING, SEQUENCE, SET, UTF8_STRING, constructed, primitive,
};

// The tags of a GeneralName.
pub(crate) const OTHER_NAME: u8 = constructed(0);
pub(crate) const EMAIL: u8 = primitive(1);
pub(crate) const DNS: u8 = primitive(2);
pub(crate) const DIRECTORY_NAME: u8 = constructed(4);
pub(crate) const URI: u8 = primitive(6);
pub(crate) const IP: u8 = primitive(7);

const NUMERIC_STRING: u8 = 0x12;
const TELETEX_STRING: u8 = 0x14;
const VISIBLE_STRING: u8 = 0x1a;
const UNIVERSAL_STRING: u8 = 0x1c;
const BMP_STRING: u8 = 0x1e;

/// One attribute of a distinguished name.
#[derive(Clone, Copy)]
pub(crate) struct Attribute<'a> {
    pub id: Element<'a>,
    pub value: Element<'a>,
}

/// Returns the attributes of each relative distinguished name in an encoded name.
pub(crate) fn parse(name: &[u8]) -> Option<Vec<Vec<Attribute<'_>>>> {
    let mut sets = Vec::new();
    for set in asn1::parse_sequence(name)? {
        let attributes = set.children(SET)?.into_iter().map(|attribute| {
            let [id, value] = attribute.children(SEQUENCE)?[..] else {
                return None;
            };
            Some(Attribute { id, value })
        });
        sets.push(attributes.collect::<Option<_>>()?);
    }
    Some(sets)
}

/// Decodes any of the ASN.1 string types that certificates use.
pub(crate) fn decode_string(value: Element<'_>) -> Option<String> {
    let bytes = value.content;
    match (value.tag, bytes.as_chunks::<2>(), bytes.as_chunks::<4>()) {
        (UTF8_STRING | PRINTABLE_STRING | IA5_STRING | NUMERIC_STRING | VISIBLE_STRING, ..) => {
            String::from_utf8(bytes.to_vec()).ok()
        }
        (TELETEX_STRING, ..) => Some(bytes.iter().copied().map(char::from).collect()),
        (BMP_STRING, (pairs, []), _) => {
            let units = pairs.iter().copied().map(u16::from_be_bytes);
            char::decode_utf16(units).map(Result::ok).collect()
        }
        (UNIVERSAL_STRING, _, (quads, [])) => quads
            .iter()
            .copied()
            .map(u32::from_be_bytes)
            .map(char::from_u32)
            .collect(),
        _ => None,
    }
}
