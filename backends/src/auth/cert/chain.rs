//! Validates a client's certificate chain against the certificates that a role trusts.

use std::time::Duration;

use der::oid::AssociatedOid;
use rustls_pki_types::{CertificateDer, UnixTime};
use tenure_core::types::UnixMillis;
use webpki::{
    ALL_VERIFICATION_ALGS, EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter,
    VerifiedPath, anchor_from_trusted_cert,
};
use x509_cert::ext::pkix::{
    BasicConstraints, ExtendedKeyUsage, KeyUsage, NameConstraints, SubjectAltName,
};

use super::certificate::Certificate;

/// Leaves extended key usages to [`Certificate::allows_client_auth`], which unlike webpki accepts
/// `anyExtendedKeyUsage`.
struct UsagesAlreadyChecked;

impl ExtendedKeyUsageValidator for UsagesAlreadyChecked {
    fn validate(&self, _usages: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        Ok(())
    }
}

/// Returns the issuers of `leaf`, from its own to `ca`, if they form a valid chain. The list is
/// empty if `leaf` is `ca` itself. The caller checks the leaf's validity period and usage.
pub(super) fn issuers<'a>(
    leaf: &Certificate,
    intermediates: &[&'a Certificate],
    ca: &'a Certificate,
    now: UnixMillis,
) -> Option<Vec<&'a Certificate>> {
    if leaf.der == ca.der {
        return Some(Vec::new());
    }
    // webpki checks neither the key usages of an issuer nor the validity of a trust anchor.
    if !ca.may_issue_to_clients() || !ca.is_valid_at(now) {
        return None;
    }
    if needs_direct_issuer(leaf) {
        return is_directly_issued(leaf, ca).then(|| vec![ca]);
    }
    let intermediates = descendants(ca, intermediates);
    let encoded: Vec<_> = (intermediates.iter())
        .map(|intermediate| CertificateDer::from(&intermediate.der[..]))
        .collect();
    let [leaf_der, ca_der] = [&leaf.der, &ca.der].map(|der| CertificateDer::from(&der[..]));
    let anchors = [anchor_from_trusted_cert(&ca_der).ok()?];
    let length_max = (ca.basic_constraints.as_ref()).and_then(|limit| limit.path_len_constraint);
    let check_length = |path: &VerifiedPath<'_>| match length_max {
        Some(max) if path.intermediate_certificates().count() > max.into() => {
            Err(webpki::Error::PathLenConstraintViolated)
        }
        _ => Ok(()),
    };
    let end_entity = EndEntityCert::try_from(&leaf_der).ok()?;
    let path = end_entity.verify_for_usage(
        ALL_VERIFICATION_ALGS,
        &anchors,
        &encoded,
        UnixTime::since_unix_epoch(Duration::from_millis(now.get())),
        UsagesAlreadyChecked,
        None,
        Some(&check_length),
    );
    let path = path.ok()?;
    let used = path.intermediate_certificates().map(|used| {
        let der = used.der();
        intermediates
            .iter()
            .copied()
            .find(|known| known.der[..] == der[..])
    });
    used.chain([Some(ca)]).collect()
}

/// Returns the intermediates that `ca` certified, directly or through one another. webpki would try
/// every ordering of made-up ones, which anyone can send, before it checks a signature.
fn descendants<'a>(ca: &'a Certificate, intermediates: &[&'a Certificate]) -> Vec<&'a Certificate> {
    let mut unverified = intermediates.to_vec();
    unverified.retain(|intermediate| intermediate.may_issue_to_clients());
    let (mut verified, mut issuers) = (Vec::new(), vec![ca]);
    while let Some(issuer) = issuers.pop() {
        let issued: Vec<_>;
        (issued, unverified) = (unverified.into_iter()).partition(|one| issuer.has_issued(one));
        issuers.extend(&issued);
        verified.extend(issued);
    }
    verified
}

/// Returns whether webpki rejects this kind of leaf, although OpenSSL's defaults produce it: an
/// X.509 version 1 certificate, or one that is marked as a CA.
pub(super) fn needs_direct_issuer(leaf: &Certificate) -> bool {
    leaf.fields.extensions.is_none() || leaf.is_ca()
}

/// Returns whether `ca` issued `leaf`, with no constraint that only webpki could check.
fn is_directly_issued(leaf: &Certificate, ca: &Certificate) -> bool {
    let understood = [
        BasicConstraints::OID,
        KeyUsage::OID,
        ExtendedKeyUsage::OID,
        SubjectAltName::OID,
    ];
    (leaf.extensions().iter()).all(|found| !found.critical || understood.contains(&found.extn_id))
        && (ca.extensions().iter()).all(|found| found.extn_id != NameConstraints::OID)
        && ca.has_issued(leaf)
}
