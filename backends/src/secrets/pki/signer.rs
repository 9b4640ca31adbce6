//! Signs certificates with an issuer's key.

use tenure_core::request_error::RequestError;

use super::{
    certificate::Certificate,
    constraints,
    private_key::KeyPair,
    signature_options::SignatureOptions,
    store::{Config, Issuer, StoredCertificate, Urls},
    urls,
    validity::{Validity, format_time},
};
use crate::request::{Request, Scope};
pub(super) use crate::x509::template::{Template, new_serial};

impl Template<'_> {
    /// Stores the signed certificate.
    pub(super) fn store(
        &self,
        request: &mut Request<'_>,
        issuer_id: &str,
        der: &[u8],
    ) -> Result<(), RequestError> {
        let stored = StoredCertificate {
            der: der.to_vec(),
            issuer_id: issuer_id.to_owned(),
            not_after: self.validity.not_after,
            acme_account: String::new(),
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
