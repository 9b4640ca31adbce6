//! Encodes and signs a new certificate.

use tenure_core::{random, request_error::RequestError};

use super::{
    MALFORMED,
    asn1::{self, constructed, element, sequence},
    extension_list::ExtensionList,
    private_key::KeyPair,
    public_key::Algorithm,
    serial::Serial,
};
use crate::request::Request;

/// How far certificates are backdated by default, to tolerate clocks that are behind.
pub(crate) const DEFAULT_BACKDATE_SECONDS: u64 = 30;

/// A validity period, in Unix seconds.
#[derive(Clone, Copy)]
pub(crate) struct Validity {
    pub not_before: u64,
    pub not_after: u64,
}

/// The contents of a certificate that do not depend on its issuer.
pub(crate) struct Template<'a> {
    pub serial: Serial,
    /// The encoded name.
    pub subject: &'a [u8],
    /// The encoded SubjectPublicKeyInfo.
    pub public_key: &'a [u8],
    pub validity: Validity,
    pub extensions: ExtensionList,
}

/// Returns a random serial number, which is the same each time the request is planned.
pub(crate) fn new_serial(request: &mut Request<'_>) -> Serial {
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
}
