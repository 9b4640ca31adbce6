//! Logs in with a client certificate, and renews the tokens of such logins.

use aws_lc_rs::digest::{SHA256, digest};
use prost::Message;
use tenure_core::{
    request_error::RequestError,
    token::{TokenError, TokenPrecondition},
    types::Meta,
};

use super::{
    certificate::{Certificate, decimal, extension_text},
    client::{Accepted, Client, Rejection},
    config::Config,
    crl::Crls,
    role::Role,
};
use crate::{
    backend::{Login, Reply},
    errors::UNREACHABLE,
    fields::{Field, FieldKind},
    limits::CERT_SLOW_ROLES_MIN,
    request::Request,
    x509::serial::colon_hex,
};

pub(super) const NAME: Field = Field::new(
    "name",
    FieldKind::Text,
    "Role to log in with. Defaults to the first role, by name, that accepts the certificate.",
);

/// The length at which an error message cuts off a common name.
const NAME_CHARS_SHOWN: usize = 128;

/// The data stored with a token for renewal.
#[derive(prost::Message)]
struct Renewal {
    #[prost(string, tag = "1")]
    role: String,
    #[prost(string, tag = "2")]
    alias: String,
    /// The SHA-256 hash of the client's certificate.
    #[prost(bytes = "vec", tag = "3")]
    fingerprint: Vec<u8>,
    /// The serial numbers of the chain.
    #[prost(bytes = "vec", repeated, tag = "4")]
    serials: Vec<Vec<u8>>,
    /// The client's certificate and its issuer, if the role checked OCSP at login.
    #[prost(bytes = "vec", repeated, tag = "5")]
    ocsp_chain: Vec<Vec<u8>>,
}

pub(super) fn log_in(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = Config::load(request)?;
    let client = Client::from_request(request)
        .map_err(|rejection| login_error(request, &config, rejection))?;

    let name = request.text(&NAME)?.unwrap_or_default().to_lowercase();
    let roles = if name.is_empty() {
        all_roles(request)?
    } else {
        Vec::from_iter(request.get::<Role>(&name)?.map(|role| (name, role)))
    };

    let crls = Crls::load(request)?;
    let mut most_specific = client.untrusted();
    for (name, role) in roles {
        match client.verify(request, &role, &crls)? {
            Ok(accepted) => {
                return Ok(Reply {
                    login: Some(new_login(&config, name, &role, &client.leaf, accepted)?),
                    ..Reply::default()
                });
            }
            // A later role that does not check OCSP must not override this one.
            Err(rejection @ (Rejection::Ocsp(_) | Rejection::OcspRevoked)) => {
                return Err(login_error(request, &config, rejection));
            }
            Err(rejection) => most_specific = most_specific.max(rejection),
        }
    }

    Err(login_error(request, &config, most_specific))
}

/// Returns every role, ordered by name.
fn all_roles(request: &Request<'_>) -> Result<Vec<(String, Role)>, RequestError> {
    if request.has_at_least::<Role>(None, CERT_SLOW_ROLES_MIN)? {
        request.begin_slow_plan()?;
    }

    request.all_records()
}

fn login_error(request: &Request<'_>, config: &Config, rejection: Rejection) -> RequestError {
    let leaf = request
        .context
        .client_certificates
        .first()
        .filter(|_| config.failure_metadata);
    RequestError::invalid(match leaf.and_then(|der| Certificate::parse(der)) {
        Some(leaf) => format!(
            "{rejection} (common_name {:?}, serial_number {})",
            leaf.common_name()
                .chars()
                .take(NAME_CHARS_SHOWN)
                .collect::<String>(),
            decimal(leaf.serial())
        ),
        None => rejection.to_string(),
    })
}

fn new_login(
    config: &Config,
    role_name: String,
    role: &Role,
    leaf: &Certificate<'_>,
    accepted: Accepted,
) -> Result<Login, RequestError> {
    let mut token_params = role.token.to_params()?;
    token_params.display_name.clone_from(&role.display_name);
    token_params.meta = metadata(&role_name, role, leaf)?;
    if config.alias_metadata {
        token_params.alias_meta = token_params.meta.clone();
    }

    let renewal = Renewal {
        role: role_name,
        alias: alias(leaf)?,
        fingerprint: fingerprint(leaf.der),
        serials: accepted.serials,
        ocsp_chain: match accepted.ocsp_issuer {
            Some(issuer) => vec![leaf.der.to_vec(), issuer],
            None => Vec::new(),
        },
    };

    Ok(Login {
        renewal: renewal.encode_to_vec(),
        alias: renewal.alias,
        token_params,
    })
}

/// Returns the name of the entity alias: the common name or, as SPIFFE certificates often have
/// none, the first subject alternative name.
fn alias(leaf: &Certificate<'_>) -> Result<String, RequestError> {
    let common_name = leaf.common_name();
    let mut names = [&common_name]
        .into_iter()
        .chain(&leaf.uris)
        .chain(&leaf.dns_names)
        .chain(&leaf.emails);
    let problem = "the certificate has no common name, URI, DNS name or email address to name its \
                   entity alias";
    names
        .find(|name| !name.is_empty())
        .cloned()
        .ok_or_else(|| RequestError::invalid(problem))
}

fn metadata(role_name: &str, role: &Role, leaf: &Certificate<'_>) -> Result<Meta, RequestError> {
    let key_id = |id: Option<&[u8]>| colon_hex(id.unwrap_or_default());
    let standard = [
        ("cert_name", role_name.to_owned()),
        ("common_name", leaf.common_name()),
        ("serial_number", decimal(leaf.serial())),
        ("subject_key_id", key_id(leaf.fields.extensions.key_id())),
        (
            "authority_key_id",
            key_id(leaf.fields.extensions.authority_key_id()),
        ),
    ];
    let standard = standard.map(|(key, value)| (key.to_owned(), value));

    let extensions = role.allowed_metadata_extensions.iter().filter_map(|oid| {
        let text = extension_text(leaf.extension(oid)?).unwrap_or_default();
        Some((oid.replace('.', "-"), text))
    });

    Meta::new(standard.into_iter().chain(extensions)).map_err(|error| {
        let field = Role::FIELD.allowed_metadata_extensions.name;
        RequestError::invalid(format!(
            "the certificate's common name, or an extension in {field}, does not fit in the \
             token's metadata: {error}"
        ))
    })
}

fn fingerprint(der: &[u8]) -> Vec<u8> {
    digest(&SHA256, der).as_ref().to_vec()
}

/// Renews a token. The caller must present the certificate of the login, and the role must still
/// accept it. With `disable_binding`, only revocation is checked.
pub(super) fn renew(request: &mut Request<'_>, renewal: &[u8]) -> Result<Login, RequestError> {
    let not_renewable = || RequestError::from(TokenError::from(TokenPrecondition::NoLogin));
    let stored = Renewal::decode(renewal).map_err(|_| not_renewable())?;
    let role = request
        .get::<Role>(&stored.role)?
        .ok_or_else(not_renewable)?;

    let crls = Crls::load(request)?;
    let presented = request.context.client_certificates.first();
    let rejection = if Config::load(request)?.disable_binding {
        check_revocation(request, &role, &crls, &stored)?
    } else if presented.is_some_and(|der| fingerprint(der) == stored.fingerprint) {
        match Client::from_request(request) {
            Ok(client) => client.verify(request, &role, &crls)?.err(),
            Err(rejection) => Some(rejection),
        }
    } else {
        return Err(not_renewable().with_message(
            "the token can be renewed only with the TLS client certificate that it was issued \
             for; present that certificate, or log in again",
        ));
    };

    match rejection {
        // The client should try again, because the responder may recover before the token expires.
        Some(rejection @ Rejection::Ocsp(_)) => {
            Err(UNREACHABLE.with_message(rejection.to_string()))
        }
        Some(Rejection::SearchLimit) => {
            Err(RequestError::invalid(Rejection::SearchLimit.to_string()))
        }
        Some(rejection) => Err(not_renewable().with_message(rejection.to_string())),
        None => Ok(Login {
            alias: stored.alias,
            token_params: role.token.to_params()?,
            renewal: renewal.to_vec(),
        }),
    }
}

/// Checks whether the chain of a past login has been revoked.
fn check_revocation(
    request: &mut Request<'_>,
    role: &Role,
    crls: &Crls,
    stored: &Renewal,
) -> Result<Option<Rejection>, RequestError> {
    for serial in &stored.serials {
        if crls.contains(request, serial)? {
            return Ok(Some(Rejection::Revoked));
        }
    }
    let mut chain = stored.ocsp_chain.iter().map(|der| Certificate::parse(der));
    let status = match chain.next().flatten() {
        Some(leaf) => role
            .ocsp
            .status(request, &leaf, chain.next().flatten().as_ref())?,
        None if role.ocsp.enabled => {
            let problem = "the token was issued without an OCSP check; log in again";
            return Ok(Some(Rejection::Invalid(problem)));
        }
        None => return Ok(None),
    };
    Ok(Rejection::from_status(status))
}
