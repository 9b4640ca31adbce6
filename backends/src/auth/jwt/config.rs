//! The configuration: where the verification keys come from, and the OIDC client's settings.

use serde_json::{Map, Value, json};
use tenure_core::{random, request_error::RequestError};
use tenure_url::HttpUrl;

use super::{
    directory::settings::{ProviderConfig, parse_key},
    provider::{AUTHORIZATION_ENDPOINT, DISCOVERY_PATH, Provider, TOKEN_ENDPOINT},
};
use crate::{
    Comparison, Content,
    backend::Reply,
    declare::{Declared, record},
    errors::{NOT_CONFIGURED, NOT_FOUND},
    fields::Field,
    https_server::ca_certificates,
    jose::jws::{PublicKey, algorithm_names},
    limits::{JWT_KEY_SETS_MAX, JWT_KEYS_MAX},
    records::Record,
    request::Request,
    secret_bytes::SecretBytes,
    setting::{Parsed, Setting, trimmed},
    unsupported::Unsupported,
};

const CODE: &str = "code";
const ID_TOKEN: &str = "id_token";
const FORM_POST: &str = "form_post";

pub(super) const UNSUPPORTED: &[Unsupported] = &[
    Unsupported::ignored(&["gsuite_service_account_set"]),
    Unsupported::rejected(
        &[
            "unsupported_critical_cert_extensions",
            "override_allowed_server_names",
        ],
        "the provider's certificate is always verified in full",
    ),
];

record! {
    /// The location of a JSON Web Key Set.
    #[derive(Clone, PartialEq)]
    pub(super) struct KeySetUrl {
        /// URL of a JSON Web Key Set that verifies tokens.
        #[prost(string, tag = 1)]
        pub url: String =
            Text.named("jwks_url")
                .holds(Content::Url).compared_as(Comparison::TRIMMED), check(trimmed);
        /// PEM-encoded CA certificates for jwks_url. Defaults to the system trust store.
        #[prost(string, tag = 2)]
        pub ca_pem: String =
            Text.named("jwks_ca_pem").holds(Content::KeyFile).restricts(), check(ca_certificates);
    }
}

record! {
    /// The configuration.
    pub(super) struct Config {
        /// PEM-encoded public keys or certificates that verify tokens. Set exactly one of this
        /// field, jwks_url, jwks_pairs and oidc_discovery_url.
        #[prost(string, repeated, tag = 1)]
        pub public_keys: Vec<String> =
            StringList.named("jwt_validation_pubkeys").holds(Content::KeyFile).grants().restricts();
        /// Several key sets, each an object with jwks_url and optionally jwks_ca_pem.
        #[prost(message, repeated, tag = 3)]
        jwks_pairs: Vec<KeySetUrl> = Objects.holds(Content::KeyFile);
        /// Issuer URL of an OpenID Connect provider, without /.well-known/openid-configuration.
        #[prost(string, tag = 4)]
        pub discovery_url: String =
            Text.named("oidc_discovery_url")
                .holds(Content::Url).compared_as(Comparison::TRIMMED), check(trimmed);
        /// PEM-encoded CA certificates for all of the provider's endpoints. Defaults to the system
        /// trust store.
        #[prost(string, tag = 5)]
        pub discovery_ca_pem: String =
            Text.named("oidc_discovery_ca_pem").holds(Content::KeyFile).restricts(),
            check(ca_certificates);
        /// Client ID from the provider. Required for logins in a browser.
        #[prost(string, tag = 6)]
        pub client_id: String =
            Text.named("oidc_client_id").compared_as(Comparison::TRIMMED), check(trimmed);
        /// Client secret from the provider. Required with oidc_client_id.
        #[prost(message, required, tag = 7)]
        pub client_secret: SecretBytes =
            Text.named("oidc_client_secret").compared_as(Comparison::TRIMMED).secret().write_only(),
            parse(parse_client_secret);
        /// How the provider returns its response: "query" (the default) or "form_post".
        #[prost(string, tag = 8)]
        oidc_response_mode: String = Choice(&["query", FORM_POST]);
        /// "code" (the default) for the authorization code flow, or "id_token" for the implicit
        /// flow, which requires form_post.
        #[prost(string, repeated, tag = 9)]
        oidc_response_types: Vec<String> = StringList;
        /// Allowed signature algorithms. Defaults to all of RS256, RS384, RS512, PS256, PS384,
        /// PS512, ES256, ES384, ES512 and EdDSA.
        #[prost(string, repeated, tag = 10)]
        pub algorithms: Vec<String> = StringList.named("jwt_supported_algs")
            .restricts_unless_empty();
        /// Required value of the iss claim.
        #[prost(string, tag = 11)]
        pub bound_issuer: String = Text.restricts();
        /// Role for logins that name none.
        #[prost(string, tag = 12)]
        pub default_role: String =
            Text.compared_as(Comparison::ANY_CASE), check(|_, name| Ok(name.to_lowercase()));
        /// Whether a `namespace` parameter of `redirect_uri` moves into the OIDC state, so that the
        /// provider needs only one redirect URI. Kept if omitted. No effect in the root namespace.
        #[prost(bool, tag = 13)]
        pub namespace_in_state: bool = Bool.default("true");
        /// Settings for fetching groups from the provider's API, which is "azure" or "gsuite" in
        /// the member provider.
        #[prost(message, required, tag = 16)]
        pub provider_config: ProviderConfig = Object.secret(), readable();
        /// JSON key of a Google service account, as an alternative to the same member of
        /// provider_config.
        #[prost(message, required, tag = 17)]
        pub google_key: SecretBytes = Text.named("gsuite_service_account")
            .multiline()
            .secret()
            .write_only(),
            parse(|request, field| parse_key(request, field, &Config::FIELD.provider_config));
    }
    inputs {
        /// If true, the configuration is stored without contacting the provider.
        skip_jwks_validation = Bool;
    }
    groups {
        /// The single key set. Its URL may be empty.
        #[prost(message, required, tag = 2)]
        jwks: KeySetUrl;
    }
    internal {
        /// A random value that each write replaces, so that no node uses the keys it cached before.
        #[prost(fixed64, tag = 14)]
        pub generation: u64;
        /// The key that authenticates the state of OIDC logins. Each write replaces it.
        #[prost(message, required, tag = 15)]
        pub state_key: SecretBytes;
    }
    check = Self::check;
    respond = Self::add_key_status;
}

/// Parses the client secret. One that was read from a file ends with a line break.
fn parse_client_secret(request: &Request<'_>, field: &Field) -> Parsed<SecretBytes> {
    let secret = request.secret(field)?;
    Ok(secret.map(|secret| SecretBytes::new(secret.expose().trim().into())))
}

impl Record for Config {
    const KIND: u8 = 0;
}

impl Config {
    /// Returns the configuration that a login needs.
    pub fn load(request: &Request<'_>) -> Result<Self, RequestError> {
        request.get::<Self>("")?.ok_or(NOT_CONFIGURED)
    }

    /// Returns the key sets in `jwks_url` or `jwks_pairs`.
    pub fn key_set_urls(&self) -> Vec<KeySetUrl> {
        std::iter::once(&self.jwks)
            .chain(&self.jwks_pairs)
            .filter(|set| !set.url.is_empty())
            .cloned()
            .collect()
    }

    /// Returns whether the provider posts its response as a form.
    pub fn uses_form_post(&self) -> bool {
        self.oidc_response_mode == FORM_POST
    }

    /// Returns whether the provider responds with an ID token instead of an authorization code.
    pub fn uses_implicit_flow(&self) -> bool {
        self.oidc_response_types.iter().any(|one| one == ID_TOKEN)
    }

    /// Reports whether a Google Workspace configuration has a key.
    fn add_key_status(&self, data: &mut Value) {
        if self.provider_config.is_gsuite() {
            data["gsuite_service_account_set"] = json!(!self.google_key.expose().is_empty());
        }
    }

    /// Rejects invalid values and combinations.
    fn check(&self, _: &Request<'_>) -> Result<(), RequestError> {
        let invalid =
            |field: Field, problem: &str| Err(RequestError::argument(field.name, problem));

        let key_sources = [
            !self.public_keys.is_empty(),
            !self.jwks.url.is_empty(),
            !self.jwks_pairs.is_empty(),
            !self.discovery_url.is_empty(),
        ];
        if key_sources.iter().filter(|is_set| **is_set).count() != 1 {
            return Err(RequestError::invalid(
                "exactly one of jwt_validation_pubkeys, jwks_url, jwks_pairs or oidc_discovery_url \
                 must be set",
            ));
        }

        if self.client_id.is_empty() != self.client_secret.expose().is_empty() {
            return Err(RequestError::invalid(
                "both oidc_client_id and oidc_client_secret must be set for OIDC",
            ));
        }
        if !self.client_id.is_empty() && self.discovery_url.is_empty() {
            return invalid(Config::FIELD.discovery_url, "must be set for OIDC");
        }
        if self.discovery_url.contains(DISCOVERY_PATH) || self.discovery_url.contains('?') {
            let problem = format!("must be the issuer URL, without {DISCOVERY_PATH} or a query");
            return invalid(Config::FIELD.discovery_url, &problem);
        }

        if !self.jwks_pairs.is_empty() && !self.jwks.ca_pem.is_empty() {
            return invalid(
                KeySetUrl::FIELD.ca_pem,
                "must be set inside each entry of jwks_pairs",
            );
        }

        let supported = algorithm_names();
        if !self
            .algorithms
            .iter()
            .all(|one| supported.contains(&one.as_str()))
        {
            let problem = format!("must contain only {}", supported.join(", "));
            return invalid(Config::FIELD.algorithms, &problem);
        }

        if !self
            .oidc_response_types
            .iter()
            .all(|one| one == CODE || one == ID_TOKEN)
        {
            return invalid(
                Config::FIELD.oidc_response_types,
                "must contain only code and id_token",
            );
        }
        if self.uses_implicit_flow() && !self.uses_form_post() {
            return invalid(
                Config::FIELD.oidc_response_mode,
                "must be form_post for the response type id_token",
            );
        }

        check_public_keys(&self.public_keys)
    }

    /// Returns each configured URL, with the name of its field.
    pub fn urls(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let pairs = self.jwks_pairs.iter();
        let single = [
            (Config::FIELD.discovery_url.name, &self.discovery_url),
            (KeySetUrl::FIELD.url.name, &self.jwks.url),
        ];
        single
            .into_iter()
            .filter(|(_, url)| !url.is_empty())
            .chain(pairs.map(|set| (Config::FIELD.jwks_pairs.name, &set.url)))
    }
}

fn check_public_keys(entries: &[String]) -> Result<(), RequestError> {
    let mut count = 0;
    for (index, entry) in entries.iter().enumerate() {
        let keys = PublicKey::from_pem(entry).filter(|_| tenure_pem::decode(entry).is_ok());
        count += keys.as_ref().map_or(0, Vec::len);
        let problem = match keys {
            _ if count > JWT_KEYS_MAX => format!("must contain at most {JWT_KEYS_MAX} keys"),
            Some(keys) if keys.iter().all(PublicKey::is_supported) => continue,
            _ => format!(
                "entry {} must be a PEM-encoded public key or certificate, of the type RSA (2048 \
                 to 8192 bits), P-256, P-384, P-521 or Ed25519",
                index + 1
            ),
        };
        return Err(RequestError::argument(
            Config::FIELD.public_keys.name,
            problem,
        ));
    }

    Ok(())
}

impl Setting for Vec<KeySetUrl> {
    fn parse(request: &Request<'_>, field: &Field) -> Parsed<Self> {
        let Some(objects) = request.objects(field)? else {
            return Ok(None);
        };
        if objects.len() > JWT_KEY_SETS_MAX {
            let problem = format!("must contain at most {JWT_KEY_SETS_MAX} entries");
            return Err(RequestError::argument(field.name, problem));
        }
        objects
            .into_iter()
            .map(|object| parse_pair(field, object))
            .collect::<Result<_, _>>()
            .map(Some)
    }

    fn to_json(&self, _: &Field) -> Value {
        self.iter().map(KeySetUrl::to_json).collect()
    }
}

/// Parses an entry of `jwks_pairs`.
fn parse_pair(field: &Field, object: &str) -> Result<KeySetUrl, RequestError> {
    let mut pair = KeySetUrl::default();
    let entries: Map<String, Value> = serde_json::from_str(object).unwrap_or_default();
    for (name, value) in entries {
        match value {
            Value::String(url) if name == KeySetUrl::FIELD.url.name => {
                pair.url = trimmed(field, url)?
            }
            Value::String(pem) if name == KeySetUrl::FIELD.ca_pem.name => {
                pair.ca_pem = ca_certificates(field, pem)?;
            }
            Value::Null => {}
            _ => {
                let problem = "an entry may contain only the strings jwks_url and jwks_ca_pem";
                return Err(RequestError::argument(field.name, problem));
            }
        }
    }
    Ok(pair)
}

/// Fetches the provider's documents, so that a mistake shows now and not at the first login.
/// Returns warnings.
fn check_provider(request: &Request<'_>, config: &Config) -> Result<Vec<String>, RequestError> {
    let provider = Provider::uncached(request, config);
    if !config.discovery_url.is_empty() {
        let invalid = |problem: &str| {
            let problem = format!("error checking oidc discovery URL: {problem}");
            RequestError::argument(Config::FIELD.discovery_url.name, problem)
        };
        let discovery = provider
            .checked_discovery()?
            .map_err(|problem| invalid(&problem))?;
        if !config.client_id.is_empty() {
            let url = discovery.required_url(AUTHORIZATION_ENDPOINT);
            url.map_err(|problem| invalid(&problem))?;
            if !config.uses_implicit_flow() {
                discovery
                    .url(TOKEN_ENDPOINT)
                    .map_err(|problem| invalid(&problem))?;
            }
        }
    }

    let mut warnings = Vec::new();
    for (index, source) in config.key_set_urls().iter().enumerate() {
        let field = if config.jwks_pairs.is_empty() {
            KeySetUrl::FIELD.url.name.to_owned()
        } else {
            format!("{}: entry {}", Config::FIELD.jwks_pairs.name, index + 1)
        };
        let set = provider.key_set(source, false)?.map_err(|problem| {
            RequestError::argument(&field, format!("error checking jwks URL: {problem}"))
        })?;

        let mut keys = set.keys.iter().filter_map(PublicKey::from_jwk);
        if !keys.any(|key| key.is_supported()) {
            warnings.push(format!("{field}: the key set has no supported signing key"));
        }
    }

    Ok(warnings)
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(request.get::<Config>("")?.ok_or(NOT_FOUND)?.to_reply())
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut config = Config {
        generation: u64::from_be_bytes(random::array(request.random)),
        state_key: SecretBytes::new(random::array::<32>(request.random).to_vec()),
        ..Config::with_defaults()
    };
    let previous = request.get("")?.unwrap_or_else(Config::with_defaults);
    config.namespace_in_state = previous.namespace_in_state;
    config.update(request)?;

    let mut warnings = Vec::new();
    for (field, url) in config.urls() {
        let url = HttpUrl::parse(url).map_err(|problem| RequestError::argument(field, problem))?;
        if !url.is_tls() && !url.is_loopback() {
            warnings.push(format!(
                "{field}: the URL does not use https, so anyone who can intercept its traffic can \
                 forge logins"
            ));
        }
    }

    let google_key = config.google_key.expose();
    warnings.extend(config.provider_config.check(request, google_key)?);
    if !request
        .boolean(&Config::FIELD.skip_jwks_validation)?
        .unwrap_or_default()
    {
        warnings.extend(check_provider(request, &config)?);
    }

    request.put("", &config)?;
    Ok(Reply {
        warnings,
        ..Reply::default()
    })
}
