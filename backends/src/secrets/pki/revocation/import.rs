//! Takes over the revocations in the CRLs of an imported CA.
//!
//! **Invariant:** an import stores every entry of its CRLs, or fails. Only a CRL that one of the
//! mount's issuers signed revokes anything.

use std::collections::BTreeMap;

use der::oid::db::rfc5280;
use tenure_core::{request_error::RequestError, state::Urgency};

use super::{Authority, Revocation, crl, sha256};
use crate::{
    fields::Field,
    limits::{CERT_SERIAL_BYTES_MAX, PKI_IMPORTED_REVOCATIONS_MAX},
    request::Request,
    secrets::pki::{
        asn1::{self, ENUMERATED, Element, INTEGER},
        certificate::{Certificate, Extensions},
        issuer_set::IssuerSet,
        serial::Serial,
        store::{Issuer, MALFORMED, StoredCertificate},
    },
    x509::crl::{Crl, CrlEntry},
};

/// The expiry time of a certificate that has none (RFC 5280, section 4.1.2.5), in Unix seconds. A
/// CRL does not say when a certificate expires, and a renewed CA can outlive its own certificate.
const END_OF_9999: u64 = 253_402_300_799;
/// The encoded reason code of an entry that cancels a revocation.
const REMOVE_FROM_CRL: &[u8] = &[ENUMERATED, 1, 8];

const NO_CRL_WARNING: &str = "the revocations of a CA were stored, but the mount cannot sign that \
     CA's CRL; keep serving the old CRL";

/// A CRL that an issuer of the mount has signed.
struct VerifiedCrl {
    issuer: Issuer,
    /// The CRL number, if the mount's CRLs can continue from it.
    number: Option<u64>,
    /// When each certificate was revoked, in Unix milliseconds.
    revoked_at_ms: BTreeMap<Serial, u64>,
}

/// Stores the revocations of the CRLs in `field`, and revokes the issuers in `set` that they list.
/// Returns a warning if the mount cannot publish them.
pub(in crate::secrets::pki) fn import_crls(
    request: &mut Request<'_>,
    set: &mut IssuerSet,
    (field, crls): (&Field, &[Vec<u8>]),
) -> Result<Option<&'static str>, RequestError> {
    if crls.is_empty() {
        return Ok(None);
    }
    request.begin_slow_plan()?;

    let mut revocations = BTreeMap::new();
    let mut last_numbers = BTreeMap::new();
    for (der, position) in crls.iter().zip(1_usize..) {
        let invalid =
            |problem: &str| RequestError::argument(field.name, format!("CRL {position} {problem}"));
        let crl = VerifiedCrl::new(der, set, request.context.now.get()).map_err(invalid)?;

        crl.collect_new(request, &mut revocations, invalid)?;
        crl.revoke_issuers(set)?;

        let last = last_numbers.entry(Authority::of(&crl.issuer.parse()?));
        let last = last.or_insert(None);
        *last = crl.number.max(*last);
    }

    for (serial, revocation) in &revocations {
        revocation.save(request, serial)?;
    }
    for (authority, number) in &last_numbers {
        crl::continue_after(request, &authority.id, *number)?;
    }
    request.txn.mark_urgent(Urgency::Revocation);

    let issuers: Vec<_> = set.issuers.values().cloned().collect();
    let lacks_crl = |authority| crl::signing_issuer(&set.config, &issuers, authority).is_none();
    Ok(last_numbers.keys().any(lacks_crl).then_some(NO_CRL_WARNING))
}

/// Stops a newly imported CA from issuing, if the mount already has its revocation.
pub(in crate::secrets::pki) fn keep_revoked(
    request: &Request<'_>,
    set: &mut IssuerSet,
    id: &str,
) -> Result<(), RequestError> {
    let issuer = set.issuers.get(id).ok_or(MALFORMED)?;
    let certificate = issuer.parse()?;
    let Some(revocation) = Revocation::load(request, &certificate.serial)? else {
        return Ok(());
    };

    let mut parents = issuer
        .parents
        .iter()
        .filter_map(|id| set.issuers.get(id)?.parse().ok());
    let is_revoked = parents.any(|ca| {
        Authority::of(&ca)
            .names()
            .contains(&revocation.authority.as_str())
    });
    if is_revoked
        && !certificate.is_root()
        && let Some(issuer) = set.issuers.get_mut(id)
    {
        issuer.revoked_at_ms = revocation.revoked_at_ms;
        issuer.issues_certificates = false;
    }
    Ok(())
}

impl VerifiedCrl {
    /// Parses and verifies a CRL, or returns its problem. An expired CRL is accepted, because its
    /// revocations still hold.
    fn new(der: &[u8], set: &IssuerSet, now_ms: u64) -> Result<Self, &'static str> {
        let crl = Crl::parse(der).ok_or("is not a valid CRL")?;
        let has_signed = |issuer: &&Issuer| {
            issuer
                .parse()
                .is_ok_and(|ca| ca.subject == crl.issuer && crl.signed.is_signed_by(ca.public_key))
        };
        let issuer = set.issuers.values().find(has_signed).ok_or(
            "has no valid signature of a CA in the bundle or the mount; add the certificate of the \
             CA that signed it",
        )?;

        // A distribution point only narrows the certificates that the CRL covers.
        let partition = rfc5280::ID_CE_ISSUING_DISTRIBUTION_POINT;
        let mut extensions = crl.extensions.0.iter();
        if extensions.any(|one| one.is_critical && one.id != partition.as_bytes()) {
            return Err("is a delta CRL or has an unknown critical extension; send a complete CRL");
        }

        let mut revoked_at_ms = BTreeMap::new();
        for entry in &crl.entries {
            let (serial, seconds) = read_entry(entry)?;
            // Clients may ignore a revocation in the future, and 0 would leave an issuer valid.
            revoked_at_ms.insert(serial, seconds.saturating_mul(1_000).min(now_ms).max(1));
        }

        Ok(Self {
            issuer: issuer.clone(),
            number: crl_number(&crl),
            revoked_at_ms,
        })
    }

    /// Adds the revocations that the mount does not have yet to `new`.
    fn collect_new(
        &self,
        request: &Request<'_>,
        new: &mut BTreeMap<Serial, Revocation>,
        invalid: impl Fn(&str) -> RequestError,
    ) -> Result<(), RequestError> {
        let ca = self.issuer.parse()?;
        let authority = Authority::of(&ca);

        for (serial, &revoked_at_ms) in &self.revoked_at_ms {
            // Revocations and certificates are stored by serial number, whatever their CA.
            let in_use = || {
                invalid(&format!(
                    "lists the serial number {serial}, which another CA of the mount also uses; \
                     import each CA into its own mount"
                ))
            };

            let stored = Revocation::load(request, serial)?;
            if let Some(earlier) = stored.as_ref().or(new.get(serial)) {
                if authority.names().contains(&earlier.authority.as_str()) {
                    continue;
                }
                return Err(in_use());
            }

            let mut revocation = Revocation {
                revoked_at_ms,
                not_after: END_OF_9999,
                issuer_id: self.issuer.id.clone(),
                authority: authority.id.clone(),
                fingerprint: Vec::new(),
            };
            if let Some(stored) = StoredCertificate::load(request, serial)? {
                let certificate = Certificate::parse(&stored.der).ok_or(MALFORMED)?;
                if !certificate.is_issued_by(&ca) {
                    return Err(in_use());
                }
                revocation.not_after = certificate.not_after;
                revocation.fingerprint = sha256(certificate.signed.body);
            }

            if new.len() == PKI_IMPORTED_REVOCATIONS_MAX {
                return Err(invalid(&format!(
                    "exceeds the limit of {PKI_IMPORTED_REVOCATIONS_MAX} new revocations in one \
                     import; split it into smaller CRLs, and import the CA with each in turn"
                )));
            }
            new.insert(serial.clone(), revocation);
        }

        Ok(())
    }

    /// Stops the intermediate CAs that the CRL lists from issuing.
    fn revoke_issuers(&self, set: &mut IssuerSet) -> Result<(), RequestError> {
        let ca = self.issuer.parse()?;

        for issuer in set.issuers.values_mut() {
            let certificate = issuer.parse()?;
            if let Some(&revoked_at_ms) = self.revoked_at_ms.get(&certificate.serial)
                && issuer.revoked_at_ms == 0
                && !certificate.is_root()
                && certificate.is_issued_by(&ca)
            {
                issuer.revoked_at_ms = revoked_at_ms;
                issuer.issues_certificates = false;
            }
        }

        Ok(())
    }
}

/// Returns the CRL number, unless it leaves no room for higher ones in 64 bits.
fn crl_number(crl: &Crl<'_>) -> Option<u64> {
    let number = Element::parse(crl.extensions.get(&rfc5280::ID_CE_CRL_NUMBER)?)?;
    asn1::parse_count(number.content_of(INTEGER)?).filter(|number| *number <= u64::MAX / 2)
}

/// Returns an entry's serial number and revocation time in Unix seconds, or its CRL's problem.
fn read_entry(entry: &CrlEntry<'_>) -> Result<(Serial, u64), &'static str> {
    let serial = entry.serial.content;
    if !matches!(serial, [0..0x80, ..]) || serial.len() > CERT_SERIAL_BYTES_MAX {
        return Err("has a serial number that is negative or too long");
    }

    let malformed = "has a malformed entry";
    let extensions = match asn1::parse_sequence(entry.der).ok_or(malformed)?[..] {
        [_, _] => Extensions::default(),
        [_, _, list] => Extensions::parse(list.der).ok_or(malformed)?,
        _ => return Err(malformed),
    };
    if extensions.get(&rfc5280::ID_CE_CRL_REASONS) == Some(REMOVE_FROM_CRL) {
        return Err("has an entry that cancels a revocation; send a complete CRL");
    }
    if extensions.get(&rfc5280::ID_CE_CERTIFICATE_ISSUER).is_some()
        || extensions.0.iter().any(|one| one.is_critical)
    {
        return Err("has an entry for another CA, or with a critical extension");
    }

    Ok((Serial::new(serial), entry.revoked_at.ok_or(malformed)?))
}
