//! Signs certificates with an issuer's key.

use tenure_core::{random, request_error::RequestError};

use super::{
    asn1::{self, constructed, element, sequence},
    certificate::Certificate,
    constraints,
    extensions::ExtensionList,
    private_key::KeyPair,
    public_key::Algorithm,
    serial::Serial,
    signature_options::SignatureOptions,
    store::{Config, Issuer, MALFORMED, StoredCertificate, Urls},
    urls,
    validity::{Validity, format_time},
};
use crate::request::{Request, Scope};

/// The contents of a certificate that do not depend on its issuer.
pub(super) struct Template<'a> {
    pub serial: Serial,
    /// The encoded name.
    pub subject: &'a [u8],
    /// The encoded SubjectPublicKeyInfo.
    pub public_key: &'a [u8],
    pub validity: Validity,
    pub extensions: ExtensionList,
}

/// Returns a random serial number, which is the same each time the request is planned.
pub(super) fn new_serial(request: &mut Request<'_>) -> Serial {
    let fresh = Serial::from_random(random::array(request.random));
    let first = request.remember("pki: serial", || Some(fresh.as_bytes().to_vec().into()));
    first.map_or(fresh, |bytes| Serial::new(&bytes))
}

impl Template<'_> {
    /// Returns the DER certificate. `issuer` is the issuer's encoded name.
    pub fn sign(
        &self,
        request: &Request<'_>,
        issuer: &[u8],
        key: &KeyPair,
        algorithm: Algorithm,
    ) -> Result<Vec<u8>, RequestError> {
        let time = |seconds| asn1::time(seconds).ok_or(MALFORMED);
        let extensions = self
            .extensions
            .encode()
            .map(|list| element(constructed(3), &[list]));
        let body = sequence(&[
            // Version 3.
            &element(constructed(0), &[asn1::integer(&[2])]),
            &asn1::integer(self.serial.as_bytes()),
            &algorithm.identifier(),
            issuer,
            &sequence(&[
                &time(self.validity.not_before)?,
                &time(self.validity.not_after)?,
            ]),
            self.subject,
            self.public_key,
            &extensions.unwrap_or_default(),
        ]);

        key.sign_structure(request, algorithm, &body)
    }

    /// Stores the signed certificate.
    pub fn store(
        &self,
        request: &mut Request<'_>,
        issuer_id: &str,
        der: &[u8],
    ) -> Result<(), RequestError> {
        let stored = StoredCertificate {
            der: der.to_vec(),
            issuer_id: issuer_id.to_owned(),
            not_after: self.validity.not_after,
        };
        stored.save(request, &self.serial)
    }
}

/// An issuer that may sign certificates now.
pub(super) struct Signer<'a> {
    pub issuer: &'a Issuer,
    pub certificate: Certificate<'a>,
    pub key: KeyPair,
    urls: Urls,
}

impl<'a> Signer<'a> {
    pub fn new(
        scope: &Scope<'_>,
        config: &Config,
        issuer: &'a Issuer,
    ) -> Result<Self, RequestError> {
        let certificate = issuer.parse()?;
        let usage = certificate.extensions.key_usage();
        let cannot_sign = |problem: &str| {
            RequestError::invalid(format!("the issuer cannot sign, because {problem}"))
        };

        if issuer.revoked_at_ms != 0 {
            return Err(cannot_sign("it has been revoked"));
        }
        if !issuer.issues_certificates {
            return Err(cannot_sign(
                "its usage does not include issuing-certificates",
            ));
        }
        if usage.is_some_and(|usage| !usage.key_cert_sign()) {
            return Err(cannot_sign(
                "its certificate does not have the key usage CertSign",
            ));
        }
        if certificate.not_after <= scope.context.now.as_seconds() {
            return Err(cannot_sign("its certificate has expired"));
        }

        Ok(Self {
            issuer,
            certificate,
            key: issuer.key(scope)?,
            urls: urls::for_issuer(config, issuer)?,
        })
    }

    /// Applies a `leaf_not_after_behavior` to a certificate that would outlive the issuer.
    pub fn limit(
        &self,
        validity: Validity,
        behavior: &str,
        warnings: &mut Vec<String>,
    ) -> Result<Validity, RequestError> {
        let not_after = self.certificate.not_after;
        if validity.not_after <= not_after || behavior == "permit" {
            return Ok(validity);
        }
        let end = format_time(not_after);
        if behavior != "truncate" || not_after <= validity.not_before {
            return Err(RequestError::invalid(format!(
                "the certificate would be valid beyond the expiration of the CA certificate at \
                 {end}; request a shorter lifetime, or set the issuer's leaf_not_after_behavior"
            )));
        }
        warnings.push(format!(
            "the lifetime was reduced, because the issuer expires at {end}"
        ));
        Ok(Validity {
            not_after,
            ..validity
        })
    }

    /// Adds the issuer's extensions to the template, and returns the DER certificate. Fails if name
    /// constraints forbid it.
    pub fn sign(
        &self,
        request: &Request<'_>,
        template: &mut Template<'_>,
        options: SignatureOptions,
    ) -> Result<Vec<u8>, RequestError> {
        template
            .extensions
            .set_authority_key_id(self.certificate.extensions.key_id());
        template.extensions.set_urls(&self.urls);
        let algorithm = options.algorithm(&self.key)?;
        let der = template.sign(request, self.certificate.subject, &self.key, algorithm)?;
        constraints::check(request, self.issuer, &der)?;
        Ok(der)
    }
}
