//! The Kubernetes auth configuration, which determines how tokens are verified.

use serde_json::json;
use tenure_core::{
    cluster_version::is_at_least, request_error::RequestError, types::ClusterVersion,
};

use super::{claims::Claims, signature};
use crate::{
    backend::Reply,
    errors::{LOGIN_DENIED, NOT_FOUND},
    fields::{Field, FieldKind},
    https_server,
    limits::KUBERNETES_KEYS_MAX,
    records::Record,
    request::Request,
};

const HOST: Field = Field::new(
    "kubernetes_host",
    FieldKind::Text,
    "URL of the Kubernetes API server, such as https://host:port. If omitted, tokens are \
     verified only with pem_keys.",
);
const CA_CERT: Field = Field::new(
    "kubernetes_ca_cert",
    FieldKind::Text,
    "PEM-encoded CA certificates for verifying the API server. Defaults to the CA \
     certificate of Tenure's pod, or else the system trust store.",
);
const REVIEWER: Field = Field::new(
    "token_reviewer_jwt",
    FieldKind::Text,
    "Service account token for calling the TokenReview API. Defaults to the token of \
     Tenure's pod, or else the token under review.",
)
.secret();
const KEYS: Field = Field::new(
    "pem_keys",
    FieldKind::StringList,
    "PEM-encoded public keys or certificates. If set, each token must be signed by one of them. \
     An entry may hold several.",
)
.restricts_unless_empty();
const ISSUER: Field = Field::new(
    "issuer",
    FieldKind::Text,
    "Required issuer of tokens, if disable_iss_validation is false. Defaults to \
     kubernetes/serviceaccount.",
);
const DISABLE_ISS_VALIDATION: Field = Field::new(
    "disable_iss_validation",
    FieldKind::Bool,
    "Whether to skip the issuer check. Defaults to true, because Kubernetes validates its \
     own tokens.",
);
const DISABLE_LOCAL_CA_JWT: Field = Field::new(
    "disable_local_ca_jwt",
    FieldKind::Bool,
    "If true, the CA certificate and service account token of Tenure's pod are not used.",
);

pub(super) const FIELDS: &[Field] = &[
    HOST,
    CA_CERT,
    REVIEWER,
    KEYS,
    ISSUER,
    DISABLE_ISS_VALIDATION,
    DISABLE_LOCAL_CA_JWT,
];

/// The issuer of legacy Secret-based tokens.
const ISSUER_DEFAULT: &str = "kubernetes/serviceaccount";

/// The configuration.
#[derive(prost::Message)]
#[prost(skip_debug)]
pub(super) struct Config {
    /// The API server's URL. If empty, only the keys verify tokens.
    #[prost(string, tag = "1")]
    pub host: String,
    #[prost(string, tag = "2")]
    pub ca_certificates: String,
    #[prost(string, tag = "3")]
    pub reviewer_jwt: String,
    #[prost(string, repeated, tag = "4")]
    pub keys: Vec<String>,
    #[prost(string, tag = "5")]
    issuer: String,
    #[prost(bool, tag = "6")]
    checks_issuer: bool,
    #[prost(bool, tag = "7")]
    pub disable_local_ca_jwt: bool,
    /// `kubernetes_host` as it was written, if that differs from `host`. Since cluster version 3.
    #[prost(string, optional, tag = "8")]
    written_host: Option<String>,
}

impl Record for Config {
    const KIND: u8 = 0;
}

impl Config {
    pub fn check_issuer(&self, claims: &Claims) -> Result<(), RequestError> {
        let issuer = match self.issuer.as_str() {
            "" => ISSUER_DEFAULT,
            issuer => issuer,
        };
        match !self.checks_issuer || claims.issuer == issuer {
            true => Ok(()),
            false => {
                Err(LOGIN_DENIED
                    .with_cause("the token's issuer does not match the configured issuer"))
            }
        }
    }
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = request.get::<Config>("")?.ok_or(NOT_FOUND)?;
    let data = json!({
        HOST.name: config.written_host.unwrap_or(config.host),
        CA_CERT.name: config.ca_certificates,
        KEYS.name: config.keys,
        ISSUER.name: config.issuer,
        DISABLE_ISS_VALIDATION.name: !config.checks_issuer,
        DISABLE_LOCAL_CA_JWT.name: config.disable_local_ca_jwt,
        "token_reviewer_jwt_set": !config.reviewer_jwt.is_empty(),
    });
    Ok(Reply::json(data.to_string()))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let text = |field| Ok::<_, RequestError>(request.text(field)?.unwrap_or_default());
    let keys = request.string_list(&KEYS)?.unwrap_or_default();
    if signature::pem_blocks(&keys).count() > KUBERNETES_KEYS_MAX {
        let problem = format!("must contain at most {KUBERNETES_KEYS_MAX} keys");
        return Err(RequestError::argument(KEYS.name, problem));
    }
    if signature::pem_blocks(&keys).any(|pem| signature::parse_public_key(pem).is_none()) {
        let problem =
            "must contain only PEM-encoded RSA, ECDSA or Ed25519 public keys or certificates";
        return Err(RequestError::argument(KEYS.name, problem));
    }
    let written_host = text(&HOST)?;
    let mut config = Config {
        written_host: None,
        host: match written_host.as_str() {
            "" if keys.is_empty() => {
                let problem = "is required unless pem_keys is set";
                return Err(RequestError::argument(HOST.name, problem));
            }
            "" => String::new(),
            host => https_server::url(&HOST, host)?,
        },
        ca_certificates: https_server::ca_certificates(&CA_CERT, text(&CA_CERT)?)?,
        reviewer_jwt: text(&REVIEWER)?.trim().to_owned(),
        keys,
        issuer: text(&ISSUER)?,
        checks_issuer: !request.boolean(&DISABLE_ISS_VALIDATION)?.unwrap_or(true),
        disable_local_ca_jwt: request.boolean(&DISABLE_LOCAL_CA_JWT)?.unwrap_or_default(),
    };
    if written_host != config.host && is_at_least(request.context.view, ClusterVersion::V3) {
        config.written_host = Some(written_host);
    }
    if !config.reviewer_jwt.chars().all(|c| c.is_ascii_graphic()) {
        return Err(RequestError::argument(
            REVIEWER.name,
            "is not a valid token",
        ));
    }
    request.put("", &config)?;
    Ok(Reply::default())
}
