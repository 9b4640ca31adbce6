//! Revokes a certificate for the account that ordered it, or for the holder of its key.

use serde_json::json;
use tenure_core::state::Urgency;

use super::{
    payload,
    problem::{ALREADY_REVOKED, MALFORMED, NOT_FOUND, Problem, UNAUTHORIZED},
    signed::{Signed, Signer, Summary},
};
use crate::{
    backend::RawBody,
    request::Request,
    secrets::pki::{
        certificate::Certificate,
        names::AltNames,
        public_key::PublicKey,
        revocation::{Revocation, revoke_stored},
        store::StoredCertificate,
    },
};

pub(super) fn revoke(
    request: &mut Request<'_>,
    signed: &Signed,
    summary: &mut Summary,
) -> Result<RawBody, Problem> {
    payload::check_reason(&signed.payload)?;
    let der = payload::bytes(&signed.payload, "certificate")?;
    let certificate = Certificate::parse(&der);
    let certificate =
        certificate.ok_or_else(|| MALFORMED.because("certificate: is not an X.509 certificate"))?;

    // Certificates from the other endpoints can be revoked only with a token.
    let stored = StoredCertificate::load(request, &certificate.serial)?;
    let stored = stored.filter(|stored| stored.der == der && !stored.acme_account.is_empty());
    let stored = stored.ok_or_else(|| {
        NOT_FOUND.because(
            "the mount has no record of issuing this certificate through ACME; an operator can \
             revoke it at the mount's revoke endpoint",
        )
    })?;
    let (alt, _) = AltNames::decode(&certificate.extensions).unwrap_or_default();
    summary.insert("names".to_owned(), json!(alt.dns));
    summary.insert(
        "serial_number".to_owned(),
        certificate.serial.to_string().into(),
    );

    let is_owner = match &signed.signer {
        Signer::Account(account) => account.id == stored.acme_account,
        Signer::Key(signer) => {
            PublicKey::parse(certificate.public_key).is_some_and(|key| key.bytes == signer.key.0)
        }
    };
    if !is_owner {
        return Err(UNAUTHORIZED.because(
            "the request must be signed by the account that ordered the certificate, or with the \
             certificate's key",
        ));
    }

    if Revocation::load(request, &certificate.serial)?.is_some() {
        return Err(ALREADY_REVOKED.because("the certificate is already revoked"));
    }
    if stored.not_after < request.context.now.as_seconds() {
        return Err(UNAUTHORIZED.because("the certificate has expired"));
    }

    revoke_stored(request, &stored)?;
    request.txn.mark_urgent(Urgency::Revocation);
    Ok(RawBody::new(200, "", Vec::new()))
}
