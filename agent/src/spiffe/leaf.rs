//! Parses the certificate of an X.509 identity.

use std::time::Duration;

use x509_cert::Certificate;
use x509_cert::der::{Decode, oid::ObjectIdentifier};
use x509_cert::ext::pkix::{AuthorityKeyIdentifier, SubjectAltName, name::GeneralName};

use super::trust::{Subject, unix_time};

/// The subject's `serialNumber`.
const ENTITY_ID: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.5");
/// The subject's `dnQualifier`.
const SEQUENCE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.46");

/// A certificate that the `spiffe` engine issued.
#[derive(Clone)]
pub(super) struct Leaf {
    pub der: Vec<u8>,
    pub subject: Subject,
    pub issuer_key_id: Vec<u8>,
    /// The expiry time, since the Unix epoch.
    pub expires: Duration,
}

impl Leaf {
    /// Parses the first certificate in `pem`. Returns `None` if it lacks a field of an identity.
    pub fn from_pem(pem: &[u8]) -> Option<Self> {
        let der = tenure_pem::certificates(pem).ok()?.first()?.to_vec();
        let fields = Certificate::from_der(&der).ok()?.tbs_certificate;
        let attribute = |oid| {
            let mut attributes = fields.subject.0.iter().flat_map(|name| name.0.iter());
            str::from_utf8(attributes.find(|found| found.oid == oid)?.value.value()).ok()
        };

        let (_, names) = fields.get::<SubjectAltName>().ok()??;
        let spiffe_id = names.0.iter().find_map(|name| match name {
            GeneralName::UniformResourceIdentifier(uri) => Some(uri.to_string()),
            _ => None,
        })?;
        let (_, issuer) = fields.get::<AuthorityKeyIdentifier>().ok()??;

        Some(Self {
            der,
            subject: Subject {
                spiffe_id,
                entity_id: attribute(ENTITY_ID)?.to_owned(),
                sequence: attribute(SEQUENCE)?.parse().ok()?,
            },
            issuer_key_id: issuer.key_identifier?.into_bytes(),
            expires: fields.validity.not_after.to_unix_duration(),
        })
    }

    /// Returns the remaining lifetime, which is zero after expiry.
    pub fn remaining(&self) -> Duration {
        self.expires.saturating_sub(unix_time())
    }
}
