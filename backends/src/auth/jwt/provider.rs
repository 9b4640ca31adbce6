//! The identity provider's published documents: its discovery document and its key sets (JWKS).

use serde_json::Value;
use tenure_core::request_error::RequestError;
use tenure_url::HttpUrl;

use super::{
    claims::Claims,
    config::{Config, KeySetUrl},
};
use crate::{
    document::{CacheScope, DocumentKind, DocumentOptions},
    errors::{external_rejection, external_unreachable},
    external_call::OutboundCall,
    jose::jws::{PublicKey, UnverifiedToken, invalid_token},
    limits::JWT_KEYS_MAX,
    request::Request,
};

/// The path of the discovery document below the issuer's URL.
pub(super) const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";

/// A valid document, or what is wrong with it. Not to be confused with a `RequestError`, which may
/// only mean that the document has not been fetched yet.
type Checked<T> = Result<T, String>;

/// The members of a discovery document that name the endpoints of an OIDC login.
pub(super) const AUTHORIZATION_ENDPOINT: &str = "authorization_endpoint";
pub(super) const DEVICE_ENDPOINT: &str = "device_authorization_endpoint";
pub(super) const TOKEN_ENDPOINT: &str = "token_endpoint";
pub(super) const USERINFO_ENDPOINT: &str = "userinfo_endpoint";
const JWKS_URI: &str = "jwks_uri";

const DISCOVERY: DocumentKind = DocumentKind {
    name: "discovery document",
    check: |json, url| {
        let discovery = Discovery(json.clone());
        let expected = url.strip_suffix(DISCOVERY_PATH).unwrap_or(url);
        if discovery.issuer().trim_end_matches('/') != expected {
            let issuer: String = discovery.issuer().chars().take(200).collect();
            let problem = if issuer.is_empty() {
                "the response is not a discovery document: it has no issuer".to_owned()
            } else {
                format!("the provider's issuer is {issuer:?}, and oidc_discovery_url must equal it")
            };
            return Err(problem);
        }
        discovery.required_url(JWKS_URI).map(drop)
    },
};

const KEY_SET: DocumentKind = DocumentKind {
    name: "key set",
    check: |json, _| match json.get("keys") {
        // A provider that has withdrawn its last key may encode the empty list as null.
        Some(Value::Array(_) | Value::Null) => Ok(()),
        _ => Err("the response is not a JSON Web Key Set".to_owned()),
    },
};

/// A discovery document of the configured issuer. A URL in it is validated only when it is used: a
/// provider that only issues tokens to machines has no endpoints, or placeholders for them.
pub(super) struct Discovery(Value);

impl Discovery {
    pub fn issuer(&self) -> &str {
        self.0["issuer"].as_str().unwrap_or_default()
    }

    /// Returns the URL in a member, if the provider publishes one.
    pub fn url(&self, name: &str) -> Checked<Option<&str>> {
        let Some(text) = self.0[name].as_str().filter(|text| !text.is_empty()) else {
            return Ok(None);
        };
        let requires_tls = HttpUrl::parse(self.issuer()).is_ok_and(|url| url.is_tls());
        match HttpUrl::parse(text) {
            Ok(url) if url.is_tls() || !requires_tls => Ok(Some(text)),
            Ok(_) => Err(format!("the provider's {name} must use https")),
            Err(problem) => Err(format!("the provider's {name} {problem}")),
        }
    }

    /// Returns the URL in a member that the provider must publish.
    pub fn required_url(&self, name: &str) -> Checked<String> {
        self.url(name)?
            .map(str::to_owned)
            .ok_or_else(|| format!("the provider publishes no {name}"))
    }
}

/// A JSON Web Key Set.
pub(super) struct KeySet {
    pub keys: Vec<Value>,
    is_cached: bool,
}

/// Reads the documents of a mount's provider during one request.
pub(super) struct Provider<'r, 'a> {
    request: &'r Request<'a>,
    config: &'r Config,
    cache: Option<CacheScope>,
}

impl<'r, 'a> Provider<'r, 'a> {
    /// Reads through the node's cache, as logins must.
    pub fn cached(request: &'r Request<'a>, config: &'r Config) -> Self {
        let cache = CacheScope {
            mount: request.mount.id,
            generation: config.generation,
        };
        Self {
            cache: Some(cache),
            ..Self::uncached(request, config)
        }
    }

    /// Always fetches, to check a configuration before it is stored.
    pub fn uncached(request: &'r Request<'a>, config: &'r Config) -> Self {
        Self {
            request,
            config,
            cache: None,
        }
    }

    /// Returns a document, and whether it came from the cache.
    fn fetch(
        &self,
        kind: DocumentKind,
        url: String,
        ca_certs: &str,
        refresh: bool,
    ) -> Result<Checked<(Value, bool)>, RequestError> {
        let options = DocumentOptions {
            kind,
            cache: self.cache,
            refresh,
        };
        let call = OutboundCall::document(url, ca_certs, options);
        Ok(match self.request.call_http(call)? {
            Ok(document) => {
                let json = serde_json::from_slice(&document.body).unwrap_or_default();
                Ok((json, document.is_cached))
            }
            Err(error) if self.cache.is_none() => Err(error.problem),
            // The cause can name internal hosts, and a login has no authorized caller.
            Err(_) => Err(format!(
                "failed to fetch the identity provider's {}; see the server log",
                kind.name
            )),
        })
    }

    /// Returns the discovery document and whether it came from the cache, or what is wrong with it.
    fn fetch_discovery(&self, refresh: bool) -> Result<Checked<(Discovery, bool)>, RequestError> {
        let issuer = self.config.discovery_url.trim_end_matches('/');
        let url = format!("{issuer}{DISCOVERY_PATH}");
        let fetched = self.fetch(DISCOVERY, url, &self.config.discovery_ca_pem, refresh)?;
        if fetched.is_err() && self.cache.is_some() && !refresh {
            return self.fetch_discovery(true);
        }
        Ok(fetched.map(|(json, is_cached)| (Discovery(json), is_cached)))
    }

    /// Returns the discovery document, or what is wrong with it.
    pub fn checked_discovery(&self) -> Result<Checked<Discovery>, RequestError> {
        Ok(self.fetch_discovery(false)?.map(|(discovery, _)| discovery))
    }

    /// Returns a new copy of the discovery document, if the one that this request read was cached.
    fn newer_discovery(&self) -> Result<Option<Discovery>, RequestError> {
        Ok(match self.fetch_discovery(false)? {
            Ok((_, true)) => self.fetch_discovery(true)?.ok().map(|(newer, _)| newer),
            _ => None,
        })
    }

    /// Returns the URL of an endpoint that the login needs.
    pub fn endpoint(&self, name: &str) -> Result<String, RequestError> {
        let mut url = self.discovery()?.required_url(name);
        if url.is_err()
            && let Some(newer) = self.newer_discovery()?
        {
            url = newer.required_url(name);
        }
        url.map_err(|problem| external_rejection(&problem))
    }

    /// Returns the discovery document.
    pub fn discovery(&self) -> Result<Discovery, RequestError> {
        self.checked_discovery()?
            .map_err(|problem| external_unreachable(&problem))
    }

    /// Returns a key set, or what is wrong with it.
    pub fn key_set(
        &self,
        source: &KeySetUrl,
        refresh: bool,
    ) -> Result<Checked<KeySet>, RequestError> {
        let fetched = self.fetch(KEY_SET, source.url.clone(), &source.ca_pem, refresh)?;
        Ok(fetched.map(|(mut json, is_cached)| {
            let keys = match json.get_mut("keys").map(Value::take) {
                Some(Value::Array(keys)) => keys,
                _ => Vec::new(),
            };
            KeySet { keys, is_cached }
        }))
    }

    /// Verifies a token's signature with the configured keys, and returns its claims.
    pub fn verify(&self, jwt: &str) -> Result<Claims, RequestError> {
        let config = self.config;
        let token = UnverifiedToken::parse(jwt, &config.algorithms)?;
        let verified = if !config.public_keys.is_empty() {
            let keys = config.public_keys.iter();
            Ok(token.verify(keys.filter_map(|pem| PublicKey::from_pem(pem)).flatten()))
        } else if config.discovery_url.is_empty() {
            self.verify_with_key_sets(&token, &config.key_set_urls())?
        } else {
            self.verify_with_discovery(&token)?
        };
        verified
            .map_err(|problem| external_unreachable(&problem))?
            .map(Claims::new)
            .ok_or_else(|| invalid_token("no known key verifies the token's signature"))
    }

    /// Tries the key set that the discovery document names. If that fails, the set may have moved.
    fn verify_with_discovery(
        &self,
        token: &UnverifiedToken<'_>,
    ) -> Result<Checked<Option<Value>>, RequestError> {
        let verify = |url| {
            let ca_pem = self.config.discovery_ca_pem.clone();
            self.verify_with_key_sets(token, &[KeySetUrl { url, ca_pem }])
        };
        let url = self.endpoint(JWKS_URI)?;
        let verified = verify(url.clone())?;
        if !matches!(verified, Ok(Some(_)))
            && let Some(newer) = self.newer_discovery()?
            && let Ok(newer_url) = newer.required_url(JWKS_URI)
            && newer_url != url
        {
            return verify(newer_url);
        }
        Ok(verified)
    }

    /// Tries the cached key sets, then fresh copies in case a key was rotated, and last the sets that
    /// were unavailable. Those thus matter only if no other set has the key.
    fn verify_with_key_sets(
        &self,
        token: &UnverifiedToken<'_>,
        sources: &[KeySetUrl],
    ) -> Result<Checked<Option<Value>>, RequestError> {
        // A key that was not tried may be the signer, so the token cannot be called invalid.
        let verify = |set: &KeySet| match token.verify_with_jwks(&set.keys) {
            None if token.has_untried_keys(&set.keys) => Err(format!(
                "more than {JWT_KEYS_MAX} of the identity provider's keys fit the token, which is \
                 the most that Tenure tries; give each key and token a kid"
            )),
            claims => Ok(claims),
        };

        let mut failure = None;
        let mut cached = Vec::new();
        let mut unavailable = Vec::new();
        for source in sources {
            match self.key_set(source, false)? {
                Ok(set) => match verify(&set) {
                    Ok(Some(claims)) => return Ok(Ok(Some(claims))),
                    _ if set.is_cached => cached.push(source),
                    Ok(None) => {}
                    Err(problem) => failure = Some(problem),
                },
                Err(_) => unavailable.push(source),
            }
        }

        for source in cached.into_iter().chain(unavailable) {
            let set = self.key_set(source, true)?;
            match set.and_then(|set| verify(&set)) {
                Ok(Some(claims)) => return Ok(Ok(Some(claims))),
                Ok(None) => {}
                Err(problem) => failure = Some(problem),
            }
        }

        Ok(failure.map_or(Ok(None), Err))
    }
}
