//! Cert auth roles: the trusted certificates, the constraints on clients, and their token settings.

use serde_json::json;
use tenure_core::request_error::RequestError;

use super::{
    certificate::Bundle,
    constraints::{self, Constraints, is_oid},
    ocsp::{self, OcspSettings},
};
use crate::{
    auth::token_fields::TokenFields,
    backend::Reply,
    errors::NOT_FOUND,
    fields::{Field, FieldKind},
    limits::{CERT_METADATA_EXTENSIONS_MAX, CERT_TRUSTED_MAX},
    records::Record,
    request::{Request, Scope},
};

const NAME: Field = Field::new(
    "name",
    FieldKind::Text,
    "Role name, which some clients repeat here. The name in the path takes precedence.",
);
/// Secret, so that a private key that is sent by mistake stays out of the audit log.
const CERTIFICATE: Field = Field::new(
    "certificate",
    FieldKind::Text,
    "PEM-encoded CA certificates to trust, or the one client certificate to accept. Required for \
     a new role.",
)
.secret();
const DISPLAY_NAME: Field = Field::new(
    "display_name",
    FieldKind::Text,
    "Display name of issued tokens. Defaults to the role's name.",
);
pub(super) const METADATA_EXTENSIONS: Field = Field::new(
    "allowed_metadata_extensions",
    FieldKind::StringList,
    "OIDs of extensions to copy to the token's metadata. The key is the OID with dashes for dots.",
);
const LEASE: Field = Field::new(
    "lease",
    FieldKind::Duration,
    "Deprecated name of token_ttl.",
);

pub(super) const FIELDS: [Field; 20] = [
    NAME,
    CERTIFICATE,
    DISPLAY_NAME,
    constraints::COMMON_NAMES,
    constraints::DNS_NAMES,
    constraints::EMAILS,
    constraints::URIS,
    constraints::UNITS,
    constraints::ORGANIZATIONS,
    constraints::NAMES,
    constraints::EXTENSIONS,
    METADATA_EXTENSIONS,
    ocsp::ENABLED,
    ocsp::CA_CERTIFICATES,
    ocsp::SERVERS,
    ocsp::FAIL_OPEN,
    ocsp::QUERY_ALL,
    ocsp::MAX_AGE,
    ocsp::RETRIES,
    LEASE,
];

/// A stored role.
#[derive(prost::Message)]
pub(super) struct Role {
    /// The trusted certificates in PEM, as they were written.
    #[prost(string, tag = "1")]
    pub certificate: String,
    #[prost(string, tag = "2")]
    pub display_name: String,
    #[prost(message, required, tag = "3")]
    pub constraints: Constraints,
    #[prost(string, repeated, tag = "4")]
    pub metadata_extensions: Vec<String>,
    #[prost(message, required, tag = "5")]
    pub ocsp: OcspSettings,
    #[prost(message, required, tag = "6")]
    pub token: TokenFields,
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

    fn check(&self) -> Result<(), RequestError> {
        check_certificates(&CERTIFICATE, &self.certificate)?;
        if (self.trusted().parse().iter().flatten())
            .take(1)
            .any(|first| !first.is_ca() && !first.allows_client_auth())
        {
            let problem = "a certificate that is not a CA must allow TLS client authentication \
                           as an extended key usage";
            return Err(RequestError::argument(CERTIFICATE.name, problem));
        }
        let oids = &self.metadata_extensions;
        if oids.len() > CERT_METADATA_EXTENSIONS_MAX || !oids.iter().all(|oid| is_oid(oid)) {
            let problem = format!(
                "must be a list of at most {CERT_METADATA_EXTENSIONS_MAX} OIDs, such as \
                 1.3.6.1.4.1.34380.1.1.13"
            );
            return Err(RequestError::argument(METADATA_EXTENSIONS.name, problem));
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
        Some(all) if !all.is_empty() => return Ok(()),
        _ => "failed to parse certificate: it must be a PEM-encoded X.509 certificate".to_owned(),
    };
    Err(RequestError::argument(field.name, problem))
}

/// Returns the name in the path. The names of roles and CRLs are case-insensitive.
pub(super) fn name(scope: &Scope<'_>) -> String {
    scope.segment("name").to_lowercase()
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<Role>()
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role = request.get::<Role>(&name(request))?.ok_or(NOT_FOUND)?;
    let mut data = role.token.to_json();
    data[CERTIFICATE.name] = json!(role.certificate);
    data[DISPLAY_NAME.name] = json!(role.display_name);
    data[METADATA_EXTENSIONS.name] = json!(role.metadata_extensions);
    role.ocsp.add_to(&mut data);
    role.constraints.add_to(&mut data);
    Ok(Reply::json(data.to_string()))
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.delete::<Role>(&name(request));
    Ok(Reply::default())
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = name(request);
    let mut role = request.get::<Role>(&name)?.unwrap_or_default();
    for (field, stored) in [
        (CERTIFICATE, &mut role.certificate),
        (DISPLAY_NAME, &mut role.display_name),
    ] {
        if let Some(text) = request.text(&field)? {
            *stored = text;
        }
    }
    if role.display_name.is_empty() {
        role.display_name.clone_from(&name);
    }
    if let Some(oids) = request.string_list(&METADATA_EXTENSIONS)? {
        role.metadata_extensions = oids;
    }
    role.constraints.update(request)?;
    role.ocsp.update(request)?;
    role.token.update_ttl(request, &LEASE)?;
    role.token.update(request)?;
    role.check()?;
    request.put(&name, &role)?;
    Ok(Reply::default())
}
