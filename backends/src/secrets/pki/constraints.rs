//! Name constraints, which limit the names that a CA can certify.

use der::oid::db::rfc5280;
use tenure_core::request_error::RequestError;

use super::{
    asn1::{element, sequence},
    certificate::Certificate,
    extensions::ExtensionList,
    names::{Names, ip_bytes, parse_list},
    store::{Issuer, MALFORMED},
    syntax,
};
use crate::{
    Comparison,
    fields::{Field, FieldKind},
    request::{Request, Scope},
    x509::{
        name::{DNS, EMAIL, IP, URI},
        name_constraints::{self, EXCLUDED, GeneralName, PERMITTED},
    },
};

/// The type of name that each field constrains, in the order of [`FIELDS`].
const TAGS: [u8; 4] = [DNS, IP, EMAIL, URI];

const fn field(name: &'static str, help: &'static str) -> Field {
    Field::new(name, FieldKind::StringList, help).restricts_unless_empty()
}

pub(super) const FIELDS: &[Field] = &[
    field(
        "permitted_dns_domains",
        "Limits the CA to these DNS domains.",
    ),
    field("permitted_ip_ranges", "Limits the CA to these CIDR blocks.")
        .compared_as(Comparison::Network),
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
    )
    .each_entry_restricts(),
    field(
        "excluded_ip_ranges",
        "CIDR blocks that the CA must not certify.",
    )
    .compared_as(Comparison::Network)
    .each_entry_restricts(),
    field(
        "excluded_email_addresses",
        "E-mail addresses or domains that the CA must not certify.",
    )
    .each_entry_restricts(),
    field(
        "excluded_uri_domains",
        "Domains whose URIs the CA must not certify.",
    )
    .each_entry_restricts(),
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
    let is_valid = syntax::is_host(text.strip_prefix('.').unwrap_or(&text))
        && !text.contains('*')
        && !text.ends_with('.');
    is_valid.then(|| text.as_bytes().to_vec())
}

fn address_and_mask(block: &str) -> Option<Vec<u8>> {
    let (address, length) = block.split_once('/')?;
    let address = ip_bytes(address.parse().ok()?);
    let length = length.parse::<usize>().ok()?;
    let mask_byte =
        |index| !0xff_u8.unbounded_shr(length.saturating_sub(index * 8).try_into().unwrap_or(8));
    let mask: Vec<u8> = (0..address.len()).map(mask_byte).collect();
    let network = address.iter().zip(&mask).map(|(byte, mask)| byte & mask);
    (length <= address.len() * 8).then(|| network.chain(mask.iter().copied()).collect())
}

/// Rejects a new certificate whose names the constraints of its issuer, or of a CA above it, forbid.
pub(super) fn check(scope: &Scope<'_>, issuer: &Issuer, der: &[u8]) -> Result<(), RequestError> {
    let certificate = Certificate::parse(der).ok_or(MALFORMED)?;
    let common_name = Names::from_subject(certificate.subject).map(|names| names.common_name);
    let mut names = name_constraints::constrained_names(&certificate);

    // Clients take a leaf's common name for its host name if it has no DNS name.
    if let (Some(names), Some(name)) = (&mut names, &common_name)
        && !certificate.extensions.is_ca()
        && names.iter().all(|(tag, _)| *tag != DNS)
        && resembles_host(name)
    {
        names.push((DNS, name.as_bytes()));
    }

    if has_allowing_path(scope, issuer, names.as_deref())? {
        Ok(())
    } else {
        Err(RequestError::invalid(
            "a name is outside the name constraints of the issuer or of a CA above it, or cannot \
             be checked against them",
        ))
    }
}

fn resembles_host(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '*');
    name.contains('.') && name.chars().all(is_allowed)
}

/// Returns whether all CAs on some path upwards from `issuer` allow the names. A cross-signed or
/// reissued CA has several paths, and a client needs only one.
fn has_allowing_path(
    scope: &Scope<'_>,
    issuer: &Issuer,
    names: Option<&[GeneralName<'_>]>,
) -> Result<bool, RequestError> {
    let mut pending = vec![issuer.clone()];
    let mut seen = vec![issuer.id.clone()];
    let mut is_forbidden = false;
    while let Some(ca) = pending.pop() {
        let certificate = ca.parse()?;
        if !name_constraints::allow(&certificate, names) {
            is_forbidden = true;
            continue;
        }

        let is_usable =
            ca.revoked_at_ms == 0 && certificate.not_after > scope.context.now.as_seconds();
        if !is_usable {
            continue;
        }
        if certificate.is_root() || ca.parents.is_empty() {
            return Ok(true);
        }

        for id in &ca.parents {
            if !seen.contains(id) {
                seen.push(id.clone());
                pending.push(Issuer::load(scope, id)?);
            }
        }
    }

    Ok(!is_forbidden)
}
