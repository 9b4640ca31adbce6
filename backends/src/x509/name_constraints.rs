//! Checks a certificate's names against a CA's name constraints (RFC 5280, section 4.2.1.10).
//!
//! **Invariant:** a name is rejected if it cannot be compared with a constraint on its type.

use std::net::IpAddr;

use der::{asn1::ObjectIdentifier, oid::db::rfc5280};
use tenure_core::token::matches_glob;

use super::{
    asn1::{self, Element, SEQUENCE, constructed},
    certificate::Certificate,
    name::{self, DIRECTORY_NAME, DNS, EMAIL, IP, OTHER_NAME, URI},
    uri,
};
use crate::limits::X509_NAME_COMPARISONS_MAX;

pub(crate) const PERMITTED: u8 = constructed(0);
pub(crate) const EXCLUDED: u8 = constructed(1);
const EMAIL_ADDRESS: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.1");

/// The tag and content of a GeneralName.
pub(crate) type GeneralName<'a> = (u8, &'a [u8]);

/// Returns the names to which constraints apply: the subject, its e-mail addresses and the subject
/// alternative names. Returns `None` if they are malformed.
pub(crate) fn constrained_names<'a>(certificate: &Certificate<'a>) -> Option<Vec<GeneralName<'a>>> {
    let mut names: Vec<_> = certificate
        .extensions
        .alt_names()?
        .into_iter()
        .map(|name| (name.tag, name.content))
        .collect();
    let attributes = name::parse(certificate.subject)?.concat();
    let emails = attributes
        .iter()
        .filter(|attribute| attribute.id.oid() == Some(EMAIL_ADDRESS));
    names.extend(emails.map(|attribute| (EMAIL, attribute.value.content)));
    names.extend((!attributes.is_empty()).then_some((DIRECTORY_NAME, certificate.subject)));
    Some(names)
}

/// Returns whether the CA's constraints allow all names. `None` stands for malformed names.
pub(crate) fn allow(ca: &Certificate<'_>, names: Option<&[GeneralName<'_>]>) -> bool {
    match ca.extensions.get(&rfc5280::ID_CE_NAME_CONSTRAINTS) {
        Some(constraints) => names.and_then(|names| check(constraints, names)) == Some(true),
        None => true,
    }
}

/// Returns `None` if the constraints cannot be evaluated.
fn check(constraints: &[u8], names: &[GeneralName<'_>]) -> Option<bool> {
    let lists = asn1::parse_sequence(constraints)?;
    let tags: Vec<_> = lists.iter().map(|list| list.tag).collect();
    if !matches!(tags[..], [PERMITTED] | [EXCLUDED] | [PERMITTED, EXCLUDED]) {
        return None;
    }

    for list in lists {
        let is_excluded = list.tag == EXCLUDED;
        let subtrees = list.children(list.tag)?;
        let bases = subtrees.iter().map(|subtree| {
            // RFC 5280 forbids a subtree's other fields, minimum and maximum.
            let base = Element::parse(subtree.content_of(SEQUENCE)?)?;
            // A base of no known name type would constrain nothing.
            matches!(base.tag, 0x81 | 0x82 | 0x86..=0x88 | 0xa0 | 0xa3..=0xa5)
                .then_some((base.tag, base.content))
        });
        let bases = bases
            .collect::<Option<Vec<_>>>()
            .filter(|all| !all.is_empty())?;

        // The cost of a comparison grows with the size of the names.
        let weight =
            |all: &[GeneralName<'_>]| -> usize { all.iter().map(|one| 1 + one.1.len() / 32).sum() };
        if weight(names).saturating_mul(weight(&bases)) > X509_NAME_COMPARISONS_MAX {
            return None;
        }

        for name in names {
            let mut is_constrained = false;
            let mut is_listed = false;
            for base in bases
                .iter()
                .filter(|base| name_type(base) == name_type(name))
            {
                is_constrained = true;
                is_listed |= is_within(*name, base.1, is_excluded)?;
            }
            if is_constrained && is_listed == is_excluded {
                return Some(false);
            }
        }
    }

    Some(true)
}

/// Returns a name's tag number and, for an otherName, the OID of its type.
fn name_type<'a>(&(tag, content): &GeneralName<'a>) -> (u8, Option<&'a [u8]>) {
    let id = (tag == OTHER_NAME).then(|| Element::split(content));
    (tag & 0x1f, id.flatten().map(|(id, _)| id.der))
}

/// Returns whether a name is in the subtree of `base`, or `None` if they cannot be compared. Where
/// clients disagree, an excluded subtree has its widest meaning, and a permitted one its narrowest.
fn is_within((tag, name): GeneralName<'_>, base: &[u8], is_excluded: bool) -> Option<bool> {
    let texts = || str::from_utf8(name).ok().zip(str::from_utf8(base).ok());
    match tag {
        DNS => {
            let (name, base) = texts()?;
            let is_covered = is_excluded && wildcard_covers(name, base);
            Some(is_in_domain(name, base, true)? || is_covered)
        }
        EMAIL => {
            let (name, base) = texts()?;
            let (local, host) = name.rsplit_once('@')?;
            let Some((base_local, base_host)) = base.rsplit_once('@') else {
                return is_in_domain(host, base, is_excluded);
            };
            let is_same =
                local == base_local || is_excluded && local.eq_ignore_ascii_case(base_local);
            Some(is_in_domain(host, base_host, false)? && is_same)
        }
        URI => {
            let (name, base) = texts()?;
            let is_domain = |host: &&str| !host.starts_with('[') && host.parse::<IpAddr>().is_err();
            let host = uri::host(name).filter(|host| is_domain(host) && uri::is_valid(name))?;
            is_in_domain(host, base, is_excluded)
        }
        IP if matches!((name.len(), base.len()), (4 | 16, 8 | 32)) => {
            let (network, mask) = base.split_at(base.len() / 2);
            let mut bytes = name.iter().zip(network).zip(mask);
            let is_same_family = name.len() == network.len();
            Some(is_same_family && bytes.all(|((one, other), mask)| (one ^ other) & mask == 0))
        }
        DIRECTORY_NAME => Some(canonical(name)?.starts_with(&canonical(base)?)),
        _ => None,
    }
}

/// Compares a host with a domain. An empty domain has every host, and one with a leading dot has
/// only its subdomains. Any other has itself and, if `includes_subdomains`, those too.
fn is_in_domain(host: &str, domain: &str, includes_subdomains: bool) -> Option<bool> {
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(|c| c.is_ascii_graphic());
    let is_valid = |name: &str| name.split('.').all(is_label);
    let bare = domain.strip_prefix('.').unwrap_or(domain);
    if !is_valid(host) || !(domain.is_empty() || is_valid(bare)) {
        return None;
    }
    let host = host.to_ascii_lowercase();
    let is_dotted = bare != domain;
    Some(match host.strip_suffix(&bare.to_ascii_lowercase()) {
        _ if domain.is_empty() => true,
        Some("") => !is_dotted,
        Some(left) => left.ends_with('.') && (is_dotted || includes_subdomains),
        None => false,
    })
}

/// Returns whether a name with a wildcard in its first label is valid for `host`.
fn wildcard_covers(name: &str, host: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let host = host.to_ascii_lowercase();
    let parts = name.split_once('.').zip(host.split_once('.'));
    parts.is_some_and(|((pattern, parent), (label, other))| {
        parent == other && !label.is_empty() && matches_glob(pattern, label)
    })
}

/// A relative distinguished name, as the sorted types and values of its attributes.
type CanonicalSet<'a> = Vec<(&'a [u8], String)>;

/// Returns a distinguished name without differences in string type, case, spacing and set order.
fn canonical(name: &[u8]) -> Option<Vec<CanonicalSet<'_>>> {
    let mut sets = Vec::new();
    for attributes in name::parse(name)? {
        let mut set = Vec::new();
        for attribute in attributes {
            let text = name::decode_string(attribute.value)?.to_lowercase();
            let words: Vec<_> = text.split_whitespace().collect();
            set.push((attribute.id.der, words.join(" ")));
        }
        set.sort_unstable();
        sets.push(set);
    }
    Some(sets)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::x509::asn1::{SET, UTF8_STRING, element, sequence};

    fn verdict(list: u8, base: GeneralName<'_>, name: GeneralName<'_>) -> bool {
        let subtree = sequence(&[&element(base.0, &[base.1])]);
        check(&sequence(&[&element(list, &[subtree])]), &[name]) == Some(true)
    }

    #[test]
    fn a_name_passes_only_if_it_is_provably_within_the_constraints() {
        // The last columns: whether the name passes if the base is permitted, and if it is excluded.
        for (tag, base, name, expected) in [
            (DNS, "shop.test", "a.SHOP.test", [true, false]),
            (DNS, "shop.test", "myshop.test", [false, true]),
            (DNS, ".shop.test", "shop.test", [false, true]),
            (DNS, ".shop.test", "*.shop.test", [true, false]),
            (DNS, ".pay.shop.test", "*.shop.test", [false, true]),
            (DNS, "pay.shop.test", "*.shop.test", [false, false]),
            (DNS, "", "shop.test", [true, false]),
            (DNS, "shop.test", "shop.test.", [false, false]),
            (DNS, "shop..test", "bank.test", [false, false]),
            (EMAIL, "shop.test", "ann@shop.test", [true, false]),
            (EMAIL, "shop.test", "ann@a.shop.test", [false, false]),
            (EMAIL, "ann@shop.test", "bob@shop.test", [false, true]),
            (EMAIL, "ann@shop.test", "Ann@shop.test", [false, false]),
            (EMAIL, "shop.test", "shop.test", [false, false]),
            (URI, "shop.test", "spiffe://shop.test/a", [true, false]),
            (URI, ".shop.test", "https://me@a.shop.test:1", [true, false]),
            (URI, "shop.test", "https://shop.test@b.test", [false, true]),
            (URI, "shop.test", "https://10.0.0.1/", [false, false]),
            (URI, "shop.test", "https://sho%70.test/", [false, false]),
            (URI, "shop.test", "urn:shop.test", [false, false]),
            (IP, "ab00\x7f\x7f\0\0", "abcd", [true, false]),
            (IP, "ab00\x7f\x7f\0\0", "accd", [false, true]),
            (IP, "ab00", "abcd", [false, false]),
            (asn1::primitive(8), "a", "a", [false, false]),
        ] {
            let (base, name) = ((tag, base.as_bytes()), (tag, name.as_bytes()));
            let found = [PERMITTED, EXCLUDED].map(|list| verdict(list, base, name));
            assert_eq!(found, expected, "{base:?} {name:?}");
        }
        assert!(verdict(PERMITTED, (URI, b"a.test"), (DNS, b"b.test")));
        // A base that is not a GeneralName, and a list without bases.
        assert!(!verdict(PERMITTED, (0x16, b"a.test"), (DNS, b"b.test")));
        assert_eq!(check(&[0x30, 2, PERMITTED, 0], &[(DNS, b"b.test")]), None);
    }

    #[test]
    fn a_directory_name_must_start_with_its_base() {
        let name = |units: &[&str]| {
            let id = asn1::parse_oid("2.5.4.11").unwrap();
            let set = |unit| element(SET, &[sequence(&[&id, &element(UTF8_STRING, &[unit])])]);
            element(SEQUENCE, &units.iter().map(set).collect::<Vec<_>>())
        };
        let base = name(&["Big Shop"]);
        for (units, expected) in [([" big  shop", "IT"], true), (["IT", "Big Shop"], false)] {
            let (base, name) = ((DIRECTORY_NAME, &base[..]), name(&units));
            assert_eq!(verdict(PERMITTED, base, (DIRECTORY_NAME, &name)), expected);
        }
    }

    #[test]
    fn malformed_constraints_allow_nothing() {
        let base = element(DNS, &["a.test"]);
        let with_maximum = sequence(&[&base, &element(asn1::primitive(1), &[[1]])]);
        for constraints in [
            b"junk".to_vec(),
            sequence(&[]),
            sequence(&[&element(constructed(2), &[sequence(&[&base])])]),
            sequence(&[&element(PERMITTED, &[&base])]),
            sequence(&[&element(PERMITTED, &[with_maximum])]),
        ] {
            assert_eq!(check(&constraints, &[(DNS, b"a.test")]), None);
        }
    }
}
