//! Recognizes certificates, keys and OIDs that the stricter parsers of release 0.2.0 reject.
//!
//! **Invariant:** such a value is not stored before cluster version 5, when a node may still run that
//! release or return to it.

use der::{Decode, oid::db::rfc5280};
use tenure_core::{
    cluster_version::{self, ClusterVersion},
    request_error::RequestError,
};
use x509_cert::{
    ext::pkix::{BasicConstraints, ExtendedKeyUsage, SubjectAltName},
    time::Time,
};

use super::{
    asn1::{self, Element, SEQUENCE, constructed},
    certificate::{Certificate, Signed},
    pem,
};
use crate::request::Request;

const UNUSUAL_CERTIFICATE: &str = "a certificate with an unusual encoding, such as a UUID in an OID, \
    a date before 1970 or a path length above 255,";

/// Requires cluster version 5 if `is_new` holds. It is not called at that version.
fn require_if(
    request: &Request<'_>,
    feature: &'static str,
    is_new: impl FnOnce() -> bool,
) -> Result<(), RequestError> {
    match cluster_version::require(request.context.view, ClusterVersion::V5, feature) {
        Err(error) if is_new() => Err(error.into()),
        _ => Ok(()),
    }
}

/// Checks the layout of PEM that is stored as written.
pub(crate) fn check_pem(request: &Request<'_>, text: &str) -> Result<(), RequestError> {
    let feature = "PEM with empty lines or misplaced headers inside a block";
    require_if(request, feature, || !has_strict_layout(text))
}

/// Checks the PEM of the cert and jwt auth methods, which parsed certificates completely.
pub(crate) fn check_bundle(request: &Request<'_>, text: &str) -> Result<(), RequestError> {
    check_pem(request, text)?;
    require_if(request, UNUSUAL_CERTIFICATE, || {
        let mut blocks = pem::decode(text).into_iter().flatten();
        blocks.any(|block| block.label == pem::CERTIFICATE && parse_strictly(&block.der).is_err())
    })
}

/// Checks a CA certificate of the pki engine, which parsed only some fields strictly.
pub(crate) fn check_issuer(request: &Request<'_>, der: &[u8]) -> Result<(), RequestError> {
    let parse = || {
        let extensions = Certificate::parse(der)?.extensions;
        BasicConstraints::from_der(extensions.get(&rfc5280::ID_CE_BASIC_CONSTRAINTS)?).ok()?;
        let fields = signed_fields(der)?;
        let has_version = fields.first()?.tag == constructed(0);
        let validity = fields.get(3 + usize::from(has_version))?;
        Time::from_der(validity.children(SEQUENCE)?.get(1)?.der).ok()
    };
    require_if(request, UNUSUAL_CERTIFICATE, || parse().is_none())
}

/// Checks the path length of a new CA certificate.
pub(crate) fn check_path_length(
    request: &Request<'_>,
    length: Option<u64>,
) -> Result<(), RequestError> {
    require_if(request, "a max_path_length above 255", || {
        length > Some(u8::MAX.into())
    })
}

/// Checks the client certificate of a database connection.
pub(crate) fn check_client_certificate(
    request: &Request<'_>,
    text: &str,
) -> Result<(), RequestError> {
    require_if(
        request,
        "a client certificate below X.509 version 3",
        || {
            let chain = tenure_pem::intact_certificates(text.as_bytes());
            let Some(der) = chain.first() else {
                return false;
            };
            let version_3 = asn1::element(constructed(0), &[asn1::integer(&[2])]);
            signed_fields(der)
                .is_some_and(|fields| fields.first().is_none_or(|first| first.der != version_3))
        },
    )
}

/// Checks an OID in dotted form.
pub(crate) fn check_oid(request: &Request<'_>, oid: &str) -> Result<(), RequestError> {
    let is_plain = |arc: &str| arc.parse::<u32>().is_ok_and(|n| n.to_string() == arc);
    let feature = "an OID with leading zeros or an arc above 32 bits";
    require_if(request, feature, || !oid.split('.').all(is_plain))
}

fn signed_fields(der: &[u8]) -> Option<Vec<Element<'_>>> {
    asn1::parse_sequence(Signed::parse(der)?.body)
}

fn parse_strictly(der: &[u8]) -> der::Result<()> {
    let fields = x509_cert::Certificate::from_der(der)?.tbs_certificate;
    fields.get::<SubjectAltName>()?;
    fields.get::<BasicConstraints>()?;
    fields.get::<ExtendedKeyUsage>().map(drop)
}

/// Returns whether each block has only headers before its first empty line, and none after it.
fn has_strict_layout(text: &str) -> bool {
    let mut bodies = text.split("-----BEGIN ").skip(1).filter_map(|block| {
        let (body, _) = block.split_once("-----")?.1.split_once("-----END ")?;
        Some(body.trim_start_matches([' ', '\t', '\r', '\n']))
    });
    bodies.all(|body| {
        let (headers, data) = body
            .split_once("\n\n")
            .or_else(|| body.split_once("\r\n\r\n"))
            .unwrap_or(("", body));
        headers.lines().all(|line| line.contains(':')) && !data.contains(':')
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_strict_layout_is_that_of_the_pem_crate() {
        for body in [
            "\nAQID\nBA==\n",
            "\n\nAQID\nBA==\n",
            "\nAQID\nBA==\n\n",
            "\nAQID\n\nBA==\n",
            "\r\nAQID\r\n\r\nBA==\r\n",
            "\n  AQID \n \n\tBA==\n",
            " AQID BA== ",
            "\nComment: a\n\nAQID\n\nBA==\n",
            "\nComment: a\nAQIDBA==\n",
        ] {
            let text = format!("a: b\n\n-----BEGIN X-----{body}-----END X-----\n\n");
            let expected = ::pem::parse_many(&text).is_ok();
            assert_eq!(has_strict_layout(&text), expected, "{body:?}");
        }
    }
}
