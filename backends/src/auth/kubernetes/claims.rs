//! The claims of a service account token.

use serde_json::Value;
use tenure_core::{
    request_error::RequestError,
    types::{Ttl, UnixMillis},
};

use crate::{errors::LOGIN_DENIED, jose::jws, limits::CLOCK_SKEW_SECONDS_MAX};

/// The identity of a Kubernetes service account.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ServiceAccount {
    /// The namespace.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// The name within the namespace.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The UID. An account that is recreated with the same name gets a new one.
    #[prost(string, tag = "3")]
    pub uid: String,
    /// The name of the Secret that holds the token, if any.
    #[prost(string, tag = "4")]
    pub secret: String,
}

/// The claims of a token.
pub struct Claims {
    /// The token's service account.
    pub account: ServiceAccount,
    /// The `aud` claim.
    pub audiences: Vec<String>,
    /// The `iss` claim.
    pub issuer: String,
    /// The `nbf` and `exp` claims, if present.
    not_before: Option<Seconds>,
    expires: Option<Seconds>,
}

/// A Unix time in seconds, or `None` if the claim is malformed.
type Seconds = Option<u64>;

/// Parses a token's claims without verifying its signature. The caller must review the token with
/// Kubernetes before trusting them.
pub fn parse_unverified(jwt: &str) -> Option<Claims> {
    let is_compact = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    Claims::read(&jws::unverified_claims(jwt).filter(|_| jwt.chars().all(is_compact))?)
}

impl Claims {
    /// Parses the claims. Projected tokens nest them under `kubernetes.io`; legacy Secret tokens
    /// use flat names.
    pub fn read(claims: &Value) -> Option<Self> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let nested = &claims["kubernetes.io"];
        let account = if nested.is_object() {
            ServiceAccount {
                namespace: text(&nested["namespace"]),
                name: text(&nested["serviceaccount"]["name"]),
                uid: text(&nested["serviceaccount"]["uid"]),
                secret: text(&nested["secret"]["name"]),
            }
        } else {
            ServiceAccount {
                namespace: text(&claims["kubernetes.io/serviceaccount/namespace"]),
                name: text(&claims["kubernetes.io/serviceaccount/service-account.name"]),
                uid: text(&claims["kubernetes.io/serviceaccount/service-account.uid"]),
                secret: text(&claims["kubernetes.io/serviceaccount/secret.name"]),
            }
        };

        let is_complete = [&account.namespace, &account.name, &account.uid]
            .iter()
            .all(|part| !part.is_empty());
        let time = |name| claims.get(name).map(seconds);
        is_complete.then(|| Self {
            account,
            audiences: match &claims["aud"] {
                Value::Array(all) => all.iter().map(text).collect(),
                Value::String(one) => vec![one.clone()],
                _ => Vec::new(),
            },
            issuer: text(&claims["iss"]),
            not_before: time("nbf"),
            expires: time("exp"),
        })
    }

    /// Checks the token's validity period, for tokens that Kubernetes does not review. A token
    /// without an expiry time is rejected, because it would stay valid after its account is
    /// deleted.
    pub fn check_times(&self, now: UnixMillis) -> Result<(), RequestError> {
        let skew = Ttl::from_seconds(CLOCK_SKEW_SECONDS_MAX).unwrap_or(Ttl::ZERO);
        let to_millis = |seconds: u64| UnixMillis::new(seconds.saturating_mul(1_000));
        let has_begun = match self.not_before {
            None => true,
            Some(time) => time.is_some_and(|time| to_millis(time) <= now.saturating_add(skew)),
        };
        let is_unexpired = self
            .expires
            .flatten()
            .is_some_and(|time| now < to_millis(time).saturating_add(skew));
        if has_begun && is_unexpired {
            Ok(())
        } else {
            Err(LOGIN_DENIED.with_cause(
                "the service account token has expired, is not yet valid, or has no \
                         expiry time",
            ))
        }
    }
}

/// Parses a time claim, which some issuers write as a floating-point number.
fn seconds(time: &Value) -> Seconds {
    let whole = time.as_f64().filter(|time| (0.0..1e15).contains(time));
    time.as_u64().or(whole.map(|time| time as u64))
}
