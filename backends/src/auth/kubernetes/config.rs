//! The Kubernetes auth configuration, which determines how tokens are verified.

use serde_json::json;
use tenure_core::request_error::RequestError;

use super::{claims::Claims, signature};
use crate::{
    Comparison, Content, NodeResource,
    backend::Reply,
    declare::{Declared, record},
    errors::{LOGIN_DENIED, NOT_FOUND},
    fields::Field,
    https_server,
    kubernetes::{ApiServer, check_token},
    limits::KUBERNETES_KEYS_MAX,
    records::Record,
    request::Request,
};

/// The issuer of legacy Secret-based tokens.
const ISSUER_DEFAULT: &str = "kubernetes/serviceaccount";

record! {
    /// The configuration.
    pub(super) struct Config {
        /// URL of the Kubernetes API server, such as https://host:port. If omitted, tokens are
        /// verified only with pem_keys.
        #[prost(string, tag = 1)]
        pub host: String = Text.named("kubernetes_host").holds(Content::Url);
        /// PEM-encoded CA certificates for verifying the API server. Defaults to the CA certificate
        /// of Tenure's pod, or else the system trust store.
        #[prost(string, tag = 2)]
        pub ca_certificates: String =
            Text.named("kubernetes_ca_cert").holds(Content::KeyFile).restricts(),
            check(https_server::ca_certificates);
        /// Service account token for calling the TokenReview API. Defaults to the token of Tenure's
        /// pod, or else the token under review.
        #[prost(string, tag = 3)]
        pub reviewer_jwt: String =
            Text.named("token_reviewer_jwt").compared_as(Comparison::TRIMMED).secret().write_only(),
            check(check_token);
        /// PEM-encoded public keys or certificates. If set, each token must be signed by one of
        /// them. An entry may hold several.
        #[prost(string, repeated, tag = 4)]
        pub keys: Vec<String> =
            StringList.named("pem_keys").holds(Content::KeyFile).restricts_unless_empty(),
            check(check_keys);
        /// Required issuer of tokens, if disable_iss_validation is false. Defaults to
        /// kubernetes/serviceaccount.
        #[prost(string, tag = 5)]
        issuer: String = Text.restricts();
        /// Whether to skip the issuer check, because Kubernetes validates its own tokens.
        #[prost(bool, tag = 6)]
        checks_issuer: bool = Bool.named("disable_iss_validation").default("true").restricts(),
            inverted();
        /// If true, the CA certificate and service account token of Tenure's pod are not used.
        /// They are never used outside the root namespace.
        #[prost(bool, tag = 7)]
        pub disable_local_ca_jwt: bool = Bool;
    }
    internal {
        /// `kubernetes_host` as it was written, if that differs from `host`.
        #[prost(string, optional, tag = 8)]
        written_host: Option<String>;
    }
}

impl Record for Config {
    const KIND: u8 = 0;
}

impl Config {
    /// Returns the API server, with the defaults from Tenure's own pod.
    pub fn api_server<'a, 'r: 'a>(
        &'a self,
        request: &Request<'r>,
    ) -> Result<ApiServer<'a>, RequestError> {
        let pod = match request.node_access() {
            Some(node) if !self.disable_local_ca_jwt => request.service_account(node)?,
            _ => None,
        };

        let configured = ApiServer {
            host: &self.host,
            ca_certificates: &self.ca_certificates,
            token: &self.reviewer_jwt,
        };
        Ok(configured.with_defaults(pod))
    }

    /// Returns whether any setting is left to the defaults from Tenure's pod.
    fn relies_on_pod(&self) -> bool {
        let has_defaults = self.ca_certificates.is_empty() || self.reviewer_jwt.is_empty();
        has_defaults && !self.host.is_empty() && !self.disable_local_ca_jwt
    }

    pub fn check_issuer(&self, claims: &Claims) -> Result<(), RequestError> {
        let issuer = match self.issuer.as_str() {
            "" => ISSUER_DEFAULT,
            issuer => issuer,
        };
        if !self.checks_issuer || claims.issuer == issuer {
            Ok(())
        } else {
            Err(LOGIN_DENIED.with_cause("the token's issuer does not match the configured issuer"))
        }
    }
}

fn check_keys(field: &Field, keys: Vec<String>) -> Result<Vec<String>, RequestError> {
    if signature::pem_blocks(&keys).count() > KUBERNETES_KEYS_MAX {
        let problem = format!("must contain at most {KUBERNETES_KEYS_MAX} keys");
        return Err(RequestError::argument(field.name, problem));
    }
    let is_valid =
        |pem| signature::parse_public_key(pem).is_some() && tenure_pem::decode(pem).is_ok();
    if !signature::pem_blocks(&keys).all(is_valid) {
        let problem =
            "must contain only PEM-encoded RSA, ECDSA or Ed25519 public keys or certificates";
        return Err(RequestError::argument(field.name, problem));
    }
    Ok(keys)
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut config = request.get::<Config>("")?.ok_or(NOT_FOUND)?;
    if let Some(host) = config.written_host.take() {
        config.host = host;
    }
    let mut data = config.to_json();
    data["token_reviewer_jwt_set"] = json!(!config.reviewer_jwt.is_empty());
    Ok(Reply::json(data.to_string()))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut config = Config::with_defaults();
    config.update(request)?;

    let written_host = std::mem::take(&mut config.host);
    if !written_host.is_empty() {
        config.host = https_server::url(&Config::FIELD.host, &written_host)?;
    } else if config.keys.is_empty() {
        let problem = "is required unless pem_keys is set";
        return Err(RequestError::argument(Config::FIELD.host.name, problem));
    }
    if written_host != config.host {
        config.written_host = Some(written_host);
    }

    request.put("", &config)?;

    // This is not an error, because logins then work as on a node outside Kubernetes.
    let problem = NodeResource::ServiceAccount
        .require(request.node_access())
        .err();
    Ok(Reply {
        warnings: Vec::from_iter(problem.filter(|_| config.relies_on_pod())),
        ..Reply::default()
    })
}
