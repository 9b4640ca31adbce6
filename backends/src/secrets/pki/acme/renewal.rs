//! Renewal information (RFC 9773), which tells a client when to replace a certificate.

use serde_json::json;

use super::{
    directory::{Directory, json_response},
    problem::{MALFORMED, NOT_FOUND, Problem},
};
use crate::{
    backend::RawBody,
    jose::jws,
    request::Request,
    secrets::pki::{
        certificate::Certificate,
        revocation::Revocation,
        serial::Serial,
        store::{self, Issuer, StoredCertificate},
        validity::format_time,
    },
};

/// Far more than a key identifier and a serial number need.
const ID_BYTES_MAX: usize = 256;
const HOUR_SECONDS: u64 = 3_600;

/// Identifies a certificate by its authority key identifier and serial number.
pub(super) struct CertificateId {
    key_id: Vec<u8>,
    serial: Serial,
}

impl CertificateId {
    pub fn parse(text: &str) -> Result<Self, Problem> {
        let parts = text.split_once('.').filter(|_| text.len() <= ID_BYTES_MAX);
        let id = parts.and_then(|(key_id, serial)| {
            Some(Self {
                key_id: jws::decode(key_id)?,
                serial: Serial::new(&jws::decode(serial)?),
            })
        });
        id.ok_or_else(|| {
            MALFORMED.because(
                "a certificate's ID must be its authority key identifier and serial number in \
                 base64url, joined by a dot",
            )
        })
    }
}

pub(super) fn read(request: &Request<'_>, _: &Directory) -> Result<RawBody, Problem> {
    let unknown = || NOT_FOUND.because("the mount has no such certificate");
    let id = CertificateId::parse(request.segment("certificate"))?;
    let stored = StoredCertificate::load(request, &id.serial)?.ok_or_else(unknown)?;
    let certificate = Certificate::parse(&stored.der).ok_or(store::MALFORMED)?;
    if certificate.extensions.authority_key_id() != Some(id.key_id.as_slice()) {
        return Err(unknown());
    }

    // A deleted issuer may have been revoked, and has no CRL anyway.
    let not_before = certificate.not_before.unwrap_or(0);
    let revoked_ms = match Revocation::load(request, &id.serial)? {
        Some(revocation) => revocation.revoked_at_ms,
        None => request
            .get::<Issuer>(&stored.issuer_id)?
            .map_or(not_before * 1_000, |issuer| issuer.revoked_at_ms),
    };

    let lifetime = certificate.not_after.saturating_sub(not_before);
    let [start, end] = match revoked_ms / 1_000 {
        0 => [64, 70].map(|percent| not_before + lifetime * percent / 100),
        // The window has ended even for a client whose clock is behind.
        revoked => [2, 1].map(|hours| revoked.saturating_sub(hours * HOUR_SECONDS)),
    };

    let window = json!({"suggestedWindow": {"start": format_time(start), "end": format_time(end)}});
    Ok(RawBody {
        retry_after_seconds: (lifetime / 24)
            .clamp(60, HOUR_SECONDS)
            .try_into()
            .unwrap_or(u32::MAX),
        ..json_response(200, &window)
    })
}
