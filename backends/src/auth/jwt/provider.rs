//! The identity provider's published documents: its discovery document and its key sets (JWKS).

use serde_json::Value;
use tenure_core::request_error::RequestError;
use tenure_url::HttpUrl;

use super::{
    claims::{Claims, invalid_token},
    config::{Config, KeySetUrl},
    keys::{PublicKey, UnverifiedToken},
};
use crate::{
    document::{CacheScope, DocumentRequest},
    errors::external_unreachable,
    request::Request,
};

/// The path of the discovery document below the issuer's URL.
pub(super) const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";

/// A valid document, or what is wrong with it. Not to be confused with a `RequestError`, which may
/// only mean that the document has not been fetched yet.
type Checked<T> = Result<T, String>;

/// The parts of a discovery document that logins use. A provider that only issues tokens to
/// machines has no endpoints.
pub(super) struct Discovery {
    pub issuer: String,
    jwks_uri: String,
    pub authorization_endpoint: Option<String>,
    pub token_endpoint: Option<String>,
    pub userinfo_endpoint: Option<String>,
}

impl Discovery {
    fn parse(document: &Value, discovery_url: &str) -> Checked<Self> {
        let issuer = document["issuer"].as_str().unwrap_or_default();
        if issuer.trim_end_matches('/') != discovery_url.trim_end_matches('/') {
            let issuer: String = issuer.chars().take(200).collect();
            return Err(format!(
                "the provider's issuer is {issuer:?}, and oidc_discovery_url must equal it"
            ));
        }
        let requires_tls = HttpUrl::parse(discovery_url).is_ok_and(|url| url.is_tls());
        let url = |name: &str| {
            let Some(text) = document[name].as_str().filter(|text| !text.is_empty()) else {
                return Ok(None);
            };
            match HttpUrl::parse(text) {
                Ok(url) if url.is_tls() || !requires_tls => Ok(Some(text.to_owned())),
                Ok(_) => Err(format!("the provider's {name} must use https")),
                Err(problem) => Err(format!("the provider's {name} {problem}")),
            }
        };
        Ok(Self {
            issuer: issuer.to_owned(),
            jwks_uri: url("jwks_uri")?.ok_or("the provider publishes no jwks_uri")?,
            authorization_endpoint: url("authorization_endpoint")?,
            token_endpoint: url("token_endpoint")?,
            userinfo_endpoint: url("userinfo_endpoint")?,
        })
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
        url: String,
        ca_certs: &str,
        refresh: bool,
    ) -> Result<Checked<(Value, bool)>, RequestError> {
        let result = self.request.fetch_document(DocumentRequest {
            url,
            ca_certs: ca_certs.to_owned(),
            cache: self.cache,
            refresh,
        })?;
        Ok(match result {
            Ok(document) => {
                let json = serde_json::from_slice(&document.body).unwrap_or_default();
                Ok((json, document.is_cached))
            }
            Err(problem) if self.cache.is_none() => Err(problem.clone()),
            // The cause can name internal hosts, and a login has no authorized caller.
            Err(_) => Err("failed to contact the identity provider; see the server log".to_owned()),
        })
    }

    /// Returns the discovery document, or what is wrong with it.
    pub fn checked_discovery(&self) -> Result<Checked<Discovery>, RequestError> {
        let base = &self.config.discovery_url;
        let url = format!("{}{DISCOVERY_PATH}", base.trim_end_matches('/'));
        let ca_certs = &self.config.discovery_ca_pem;
        let mut fetched = self.fetch(url.clone(), ca_certs, false)?;
        if fetched.is_err() && self.cache.is_some() {
            fetched = self.fetch(url, ca_certs, true)?;
        }
        Ok(fetched.and_then(|(document, _)| Discovery::parse(&document, base)))
    }

    /// Returns the discovery document.
    pub fn discovery(&self) -> Result<Discovery, RequestError> {
        let discovery = self.checked_discovery()?;
        discovery.map_err(|problem| external_unreachable(&problem))
    }

    /// Returns a key set, or what is wrong with it.
    pub fn key_set(
        &self,
        source: &KeySetUrl,
        refresh: bool,
    ) -> Result<Checked<KeySet>, RequestError> {
        let fetched = self.fetch(source.url.clone(), &source.ca_pem, refresh)?;
        Ok(fetched.and_then(|(mut document, is_cached)| {
            match document.get_mut("keys").map(Value::take) {
                Some(Value::Array(keys)) => Ok(KeySet { keys, is_cached }),
                _ => Err("the response is not a JSON Web Key Set".to_owned()),
            }
        }))
    }

    /// Verifies a token's signature with the configured keys, and returns its claims.
    pub fn verify(&self, jwt: &str) -> Result<Claims, RequestError> {
        let config = self.config;
        let token = UnverifiedToken::parse(jwt, &config.algorithms)?;
        let claims = if !config.public_keys.is_empty() {
            let keys = config.public_keys.iter();
            token.verify(keys.filter_map(|pem| PublicKey::from_pem(pem)).flatten())
        } else if config.discovery_url.is_empty() {
            self.verify_with_key_sets(&token, &config.key_set_urls())?
        } else {
            let source = KeySetUrl {
                url: self.discovery()?.jwks_uri,
                ca_pem: config.discovery_ca_pem.clone(),
            };
            self.verify_with_key_sets(&token, &[source])?
        };
        claims.ok_or_else(|| invalid_token("no known key verifies the token's signature"))
    }

    /// Tries the cached key sets, then fresh copies in case a key was rotated, and last the sets that
    /// were unavailable. Those thus matter only if no other set has the key.
    fn verify_with_key_sets(
        &self,
        token: &UnverifiedToken<'_>,
        sources: &[KeySetUrl],
    ) -> Result<Option<Claims>, RequestError> {
        let (mut cached, mut unavailable) = (Vec::new(), Vec::new());
        for source in sources {
            match self.key_set(source, false)? {
                Ok(set) => match token.verify_with_jwks(&set.keys) {
                    Some(claims) => return Ok(Some(claims)),
                    None if set.is_cached => cached.push(source),
                    None => {}
                },
                Err(_) => unavailable.push(source),
            }
        }
        let mut failure = None;
        for source in cached.into_iter().chain(unavailable) {
            let set = self.key_set(source, true)?;
            match set.map(|set| token.verify_with_jwks(&set.keys)) {
                Ok(Some(claims)) => return Ok(Some(claims)),
                Ok(None) => {}
                Err(problem) => failure = Some(problem),
            }
        }
        failure.map_or(Ok(None), |problem| Err(external_unreachable(&problem)))
    }
}
