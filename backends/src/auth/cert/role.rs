//! Cert auth roles: the trusted certificates, the constraints on clients, and their token settings.

use tenure_core::request_error::RequestError;

use super::{
    certificate::Bundle,
    constraints::{Constraints, is_oid},
    ocsp::OcspSettings,
};
use crate::{
    Comparison, Content,
    auth::token_fields::TokenFields,
    backend::Reply,
    declare::{Declared, record},
    errors::NOT_FOUND,
    fields::Field,
    limits::{CERT_METADATA_EXTENSIONS_MAX, CERT_TRUSTED_MAX},
    records::Record,
    request::{Request, Scope},
    x509::pem,
};

record! {
    /// A stored role.
    pub(super) struct Role {
        // Secret, so that a private key that is sent by mistake stays out of the audit log.
        /// PEM-encoded CA certificates to trust, or the one client certificate to accept. Required
        /// for a new role.
        #[prost(string, tag = 1)]
        pub certificate: String = Text.holds(Content::KeyFile).secret().unmasked().restricts(),
            readable();
        /// Display name of issued tokens. Defaults to the role's name.
        #[prost(string, tag = 2)]
        pub display_name: String = Text;
        /// OIDs of extensions to copy to the token's metadata. The key is the OID with dashes for
        /// dots.
        #[prost(string, repeated, tag = 4)]
        pub allowed_metadata_extensions: Vec<String> =
            StringList.compared_as(Comparison::OID).grants().restricts();
    }
    inputs {
        /// Role name, which some clients repeat here. The name in the path takes precedence.
        name = Text;
        /// Deprecated name of token_ttl.
        lease = Duration.compared_as(Comparison::AliasOf("token_ttl"));
    }
    groups {
        #[prost(message, required, tag = 3)]
        pub constraints: Constraints;
        #[prost(message, required, tag = 5)]
        pub ocsp: OcspSettings;
        #[prost(message, required, tag = 6)]
        pub token: TokenFields;
    }
    check = Self::check;
}

impl Record for Role {
    const KIND: u8 = 1;
}

impl Role {
    /// Returns the trusted certificates. Unless the first is a CA, it is the only one that may log
    /// in, and the others are its issuers.
    pub fn trusted(&self) -> Bundle {
        Bundle::decode(&self.certificate).unwrap_or_default()
    }

    fn check(&self, _: &Request<'_>) -> Result<(), RequestError> {
        check_certificates(&Self::FIELD.certificate, &self.certificate)?;
        if self
            .trusted()
            .parse()
            .iter()
            .flatten()
            .take(1)
            .any(|first| !first.is_ca() && !first.allows_client_auth())
        {
            let problem = "a certificate that is not a CA must allow TLS client authentication \
                           as an extended key usage";
            return Err(RequestError::argument(
                Self::FIELD.certificate.name,
                problem,
            ));
        }

        let oids = &self.allowed_metadata_extensions;
        if oids.len() > CERT_METADATA_EXTENSIONS_MAX || !oids.iter().all(|oid| is_oid(oid)) {
            let problem = format!(
                "must be a list of at most {CERT_METADATA_EXTENSIONS_MAX} OIDs, such as \
                 1.3.6.1.4.1.34380.1.1.13"
            );
            return Err(RequestError::argument(
                Self::FIELD.allowed_metadata_extensions.name,
                problem,
            ));
        }

        Ok(())
    }
}

/// Checks a field that must hold at least one PEM certificate.
pub(super) fn check_certificates(field: &Field, text: &str) -> Result<(), RequestError> {
    let bundle = Bundle::decode(text).unwrap_or_default();
    let problem = match bundle.parse() {
        // Reads return the field.
        _ if text.contains("PRIVATE KEY-----") => "must not contain a private key".to_owned(),
        Some(all) if all.len() > CERT_TRUSTED_MAX => {
            format!("must contain at most {CERT_TRUSTED_MAX} certificates")
        }
        Some(all) if !all.is_empty() => return check_labels(field, text, all.len()),
        _ => "failed to parse certificate: it must be a PEM-encoded X.509 certificate".to_owned(),
    };
    Err(RequestError::argument(field.name, problem))
}

/// Checks that `text` has no certificates besides the `used` ones that a [`Bundle`] reads.
fn check_labels(field: &Field, text: &str, used: usize) -> Result<(), RequestError> {
    if pem::read(field, text, |label| label.ends_with(pem::CERTIFICATE))?.len() == used {
        return Ok(());
    }

    let problem =
        "each certificate must start with BEGIN CERTIFICATE; convert it with openssl x509";
    Err(RequestError::argument(field.name, problem))
}

/// Returns the name in the path. The names of roles and CRLs are case-insensitive.
pub(super) fn name(scope: &Scope<'_>) -> String {
    scope.name("name")
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<Role>()
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role = request.get::<Role>(&name(request))?.ok_or(NOT_FOUND)?;
    Ok(role.to_reply())
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.delete::<Role>(&name(request));
    Ok(Reply::default())
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = name(request);
    let mut role = request.get(&name)?.unwrap_or_else(Role::with_defaults);
    role.token.update_ttl(request, &Role::FIELD.lease)?;
    role.update(request)?;
    if role.display_name.is_empty() {
        role.display_name.clone_from(&name);
    }
    request.put(&name, &role)?;
    Ok(Reply::default())
}
