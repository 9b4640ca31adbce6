//! Reads the certificate signing request (CSR) of an API request.

use der::oid::db::rfc5280;
use tenure_core::request_error::RequestError;
use zeroize::Zeroizing;

use super::{
    asn1::{self, Element},
    certificate::Csr,
    extensions::ExtensionList,
    names::{AltNames, Names, OtherName},
    pem,
    public_key::{KeyKind, PublicKey},
};
use crate::{
    fields::{Field, FieldKind},
    limits::{PKI_CERTIFICATE_BYTES_MAX, PKI_NAMES_MAX},
    request::Request,
    x509::{name::URI, uri},
};

// Secret, because a PEM bundle has the private key next to the CSR.
pub(super) const CSR: Field = Field::new(
    "csr",
    FieldKind::Text,
    "The certificate signing request, in PEM.",
)
.required()
.secret()
.multiline()
.unmasked();
pub(super) const LABEL: &str = "CERTIFICATE REQUEST";

fn invalid(problem: impl std::fmt::Display) -> RequestError {
    RequestError::argument(CSR.name, problem)
}

/// Returns the DER encoding of the first CSR in the request.
pub(super) fn read(request: &Request<'_>) -> Result<Vec<u8>, RequestError> {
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
pub(super) fn verify(der: &[u8]) -> Result<(Csr<'_>, PublicKey<'_>), RequestError> {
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

impl Csr<'_> {
    /// Returns the attributes of the subject.
    pub(super) fn subject_names(&self) -> Result<Names, RequestError> {
        Names::from_subject(self.subject).ok_or_else(|| invalid("its subject is malformed"))
    }

    pub(super) fn alt_names(&self, warnings: &mut Vec<String>) -> Result<AltNames, RequestError> {
        let (names, has_unsupported) = AltNames::decode(&self.extensions).ok_or_else(|| {
            invalid("a subject alternative name is malformed, or is an other SAN that is not UTF-8")
        })?;
        if has_unsupported {
            let warning = "the CSR has subject alternative names of an unsupported type, which \
                           were left out";
            warnings.push(warning.to_owned());
        }
        Ok(names)
    }

    /// Copies the requested extensions except basic constraints, and adds the request's
    /// `other_sans`.
    pub(super) fn copy_extensions(
        &self,
        request: &Request<'_>,
        extensions: &mut ExtensionList,
    ) -> Result<(), RequestError> {
        self.subject_names()?;
        extensions.copy(&self.extensions, &rfc5280::ID_CE_BASIC_CONSTRAINTS);

        let is_valid = |name: &Element<'_>| {
            name.tag != URI || str::from_utf8(name.content).is_ok_and(uri::is_valid)
        };
        let own = self
            .extensions
            .alt_names()
            .filter(|own| own.iter().all(is_valid))
            .ok_or_else(|| invalid("its subject alternative names are malformed"))?;

        let mut names: Vec<_> = OtherName::read(request)?
            .iter()
            .map(OtherName::encode)
            .collect();
        // Keep the extension as it is, unless it must change.
        if !names.is_empty() || self.subject == [asn1::SEQUENCE, 0] {
            names.extend(own.iter().map(|name| name.der.to_vec()));
            extensions.set_alt_names(self.subject, &names);
        }

        Ok(())
    }
}
