//! Reads the certificate signing request (CSR) of an API request.

use tenure_core::request_error::RequestError;
use zeroize::Zeroizing;

use super::{
    certificate::Csr,
    pem,
    public_key::{KeyKind, PublicKey},
};
use crate::{
    fields::{Field, FieldKind},
    limits::{PKI_CERTIFICATE_BYTES_MAX, PKI_NAMES_MAX},
    request::Request,
};

// Secret, because a PEM bundle has the private key next to the CSR.
pub(crate) const CSR: Field = Field::new(
    "csr",
    FieldKind::Text,
    "The certificate signing request, in PEM.",
)
.required()
.secret()
.multiline()
.unmasked();
pub(crate) const LABEL: &str = "CERTIFICATE REQUEST";

pub(crate) fn invalid(problem: impl std::fmt::Display) -> RequestError {
    RequestError::argument(CSR.name, problem)
}

/// Returns the DER encoding of the first CSR in the request.
pub(crate) fn read(request: &Request<'_>) -> Result<Vec<u8>, RequestError> {
    let text = Zeroizing::new(request.text(&CSR)?.unwrap_or_default());
    // Java and Windows write "NEW CERTIFICATE REQUEST".
    let blocks = pem::read(&CSR, &text, |label| label.ends_with(LABEL))?;
    let block = blocks.first();
    let block = block.ok_or_else(|| invalid("must be a PEM block of type CERTIFICATE REQUEST"))?;
    if block.der.len() > PKI_CERTIFICATE_BYTES_MAX {
        return Err(invalid(format!(
            "must be at most {PKI_CERTIFICATE_BYTES_MAX} bytes"
        )));
    }
    Ok(block.der.to_vec())
}

/// Parses a CSR and verifies its signature.
pub(crate) fn verify(der: &[u8]) -> Result<(Csr<'_>, PublicKey<'_>), RequestError> {
    let csr = Csr::parse(der)
        .filter(|csr| csr.extensions.0.len() <= PKI_NAMES_MAX)
        .ok_or_else(|| invalid("is not a valid certificate signing request"))?;
    let key = PublicKey::parse(csr.public_key)
        .filter(|key| !matches!(key.kind, KeyKind::Rsa(..2048 | 8193..)))
        .ok_or_else(|| {
            invalid("its key must be RSA with 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519")
        })?;
    if !key.verifies(&csr.signed) {
        return Err(invalid(
            "its signature is invalid, or uses an unsupported algorithm",
        ));
    }
    Ok((csr, key))
}
