//! Decodes the entries of a search. Unlike `ldap3`'s decoder, this does not panic on bad input.

use ldap3::asn1::StructureTag;
use tenure_backends::ldap::LdapEntry;

/// Decodes a `SearchResultEntry` (RFC 4511, section 4.5.2), without its password hash.
pub(crate) fn parse(tag: StructureTag) -> Option<LdapEntry> {
    let (dn, attributes) = named_list(tag)?;
    let mut entry = LdapEntry {
        dn,
        attributes: Vec::new(),
    };
    for attribute in attributes {
        let (name, values) = named_list(attribute)?;
        let values = values.into_iter().map(StructureTag::expect_primitive);
        if !name.eq_ignore_ascii_case("userPassword") {
            let values = values.collect::<Option<_>>()?;
            entry.attributes.push((name, values));
        }
    }
    Some(entry)
}

/// Decodes a sequence of a string and a list.
fn named_list(tag: StructureTag) -> Option<(String, Vec<StructureTag>)> {
    let mut parts = tag.expect_constructed()?.into_iter();
    let name = String::from_utf8(parts.next()?.expect_primitive()?).ok()?;
    Some((name, parts.next()?.expect_constructed()?))
}
