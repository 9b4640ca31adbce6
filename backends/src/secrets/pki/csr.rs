//! Takes the names and extensions from a certificate signing request (CSR).

use super::{
    asn1::{self, Element},
    certificate::Csr,
    extensions::ExtensionList,
    names::{AltNames, Names, OtherName},
};
pub(super) use crate::x509::csr::{CSR, LABEL, read, verify};
use crate::{
    request::Request,
    x509::{csr::invalid, name::URI, uri},
};
use der::oid::db::rfc5280;
use tenure_core::request_error::RequestError;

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
