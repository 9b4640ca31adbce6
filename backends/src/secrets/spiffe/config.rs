//! The mount's trust domain, and the settings of its keys.

use tenure_core::request_error::RequestError;

use super::{authority, name, trust::Trust};
use crate::{
    Content,
    backend::{Endpoint, Reply, Verb},
    declare::{Declared, record},
    errors::NOT_FOUND,
    fields::Field,
    jose::issuer,
    limits::SPIFFE_KEY_SECONDS_MIN,
    records::Record,
    request::{Request, Scope},
};

/// The name of the only record.
const NAME: &str = "config";

/// The algorithms that the JWT-SVID specification and Vault both allow.
pub(super) const ALGORITHMS: &[&str] = &["RS256", "RS384", "RS512", "ES256", "ES384", "ES512"];

const KEY_SECONDS_MAX: u64 = 10 * 365 * 24 * 3600;

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(Verb::Read, "config", read, "Read the configuration."),
    Endpoint {
        fields: Config::FIELDS,
        ..Endpoint::new(
            Verb::Write,
            "config",
            write,
            "Configure the trust domain. The first write generates its CA and its JWT key.",
        )
    },
];

record! {
    /// The stored configuration.
    pub(super) struct Config {
        /// The trust domain, such as `example.org`. The first write requires it, and it cannot
        /// change.
        #[prost(string, tag = 1)]
        pub trust_domain: String = Text, check(check_trust_domain);
        /// How often other verifiers should fetch the bundle. A new key is published three times
        /// as long before it signs. At most a tenth of `key_lifetime` and of `ca_lifetime`.
        #[prost(uint64, tag = 2)]
        pub bundle_refresh_hint: u64 = Duration.default("3600");
        /// How often the key that signs JWTs is replaced.
        #[prost(uint64, tag = 3)]
        pub key_lifetime: u64 = Duration.default("86400"), check(check_lifetime);
        /// Lifetime of each CA. The next one is published after half of it.
        #[prost(uint64, tag = 4)]
        pub ca_lifetime: u64 = Duration.default("2592000"), check(check_lifetime);
        /// Scheme, host and optional port at which verifiers of JWTs reach the cluster. If empty,
        /// the active node's `api_addr` is used, which changes in a failover.
        #[prost(string, tag = 5)]
        pub jwt_issuer_url: String = Text.holds(Content::Url), check(issuer::check);
        /// Signature algorithm of JWTs. A change takes effect with the next key.
        #[prost(string, tag = 6)]
        pub jwt_signing_algorithm: String = Choice(ALGORITHMS).default("\"RS256\"");
        /// Whether to refuse a JWT whose SPIFFE ID exceeds the 255 bytes that OpenID Connect allows.
        #[prost(bool, tag = 7)]
        pub jwt_oidc_compatibility_mode: bool = Bool;
    }
    check = Self::check;
}

impl Record for Config {
    const KIND: u8 = 0;
}

impl Config {
    pub fn find(scope: &Scope<'_>) -> Result<Option<Self>, RequestError> {
        scope.get(NAME)
    }

    pub fn load(scope: &Scope<'_>) -> Result<Self, RequestError> {
        Self::find(scope)?.ok_or_else(|| {
            RequestError::invalid(
                "the engine is not configured; write trust_domain to its config first",
            )
        })
    }

    /// Returns the SPIFFE ID with this path, which has no leading slash.
    pub fn id(&self, path: &str) -> String {
        format!("{}{}/{path}", name::SCHEME, self.trust_domain)
    }

    fn check(&mut self, _: &Request<'_>) -> Result<(), RequestError> {
        if self.trust_domain.is_empty() {
            return Err(RequestError::argument(
                Self::FIELD.trust_domain.name,
                "is required",
            ));
        }

        let seconds_max = self.key_lifetime.min(self.ca_lifetime) / 10;
        if !(1..=seconds_max).contains(&self.bundle_refresh_hint) {
            let problem = format!(
                "must be 1 to {seconds_max} seconds, which is a tenth of the shorter of \
                 key_lifetime and ca_lifetime"
            );
            return Err(RequestError::argument(
                Self::FIELD.bundle_refresh_hint.name,
                problem,
            ));
        }
        Ok(())
    }
}

fn check_trust_domain(field: &Field, text: String) -> Result<String, RequestError> {
    let domain = text.strip_prefix(name::SCHEME).unwrap_or(&text);
    if domain.is_empty() || name::is_trust_domain(domain) {
        Ok(domain.to_owned())
    } else {
        let problem = "must be at most 255 lower-case letters, digits, dots, hyphens and \
                       underscores, such as example.org";
        Err(RequestError::argument(field.name, problem))
    }
}

fn check_lifetime(field: &Field, seconds: u64) -> Result<u64, RequestError> {
    if (SPIFFE_KEY_SECONDS_MIN..=KEY_SECONDS_MAX).contains(&seconds) {
        Ok(seconds)
    } else {
        let problem = format!("must be {SPIFFE_KEY_SECONDS_MIN} seconds to ten years");
        Err(RequestError::argument(field.name, problem))
    }
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(Config::find(request)?.ok_or(NOT_FOUND)?.to_reply())
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut config = Config::find(request)?.unwrap_or_else(Config::with_defaults);
    let trust_domain = config.trust_domain.clone();
    config.update(request)?;
    if !trust_domain.is_empty() && trust_domain != config.trust_domain {
        let problem = "cannot change; enable another mount for another trust domain";
        return Err(RequestError::argument(
            Config::FIELD.trust_domain.name,
            problem,
        ));
    }
    request.put(NAME, &config)?;

    let mut trust = Trust::load(request)?;
    if authority::update(request, &config, &mut trust)? {
        trust.publish(request)?;
    }
    Ok(config.to_reply())
}
