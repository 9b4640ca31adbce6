//! Name constraints, which limit the names that a CA can certify.

use std::net::IpAddr;

use der::oid::db::rfc5280;
use tenure_core::request_error::RequestError;

use super::{
    asn1::{self, SEQUENCE, constructed, element, sequence},
    certificate::Certificate,
    extensions::ExtensionList,
    names::{AltNames, DNS, EMAIL, IP, URI, ip_bytes, parse_list},
    syntax,
};
use crate::{
    fields::{Field, FieldKind},
    request::Request,
};

const PERMITTED: u8 = constructed(0);
const EXCLUDED: u8 = constructed(1);
/// The type of name that each field constrains, in the order of [`FIELDS`].
const TAGS: [u8; 4] = [DNS, IP, EMAIL, URI];

const fn field(name: &'static str, help: &'static str) -> Field {
    Field::new(name, FieldKind::StringList, help)
}

pub(super) const FIELDS: &[Field] = &[
    field(
        "permitted_dns_domains",
        "Limits the CA to these DNS domains.",
    ),
    field("permitted_ip_ranges", "Limits the CA to these CIDR blocks."),
    field(
        "permitted_email_addresses",
        "Limits the CA to these e-mail addresses or domains.",
    ),
    field(
        "permitted_uri_domains",
        "Limits the CA to URIs in these domains.",
    ),
    field(
        "excluded_dns_domains",
        "DNS domains that the CA must not certify.",
    ),
    field(
        "excluded_ip_ranges",
        "CIDR blocks that the CA must not certify.",
    ),
    field(
        "excluded_email_addresses",
        "E-mail addresses or domains that the CA must not certify.",
    ),
    field(
        "excluded_uri_domains",
        "Domains whose URIs the CA must not certify.",
    ),
];

/// Adds the constraints in the request's [`FIELDS`], if there are any.
pub(super) fn add(
    request: &Request<'_>,
    extensions: &mut ExtensionList,
) -> Result<(), RequestError> {
    let mut lists = Vec::new();
    for (fields, list_tag) in FIELDS.chunks(TAGS.len()).zip([PERMITTED, EXCLUDED]) {
        let mut subtrees = Vec::new();
        for (field, tag) in fields.iter().zip(TAGS) {
            let bases = match tag {
                IP => parse_list(request, field, "a CIDR block", address_and_mask)?,
                _ => parse_list(request, field, "a valid name", |text| domain(tag, text))?,
            };
            subtrees.extend(bases.iter().map(|base| sequence(&[&element(tag, &[base])])));
        }
        if !subtrees.is_empty() {
            lists.push(element(list_tag, &subtrees));
        }
    }
    extensions.set_list(&rfc5280::ID_CE_NAME_CONSTRAINTS, true, &lists);
    Ok(())
}

/// Encodes a domain, which a leading dot limits to its subdomains, or an e-mail address.
fn domain(tag: u8, text: &str) -> Option<Vec<u8>> {
    if tag == EMAIL && text.contains('@') {
        return syntax::email(text).map(String::into_bytes);
    }
    let text = syntax::to_ascii(text)?;
    let is_valid = syntax::is_host(text.strip_prefix('.').unwrap_or(&text)) && !text.contains('*');
    is_valid.then(|| text.as_bytes().to_vec())
}

fn address_and_mask(block: &str) -> Option<Vec<u8>> {
    let (address, length) = block.split_once('/')?;
    let (address, length) = (
        ip_bytes(address.parse().ok()?),
        length.parse::<usize>().ok()?,
    );
    let mask_byte =
        |index| !0xff_u8.unbounded_shr(length.saturating_sub(index * 8).try_into().unwrap_or(8));
    let mask: Vec<u8> = (0..address.len()).map(mask_byte).collect();
    let network = address.iter().zip(&mask).map(|(byte, mask)| byte & mask);
    (length <= address.len() * 8).then(|| network.chain(mask.iter().copied()).collect())
}

/// Rejects DNS names and IP addresses that the issuer's constraints forbid, because clients would
/// reject the certificate.
pub(super) fn check(issuer: &Certificate<'_>, names: &AltNames) -> Result<(), RequestError> {
    let lists = issuer.extensions.get(&rfc5280::ID_CE_NAME_CONSTRAINTS);
    let Some(lists) = lists.and_then(asn1::parse_sequence) else {
        return Ok(());
    };
    let bases = |list_tag: u8, tag: u8| -> Vec<&[u8]> {
        let subtrees = lists
            .iter()
            .filter_map(|list| list.children(list_tag))
            .flatten();
        subtrees
            .filter_map(|subtree| subtree.children(SEQUENCE)?.first()?.content_of(tag))
            .collect()
    };
    let allows = |tag: u8, is_within: &dyn Fn(&[u8]) -> bool| {
        let permitted = bases(PERMITTED, tag);
        (permitted.is_empty() || permitted.into_iter().any(is_within))
            && !bases(EXCLUDED, tag).into_iter().any(is_within)
    };
    let allows_dns = |name: &String| allows(DNS, &|base| is_in_domain(name, base));
    let allows_ip = |ip: &IpAddr| allows(IP, &|base| is_in_range(*ip, base));
    if names.dns.iter().all(allows_dns) && names.ips.iter().all(allows_ip) {
        return Ok(());
    }
    let message = "a DNS name or IP address is outside the issuer's name constraints";
    Err(RequestError::invalid(message))
}

fn is_in_domain(name: &str, domain: &[u8]) -> bool {
    let (name, domain) = (
        name.as_bytes().to_ascii_lowercase(),
        domain.to_ascii_lowercase(),
    );
    name.strip_suffix(domain.as_slice()).is_some_and(|left| {
        matches!(domain[..], [] | [b'.', ..]) || matches!(left, [] | [.., b'.'])
    })
}

fn is_in_range(ip: IpAddr, range: &[u8]) -> bool {
    let (address, (network, mask)) = (ip_bytes(ip), range.split_at(range.len() / 2));
    let mut bytes = address.iter().zip(network).zip(mask);
    address.len() == network.len() && bytes.all(|((one, other), mask)| (one ^ other) & mask == 0)
}
