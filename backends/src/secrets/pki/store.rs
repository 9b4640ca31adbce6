//! The stored configuration, issuers, keys and certificates.
//!
//! Record kinds 1 to 15 belong to issuing, 16 to 22 to revocation, and those from 23 to ACME.

use std::collections::BTreeMap;

use serde_json::json;
use tenure_core::{request_error::RequestError, token::ErrorKind};

use super::{
    certificate::Certificate,
    private_key::KeyPair,
    public_key::{Algorithm, Hash},
    serial::Serial,
    syntax,
};
pub(super) use crate::x509::MALFORMED;
use crate::{
    Comparison, Content,
    declare::record,
    fields::Field,
    records::Record,
    request::{Request, Scope},
};

/// The reference to the default issuer or key.
pub(super) const DEFAULT: &str = "default";
/// Terraform's provider matches these two messages.
pub(super) const NO_SUCH_ISSUER: RequestError = RequestError::new(
    ErrorKind::NotFound,
    "PKI_REFERENCE_NOT_FOUND",
    "unable to find PKI issuer for reference",
);
pub(super) const NO_SUCH_KEY: RequestError = RequestError::new(
    ErrorKind::NotFound,
    "PKI_REFERENCE_NOT_FOUND",
    "unable to find PKI key for reference",
);
const CONFIG: &str = "config";

record! {
    /// The mount's settings, and the index of its issuers and keys.
    #[derive(Clone, PartialEq)]
    pub(super) struct Config {
        /// Make each new issuer that has a key the default.
        #[prost(bool, tag = 5)]
        pub default_follows_latest_issuer: bool = Bool;
        /// The mount's URL, for `{{cluster_path}}`.
        #[prost(string, tag = 7)]
        pub cluster_path: String = Text.named("path").holds(Content::Url), check(url_or_empty);
        /// The URL of a mirror of the mount's public data, for `{{cluster_aia_path}}`.
        #[prost(string, tag = 8)]
        pub cluster_aia_path: String =
            Text.named("aia_path").holds(Content::Url), check(url_or_empty);
    }
    internal {
        /// The name of each issuer, by ID. A name may be empty.
        #[prost(btree_map = "string, string", tag = 1)]
        pub issuers: BTreeMap<String, String>;
        /// The name of each key, by ID. A name may be empty.
        #[prost(btree_map = "string, string", tag = 2)]
        pub keys: BTreeMap<String, String>;
        /// The ID of the default issuer, or empty.
        #[prost(string, tag = 3)]
        pub default_issuer: String;
        /// The ID of the default key, or empty.
        #[prost(string, tag = 4)]
        pub default_key: String;
        #[prost(message, required, tag = 6)]
        pub urls: Urls;
    }
}

fn url_or_empty(field: &Field, text: String) -> Result<String, RequestError> {
    if text.is_empty() || syntax::is_url(&text) {
        Ok(text)
    } else {
        Err(RequestError::argument(field.name, "must be a valid URL"))
    }
}

impl Record for Config {
    const KIND: u8 = 1;
}

record! {
    /// The URLs that certificates name.
    #[derive(Clone, PartialEq)]
    pub(super) struct Urls {
        /// URLs of the issuer's certificate.
        #[prost(string, repeated, tag = 1)]
        pub issuing_certificates: Vec<String> =
            StringList.holds(Content::Url).cleared_by_null();
        /// URLs of the CRL.
        #[prost(string, repeated, tag = 2)]
        pub crl_distribution_points: Vec<String> =
            StringList.holds(Content::Url).cleared_by_null();
        /// URLs of the OCSP responder.
        #[prost(string, repeated, tag = 3)]
        pub ocsp_servers: Vec<String> =
            StringList.holds(Content::Url).cleared_by_null();
        /// URLs of the delta CRL.
        #[prost(string, repeated, tag = 4)]
        pub delta_crl_distribution_points: Vec<String> =
            StringList.holds(Content::Url).cleared_by_null();
    }
    internal {
        /// The mount and its issuers have different request fields for this.
        #[prost(bool, tag = 5)]
        pub enable_templating: bool;
    }
}

record! {
    /// A CA certificate and its settings, stored under its ID. Its name is in [`Config::issuers`].
    /// `manual_chain` is stored as IDs, and `revocation_signature_algorithm` as the name of an
    /// [`Algorithm`].
    #[derive(Clone, PartialEq)]
    pub(super) struct Issuer {
        /// What happens to a certificate that would outlive the issuer. `err` rejects a leaf and
        /// shortens an intermediate; `always_enforce_err` rejects both.
        #[prost(string, tag = 9)]
        pub leaf_not_after_behavior: String =
            Choice(&["err", "truncate", "permit", "always_enforce_err"])
                .default(r#""err""#).restricts();
        /// The issuers of the CA chain, starting with `self`. By default, the chain is built from
        /// all issuers.
        #[prost(string, repeated, tag = 5)]
        pub manual_chain: Vec<String> =
            StringList, show(|chain, _| json!((!chain.is_empty()).then_some(chain)));
        /// The signature algorithm of CRLs and OCSP responses, such as `SHA384WithRSA`.
        #[prost(string, tag = 10)]
        pub revocation_signature_algorithm: String = Text;
    }
    inputs {
        /// A name for the issuer, which can be used in place of its ID.
        issuer_name = Text;
        /// Any of `read-only`, `issuing-certificates`, `crl-signing` and `ocsp-signing`. Defaults
        /// to all.
        usage = StringList.compared_as(Comparison::ANY_CASE).restricts();
        /// Replace `{{issuer_id}}`, `{{cluster_path}}` and `{{cluster_aia_path}}` in the URLs.
        enable_aia_url_templating = Bool;
    }
    groups {
        /// URLs that replace those of the mount, unless all are empty.
        #[prost(message, required, tag = 11)]
        pub urls: Urls;
    }
    internal {
        #[prost(string, tag = 1)]
        pub id: String;
        /// The DER encoding of the certificate.
        #[prost(bytes = "vec", tag = 2)]
        pub certificate: Vec<u8>;
        /// The ID of the private key, or empty if the mount does not have it.
        #[prost(string, tag = 3)]
        pub key_id: String;
        /// The IDs of the other issuers in the CA chain, nearest first.
        #[prost(string, repeated, tag = 4)]
        pub chain: Vec<String>;
        #[prost(bool, tag = 6)]
        pub issues_certificates: bool;
        #[prost(bool, tag = 7)]
        pub signs_crls: bool;
        #[prost(bool, tag = 8)]
        pub signs_ocsp: bool;
        /// When the issuer was revoked, in Unix milliseconds, or 0.
        #[prost(uint64, tag = 12)]
        pub revoked_at_ms: u64;
        /// The IDs of the other issuers whose key signed this certificate.
        #[prost(string, repeated, tag = 13)]
        pub parents: Vec<String>;
    }
}

impl Record for Issuer {
    const KIND: u8 = 2;
}

/// A CA's private key, stored under its ID. Its name is in [`Config::keys`].
impl Record for KeyPair {
    const KIND: u8 = 3;
}

/// An issued certificate, stored under its serial number.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StoredCertificate {
    #[prost(bytes = "vec", tag = "1")]
    pub der: Vec<u8>,
    /// The ID of the issuer that signed it. That issuer may have been deleted since.
    #[prost(string, tag = "2")]
    pub issuer_id: String,
    /// The expiry time, in Unix seconds.
    #[prost(uint64, tag = "3")]
    pub not_after: u64,
    /// The ID of the ACME account that ordered it, or empty.
    #[prost(string, tag = "4")]
    pub acme_account: String,
}

impl Record for StoredCertificate {
    const KIND: u8 = 4;
}

/// The record kind of roles.
pub(super) const ROLE_KIND: u8 = 5;

impl Config {
    pub fn load(scope: &Scope<'_>) -> Result<Self, RequestError> {
        Ok(scope.get(CONFIG)?.unwrap_or_default())
    }

    pub fn save(&self, request: &mut Request<'_>) -> Result<(), RequestError> {
        request.put(CONFIG, self)
    }

    /// Returns the ID of the issuer that `default`, an ID or a name refers to.
    pub fn issuer_id(&self, reference: &str) -> Option<&str> {
        resolve(&self.issuers, &self.default_issuer, reference)
    }

    /// Returns the ID of the key that `default`, an ID or a name refers to.
    pub fn key_id(&self, reference: &str) -> Option<&str> {
        resolve(&self.keys, &self.default_key, reference)
    }

    pub fn issuer_name(&self, id: &str) -> &str {
        self.issuers.get(id).map_or("", String::as_str)
    }

    /// Returns the issuer that `default`, an ID or a name refers to.
    pub fn issuer(&self, scope: &Scope<'_>, reference: &str) -> Result<Issuer, RequestError> {
        match self.issuer_id(reference) {
            Some(id) => Issuer::load(scope, id),
            None if reference == DEFAULT => Err(RequestError::invalid(
                // The last phrase is Vault's.
                "no default issuer is configured; generate or import a CA, or set config/issuers \
                 (no default issuer currently configured)",
            )),
            None => Err(RequestError::argument("issuer_ref", NO_SUCH_ISSUER.message)),
        }
    }

    /// Returns all issuers, ordered by ID.
    pub fn all_issuers(&self, scope: &Scope<'_>) -> Result<Vec<Issuer>, RequestError> {
        self.issuers
            .keys()
            .map(|id| Issuer::load(scope, id))
            .collect()
    }
}

fn resolve<'a>(
    names: &'a BTreeMap<String, String>,
    default: &str,
    reference: &str,
) -> Option<&'a str> {
    let found = match reference {
        "" => None,
        DEFAULT => names.get_key_value(default),
        _ => names
            .get_key_value(reference)
            .or_else(|| names.iter().find(|(_, name)| *name == reference)),
    };
    found.map(|(id, _)| id.as_str())
}

impl Issuer {
    /// Loads an issuer that the configuration or another issuer names.
    pub fn load(scope: &Scope<'_>, id: &str) -> Result<Self, RequestError> {
        scope.get(id)?.ok_or(MALFORMED)
    }

    pub fn parse(&self) -> Result<Certificate<'_>, RequestError> {
        Certificate::parse(&self.certificate).ok_or(MALFORMED)
    }

    /// Returns the issuer's private key.
    pub fn key(&self, scope: &Scope<'_>) -> Result<KeyPair, RequestError> {
        if self.key_id.is_empty() {
            let message = "the issuer cannot sign, because its private key has not been imported";
            return Err(RequestError::invalid(message));
        }
        scope.get(&self.key_id)?.ok_or(MALFORMED)
    }

    /// Returns the DER certificates of the CA chain, starting with the issuer's own.
    pub fn ca_chain(&self, scope: &Scope<'_>) -> Result<Vec<Vec<u8>>, RequestError> {
        let mut chain = vec![self.certificate.clone()];
        for id in &self.chain {
            chain.push(Self::load(scope, id)?.certificate);
        }
        Ok(chain)
    }

    /// Returns the algorithm with which the issuer's key signs CRLs and OCSP responses.
    pub fn revocation_algorithm(&self, key: &KeyPair) -> Result<Algorithm, RequestError> {
        let default = Algorithm::for_key(key.public_key()?.kind, Hash::Sha256, false);
        Ok(Algorithm::from_name(&self.revocation_signature_algorithm).unwrap_or(default))
    }
}

impl StoredCertificate {
    pub fn load(scope: &Scope<'_>, serial: &Serial) -> Result<Option<Self>, RequestError> {
        scope.get(&serial.to_string())
    }

    pub fn save(&self, request: &mut Request<'_>, serial: &Serial) -> Result<(), RequestError> {
        request.put(&serial.to_string(), self)
    }
}
