//! Builds a leaf certificate from values that its caller has checked. It reads no request field.

use der::oid::db::rfc5280;
use tenure_core::request_error::RequestError;

use super::{
    extensions::ExtensionList,
    names::Names,
    policies,
    public_key::PublicKey,
    role::Role,
    signer::{Signer, Template, new_serial},
    validity::Validity,
};
use crate::request::Request;

/// A leaf certificate that is being issued.
pub(super) struct Leaf<'a> {
    pub role: &'a Role,
    pub signer: Signer<'a>,
    pub validity: Validity,
    pub warnings: Vec<String>,
}

impl Leaf<'_> {
    /// Returns the encoded subject and the extensions. Only the names come from the caller.
    pub fn contents(
        &self,
        names: &Names,
        key: PublicKey<'_>,
    ) -> Result<(Vec<u8>, ExtensionList), RequestError> {
        let subject = names.subject(self.role.organization());
        let mut extensions = ExtensionList::default();
        extensions.set_usages(&self.role.usages()?);
        if self.role.basic_constraints_valid_for_non_ca {
            extensions.set_not_ca();
        }
        extensions.set_key_id(&key.id());
        extensions.set_alt_names(&subject, &names.alt.encode());
        let policies = policies::encode(&self.role.policy_identifiers)?;
        extensions.set_list(&rfc5280::ID_CE_CERTIFICATE_POLICIES, false, &policies);
        Ok((subject, extensions))
    }

    pub fn template<'t>(
        &self,
        request: &mut Request<'_>,
        (subject, public_key): (&'t [u8], &'t [u8]),
        extensions: ExtensionList,
    ) -> Template<'t> {
        Template {
            serial: new_serial(request),
            subject,
            public_key,
            validity: self.validity,
            extensions,
        }
    }
}
