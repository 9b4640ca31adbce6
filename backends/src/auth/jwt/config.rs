//! The configuration: where the verification keys come from, and the OIDC client's settings.

use serde_json::{Value, json};
use tenure_core::{random, request_error::RequestError};
use tenure_url::HttpUrl;

use super::provider::{AUTHORIZATION_ENDPOINT, DISCOVERY_PATH, Provider, TOKEN_ENDPOINT};
use crate::{
    auth::jws::{PublicKey, algorithm_names},
    backend::Reply,
    errors::{NOT_CONFIGURED, NOT_FOUND},
    fields::{Field, FieldKind},
    https_server::ca_certificates,
    limits::{JWT_KEY_SETS_MAX, JWT_KEYS_MAX},
    records::Record,
    request::Request,
    secret_bytes::SecretBytes,
    unsupported::Unsupported,
};

const CODE: &str = "code";
const ID_TOKEN: &str = "id_token";
const FORM_POST: &str = "form_post";

const PUBLIC_KEYS: Field = Field::new(
    "jwt_validation_pubkeys",
    FieldKind::StringList,
    "PEM-encoded public keys or certificates that verify tokens. Set exactly one of this field, \
     jwks_url, jwks_pairs and oidc_discovery_url.",
);
const JWKS_URL: Field = Field::new(
    "jwks_url",
    FieldKind::Text,
    "URL of a JSON Web Key Set that verifies tokens.",
);
const JWKS_CA: Field = Field::new(
    "jwks_ca_pem",
    FieldKind::Text,
    "PEM-encoded CA certificates for jwks_url. Defaults to the system trust store.",
);
const JWKS_PAIRS: Field = Field::new(
    "jwks_pairs",
    FieldKind::Objects,
    "Several key sets, each an object with jwks_url and optionally jwks_ca_pem.",
);
const DISCOVERY_URL: Field = Field::new(
    "oidc_discovery_url",
    FieldKind::Text,
    "Issuer URL of an OpenID Connect provider, without /.well-known/openid-configuration.",
);
const DISCOVERY_CA: Field = Field::new(
    "oidc_discovery_ca_pem",
    FieldKind::Text,
    "PEM-encoded CA certificates for all of the provider's endpoints. Defaults to the system \
     trust store.",
);
const CLIENT_ID: Field = Field::new(
    "oidc_client_id",
    FieldKind::Text,
    "Client ID from the provider. Required for logins in a browser.",
);
const CLIENT_SECRET: Field = Field::new(
    "oidc_client_secret",
    FieldKind::Text,
    "Client secret from the provider. Required with oidc_client_id.",
)
.secret();
const RESPONSE_MODE: Field = Field::new(
    "oidc_response_mode",
    FieldKind::Choice(&["query", FORM_POST]),
    "How the provider returns its response: \"query\" (the default) or \"form_post\".",
);
const RESPONSE_TYPES: Field = Field::new(
    "oidc_response_types",
    FieldKind::StringList,
    "\"code\" (the default) for the authorization code flow, or \"id_token\" for the implicit \
     flow, which requires form_post.",
);
const ALGORITHMS: Field = Field::new(
    "jwt_supported_algs",
    FieldKind::StringList,
    "Allowed signature algorithms. Defaults to all of RS256, RS384, RS512, PS256, PS384, PS512, \
     ES256, ES384, ES512 and EdDSA.",
)
.restricts_unless_empty();
const BOUND_ISSUER: Field = Field::new(
    "bound_issuer",
    FieldKind::Text,
    "Required value of the iss claim.",
);
const DEFAULT_ROLE: Field = Field::new(
    "default_role",
    FieldKind::Text,
    "Role for logins that name none.",
);
const SKIP_VALIDATION: Field = Field::new(
    "skip_jwks_validation",
    FieldKind::Bool,
    "If true, the configuration is stored without contacting the provider.",
);
const NAMESPACE_IN_STATE: Field = Field::new(
    "namespace_in_state",
    FieldKind::Bool,
    "Stored for compatibility, and kept if omitted. It has no effect without namespaces.",
);

pub(super) const FIELDS: &[Field] = &[
    PUBLIC_KEYS,
    JWKS_URL,
    JWKS_CA,
    JWKS_PAIRS,
    DISCOVERY_URL,
    DISCOVERY_CA,
    CLIENT_ID,
    CLIENT_SECRET,
    RESPONSE_MODE,
    RESPONSE_TYPES,
    ALGORITHMS,
    BOUND_ISSUER,
    DEFAULT_ROLE,
    SKIP_VALIDATION,
    NAMESPACE_IN_STATE,
];

pub(super) const UNSUPPORTED: &[Unsupported] = &[
    Unsupported::rejected(
        &["provider_config"],
        "groups are not fetched from a provider's own API; have the provider put them in a claim",
    ),
    Unsupported::rejected(
        &[
            "unsupported_critical_cert_extensions",
            "override_allowed_server_names",
        ],
        "the provider's certificate is always verified in full",
    ),
];

/// The location of a JSON Web Key Set.
#[derive(Clone, prost::Message)]
pub(super) struct KeySetUrl {
    #[prost(string, tag = "1")]
    pub url: String,
    #[prost(string, tag = "2")]
    pub ca_pem: String,
}

/// The configuration.
#[derive(prost::Message)]
#[prost(skip_debug)]
pub(super) struct Config {
    #[prost(string, repeated, tag = "1")]
    pub public_keys: Vec<String>,
    /// `jwks_url`, which may be empty, and `jwks_ca_pem`.
    #[prost(message, required, tag = "2")]
    jwks: KeySetUrl,
    #[prost(message, repeated, tag = "3")]
    jwks_pairs: Vec<KeySetUrl>,
    #[prost(string, tag = "4")]
    pub discovery_url: String,
    #[prost(string, tag = "5")]
    pub discovery_ca_pem: String,
    #[prost(string, tag = "6")]
    pub client_id: String,
    #[prost(message, required, tag = "7")]
    pub client_secret: SecretBytes,
    #[prost(string, tag = "8")]
    response_mode: String,
    #[prost(string, repeated, tag = "9")]
    response_types: Vec<String>,
    #[prost(string, repeated, tag = "10")]
    pub algorithms: Vec<String>,
    #[prost(string, tag = "11")]
    pub bound_issuer: String,
    #[prost(string, tag = "12")]
    pub default_role: String,
    #[prost(bool, tag = "13")]
    namespace_in_state: bool,
    /// A random value that each write replaces, so that no node uses the keys it cached before.
    #[prost(fixed64, tag = "14")]
    pub generation: u64,
    /// The key that authenticates the state of OIDC logins. Each write replaces it.
    #[prost(message, required, tag = "15")]
    pub state_key: SecretBytes,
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
        let all = std::iter::once(&self.jwks).chain(&self.jwks_pairs);
        all.filter(|set| !set.url.is_empty()).cloned().collect()
    }

    /// Returns whether the provider posts its response as a form.
    pub fn uses_form_post(&self) -> bool {
        self.response_mode == FORM_POST
    }

    /// Returns whether the provider responds with an ID token instead of an authorization code.
    pub fn uses_implicit_flow(&self) -> bool {
        self.response_types.iter().any(|one| one == ID_TOKEN)
    }

    /// Rejects invalid values and combinations.
    fn check(&self) -> Result<(), RequestError> {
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
            return invalid(DISCOVERY_URL, "must be set for OIDC");
        }
        if self.discovery_url.contains(DISCOVERY_PATH) || self.discovery_url.contains('?') {
            let problem = format!("must be the issuer URL, without {DISCOVERY_PATH} or a query");
            return invalid(DISCOVERY_URL, &problem);
        }
        if !self.jwks_pairs.is_empty() && !self.jwks.ca_pem.is_empty() {
            return invalid(JWKS_CA, "must be set inside each entry of jwks_pairs");
        }
        let supported = algorithm_names();
        if !self
            .algorithms
            .iter()
            .all(|one| supported.contains(&one.as_str()))
        {
            let problem = format!("must contain only {}", supported.join(", "));
            return invalid(ALGORITHMS, &problem);
        }
        if !self
            .response_types
            .iter()
            .all(|one| one == CODE || one == ID_TOKEN)
        {
            return invalid(RESPONSE_TYPES, "must contain only code and id_token");
        }
        if self.uses_implicit_flow() && !self.uses_form_post() {
            return invalid(
                RESPONSE_MODE,
                "must be form_post for the response type id_token",
            );
        }
        check_public_keys(&self.public_keys)
    }

    /// Returns each configured URL, with the name of its field.
    fn urls(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let pairs = self.jwks_pairs.iter();
        let single = [
            (DISCOVERY_URL.name, &self.discovery_url),
            (JWKS_URL.name, &self.jwks.url),
        ];
        let single = single.into_iter().filter(|(_, url)| !url.is_empty());
        single.chain(pairs.map(|set| (JWKS_PAIRS.name, &set.url)))
    }
}

fn check_public_keys(entries: &[String]) -> Result<(), RequestError> {
    let mut count = 0;
    for (index, entry) in entries.iter().enumerate() {
        let keys = PublicKey::from_pem(entry);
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
        return Err(RequestError::argument(PUBLIC_KEYS.name, problem));
    }
    Ok(())
}

fn jwks_pairs(request: &Request<'_>) -> Result<Vec<KeySetUrl>, RequestError> {
    let objects = request.objects(&JWKS_PAIRS)?.unwrap_or_default();
    if objects.len() > JWT_KEY_SETS_MAX {
        let problem = format!("must contain at most {JWT_KEY_SETS_MAX} entries");
        return Err(RequestError::argument(JWKS_PAIRS.name, problem));
    }
    let pairs = objects.into_iter().map(|object| {
        let mut pair = KeySetUrl::default();
        let fields: serde_json::Map<String, Value> =
            serde_json::from_str(object).unwrap_or_default();
        for (name, value) in fields {
            match value {
                Value::String(url) if name == JWKS_URL.name => pair.url = url.trim().to_owned(),
                Value::String(pem) if name == JWKS_CA.name => {
                    pair.ca_pem = ca_certificates(&JWKS_PAIRS, pem)?;
                }
                Value::Null => {}
                _ => {
                    let problem = "an entry may contain only the strings jwks_url and jwks_ca_pem";
                    return Err(RequestError::argument(JWKS_PAIRS.name, problem));
                }
            }
        }
        Ok(pair)
    });
    pairs.collect()
}

/// Fetches the provider's documents, so that a mistake shows now and not at the first login.
/// Returns warnings.
fn check_provider(request: &Request<'_>, config: &Config) -> Result<Vec<String>, RequestError> {
    let provider = Provider::uncached(request, config);
    if !config.discovery_url.is_empty() {
        let invalid = |problem: &str| {
            let problem = format!("error checking oidc discovery URL: {problem}");
            RequestError::argument(DISCOVERY_URL.name, problem)
        };
        let discovery = provider.checked_discovery()?;
        let discovery = discovery.map_err(|problem| invalid(&problem))?;
        if !config.client_id.is_empty() {
            let url = discovery.required_url(AUTHORIZATION_ENDPOINT);
            url.map_err(|problem| invalid(&problem))?;
            if !config.uses_implicit_flow() {
                let url = discovery.url(TOKEN_ENDPOINT);
                url.map_err(|problem| invalid(&problem))?;
            }
        }
    }
    let mut warnings = Vec::new();
    for (index, source) in config.key_set_urls().iter().enumerate() {
        let field = match config.jwks_pairs.is_empty() {
            true => JWKS_URL.name.to_owned(),
            false => format!("{}: entry {}", JWKS_PAIRS.name, index + 1),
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
    let config = request.get::<Config>("")?.ok_or(NOT_FOUND)?;
    let pairs = config.jwks_pairs.iter();
    let pairs = pairs.map(|pair| json!({JWKS_URL.name: pair.url, JWKS_CA.name: pair.ca_pem}));
    let pairs: Vec<_> = pairs.collect();
    let data = json!({
        PUBLIC_KEYS.name: config.public_keys,
        JWKS_URL.name: config.jwks.url,
        JWKS_CA.name: config.jwks.ca_pem,
        JWKS_PAIRS.name: pairs,
        DISCOVERY_URL.name: config.discovery_url,
        DISCOVERY_CA.name: config.discovery_ca_pem,
        CLIENT_ID.name: config.client_id,
        RESPONSE_MODE.name: config.response_mode,
        RESPONSE_TYPES.name: config.response_types,
        ALGORITHMS.name: config.algorithms,
        BOUND_ISSUER.name: config.bound_issuer,
        DEFAULT_ROLE.name: config.default_role,
        NAMESPACE_IN_STATE.name: config.namespace_in_state,
        "provider_config": {},
    });
    Ok(Reply::json(data.to_string()))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let generation = u64::from_be_bytes(random::array(request.random));
    let state_key = SecretBytes::new(random::array::<32>(request.random).to_vec());
    let text = |field: &Field| Ok::<_, RequestError>(request.text(field)?.unwrap_or_default());
    let trimmed = |field: &Field| text(field).map(|text| text.trim().to_owned());
    let list = |field: &Field| request.string_list(field).map(Option::unwrap_or_default);
    let previous = request.get::<Config>("")?;
    let config = Config {
        public_keys: list(&PUBLIC_KEYS)?,
        jwks: KeySetUrl {
            url: trimmed(&JWKS_URL)?,
            ca_pem: ca_certificates(&JWKS_CA, text(&JWKS_CA)?)?,
        },
        jwks_pairs: jwks_pairs(request)?,
        discovery_url: trimmed(&DISCOVERY_URL)?,
        discovery_ca_pem: ca_certificates(&DISCOVERY_CA, text(&DISCOVERY_CA)?)?,
        client_id: trimmed(&CLIENT_ID)?,
        // A secret that was read from a file ends with a line break.
        client_secret: SecretBytes::new(trimmed(&CLIENT_SECRET)?.into_bytes()),
        response_mode: text(&RESPONSE_MODE)?,
        response_types: list(&RESPONSE_TYPES)?,
        algorithms: list(&ALGORITHMS)?,
        bound_issuer: text(&BOUND_ISSUER)?,
        default_role: text(&DEFAULT_ROLE)?.to_lowercase(),
        namespace_in_state: (request.boolean(&NAMESPACE_IN_STATE)?)
            .unwrap_or(previous.is_none_or(|previous| previous.namespace_in_state)),
        generation,
        state_key,
    };
    config.check()?;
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
    if !request.boolean(&SKIP_VALIDATION)?.unwrap_or_default() {
        warnings.extend(check_provider(request, &config)?);
    }
    request.put("", &config)?;
    Ok(Reply {
        warnings,
        ..Reply::default()
    })
}
