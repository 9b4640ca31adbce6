//! Parses, validates and stores `provider_config`.

use serde_json::{Map, Value, json};
use tenure_core::{request_error::RequestError, token::ErrorKind};
use tenure_url::HttpUrl;

use super::google_token::{check_key, require_node_access};
use crate::{
    fields::Field,
    json,
    request::Request,
    secret_bytes::SecretBytes,
    setting::{Parsed, Setting},
    unsupported,
};

const NAME: &str = "provider_config";
/// The name of the service account's key, inside `provider_config` or next to it.
pub(super) const KEY: &str = "gsuite_service_account";

/// The stored `provider_config`.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ProviderConfig {
    /// The object as it was written, without the key. Empty if it has no settings.
    #[prost(string, tag = "1")]
    json: String,
}

/// The parsed `provider_config`.
pub(super) enum Directory {
    Azure(Azure),
    Gsuite(Gsuite),
}

/// The settings for Entra ID.
pub(super) struct Azure {
    /// Whether groups are fetched even if the token has them.
    pub fetch_groups: bool,
    pub graph_endpoint: Option<String>,
}

/// The settings for Google Workspace.
pub(super) struct Gsuite {
    /// The Workspace user to act as, through domain-wide delegation.
    pub admin: String,
    /// The service account that the node acts as, if there is no key.
    pub principal: String,
    pub fetch_groups: bool,
    pub fetch_user_info: bool,
    /// The number of levels of nested groups to follow.
    pub depth_max: u64,
    /// The comma-separated names of custom schemas.
    pub custom_schemas: String,
    pub domain: String,
    pub directory_endpoint: Option<String>,
}

fn invalid(name: &str, problem: &str) -> RequestError {
    RequestError::argument(NAME, format!("{name} {problem}"))
}

/// Parses a URL that will receive credentials.
pub(super) fn secure_url(text: &str) -> Result<HttpUrl, &'static str> {
    let url = HttpUrl::parse(text)?;
    if url.is_tls() || url.is_loopback() {
        Ok(url)
    } else {
        Err("must use https")
    }
}

/// The settings that have not been read yet. As in Vault, their types are not converted, and `null`
/// is the default.
struct Members(Map<String, Value>);

impl Members {
    fn take(&mut self, name: &str) -> Option<Value> {
        self.0.remove(name).filter(|value| !value.is_null())
    }

    fn boolean(&mut self, name: &str) -> Result<bool, RequestError> {
        self.take(name)
            .map_or(Some(false), |value| value.as_bool())
            .ok_or_else(|| invalid(name, "must be true or false, without quotes"))
    }

    fn number(&mut self, name: &str) -> Result<u64, RequestError> {
        self.take(name)
            .map_or(Some(0), |value| value.as_u64())
            .ok_or_else(|| invalid(name, "must be a non-negative integer, without quotes"))
    }

    fn text(&mut self, name: &str) -> Result<String, RequestError> {
        match self.take(name) {
            None => Ok(String::new()),
            Some(Value::String(text)) if text.trim() == text => Ok(text),
            Some(_) => Err(invalid(name, "must be a string without surrounding spaces")),
        }
    }

    fn endpoint(&mut self, name: &str) -> Result<Option<String>, RequestError> {
        let text = Some(self.text(name)?).filter(|text| !text.is_empty());
        let url = text
            .map(|text| secure_url(&text).and_then(HttpUrl::require_no_path))
            .transpose()
            .map_err(|problem| invalid(name, problem))?;
        Ok(url.map(|url| url.base()))
    }
}

impl Directory {
    fn parse(mut members: Members) -> Result<Self, RequestError> {
        let directory = match members.text("provider")?.as_str() {
            "azure" => Self::Azure(Azure {
                fetch_groups: members.boolean("fetch_groups")?,
                graph_endpoint: members.endpoint("graph_endpoint")?,
            }),
            "gsuite" => Self::Gsuite(Gsuite {
                admin: members.text("gsuite_admin_impersonate")?,
                principal: members.text("impersonate_principal")?,
                fetch_groups: members.boolean("fetch_groups")?,
                fetch_user_info: members.boolean("fetch_user_info")?,
                depth_max: members.number("groups_recurse_max_depth")?,
                custom_schemas: members.text("user_custom_schemas")?,
                domain: members.text("domain")?,
                directory_endpoint: members.endpoint("directory_endpoint")?,
            }),
            name @ ("ibmisam" | "okta" | "secureauth") => {
                let error = RequestError::new(ErrorKind::Unimplemented, "NOT_OFFERED", "");
                return Err(error.with_message(format!(
                    "{NAME}: not supported: the provider {name}; have it list the groups in a claim"
                )));
            }
            _ => return Err(invalid("provider", "must be azure or gsuite")),
        };

        // A misspelled name could lift the domain restriction, or make a key readable.
        let unknown = Vec::from_iter(members.0.keys());
        match unsupported::list_names(&unknown) {
            None => Ok(directory),
            Some(names) => Err(invalid("the provider", &format!("has no setting {names}"))),
        }
    }
}

impl ProviderConfig {
    fn members(&self) -> Result<Members, RequestError> {
        serde_json::from_str(&self.json)
            .map(Members)
            .map_err(|_| RequestError::argument(NAME, "must be a valid JSON object"))
    }

    pub(super) fn directory(&self) -> Result<Option<Directory>, RequestError> {
        if self.json.is_empty() {
            Ok(None)
        } else {
            Directory::parse(self.members()?).map(Some)
        }
    }

    pub fn is_azure(&self) -> bool {
        matches!(self.directory(), Ok(Some(Directory::Azure(_))))
    }

    pub fn is_gsuite(&self) -> bool {
        matches!(self.directory(), Ok(Some(Directory::Gsuite(_))))
    }

    /// Validates the settings together with the service account's key. Returns warnings.
    pub fn check(&self, request: &Request<'_>, key: &[u8]) -> Result<Vec<String>, RequestError> {
        let gsuite = match self.directory()? {
            Some(Directory::Gsuite(gsuite)) => gsuite,
            _ if key.is_empty() => return Ok(Vec::new()),
            _ => return Err(invalid("provider", &format!("must be gsuite to use {KEY}"))),
        };

        if !key.is_empty() {
            check_key(key)?;
        } else if gsuite.directory_endpoint.is_some() {
            let problem = format!(
                "requires {KEY}, because it must not receive the node's own credentials; set \
                 TENURE_GOOGLE_API_ENDPOINT on the nodes instead"
            );
            return Err(invalid("directory_endpoint", &problem));
        } else {
            require_node_access(request)?;
        }

        let has_key = !key.is_empty();
        let has_principal = !gsuite.principal.is_empty();
        let warnings = [
            (
                has_key && has_principal,
                "impersonate_principal has no effect with gsuite_service_account",
            ),
            (
                !has_key && !has_principal && !gsuite.admin.is_empty(),
                "gsuite_admin_impersonate has no effect without gsuite_service_account or \
                 impersonate_principal",
            ),
            (
                !gsuite.fetch_user_info && !gsuite.custom_schemas.is_empty(),
                "user_custom_schemas has no effect without fetch_user_info",
            ),
        ];

        let warnings = warnings.into_iter().filter(|(applies, _)| *applies);
        Ok(warnings
            .map(|(_, text)| format!("{NAME}: {text}"))
            .collect())
    }
}

/// Returns the members of the request's `provider_config`, as JSON text.
fn sent_members<'a>(
    request: &Request<'a>,
    field: &Field,
) -> Result<json::Object<'a>, RequestError> {
    let Some(object) = request.object(field)? else {
        return Ok(json::Object::new());
    };
    json::inner_object(object).ok_or_else(|| RequestError::argument(NAME, "must be an object"))
}

impl Setting for ProviderConfig {
    fn parse(request: &Request<'_>, field: &Field) -> Parsed<Self> {
        let sent = sent_members(request, field)?;
        if sent.is_empty() {
            return Ok(Some(Self::default()));
        }
        let mut members = Map::new();
        for (name, value) in sent.into_iter().filter(|(name, _)| name != KEY) {
            let value = serde_json::from_str(value);
            let value = value.map_err(|_| RequestError::argument(NAME, "has an invalid value"))?;
            members.insert(name, value);
        }
        let json = Value::from(members).to_string();
        Ok(Some(Self { json }))
    }

    fn to_json(&self, _: &Field) -> Value {
        self.members().map_or(json!({}), |members| members.0.into())
    }
}

/// Returns the service account's key. Vault takes it inside `provider_config`. `field`, next to
/// that, lets a file or a secret reference supply it.
pub(crate) fn parse_key(
    request: &Request<'_>,
    field: &Field,
    provider_config: &Field,
) -> Parsed<SecretBytes> {
    let inner = match sent_members(request, provider_config)?.get(KEY).copied() {
        None | Some("null") => None,
        Some(value) => Some(json::string(value).ok_or_else(|| invalid(KEY, "must be a string"))?),
    };
    let inner = inner.map(|text| SecretBytes::new(text.into_owned().into_bytes()));
    let mut keys = [inner, SecretBytes::parse(request, field)?]
        .into_iter()
        .flatten()
        .filter(|key| !key.expose().is_empty());
    match (keys.next(), keys.next()) {
        (key, None) => Ok(key),
        _ => Err(invalid(KEY, "is also set outside provider_config")),
    }
}
