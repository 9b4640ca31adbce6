//! The GitHub auth configuration: the organization and the API endpoint.

use serde_json::{Value, json};
use tenure_core::request_error::RequestError;

use super::member;
use crate::{
    auth::token_fields::TokenFields,
    backend::Reply,
    errors::NOT_FOUND,
    fields::{Field, FieldKind},
    https_server,
    records::Record,
    request::Request,
};

const ORGANIZATION: Field = Field::new(
    "organization",
    FieldKind::Text,
    "Organization that users must belong to.",
);
const ORGANIZATION_ID: Field = Field::new(
    "organization_id",
    FieldKind::Number,
    "ID of the organization, which is stable across renames. If omitted, it is fetched from \
     GitHub.",
);
const BASE_URL: Field = Field::new(
    "base_url",
    FieldKind::Text,
    "API URL of a GitHub Enterprise Server, such as https://host/api/v3/. Defaults to the \
     github.com API.",
);
const CA_CERT: Field = Field::new(
    "ca_cert",
    FieldKind::Text,
    "PEM-encoded CA certificates for verifying the server. Defaults to the system trust store.",
);

pub(super) const FIELDS: [Field; 4] = [ORGANIZATION, ORGANIZATION_ID, BASE_URL, CA_CERT];

const GITHUB: &str = "https://api.github.com";

/// The configuration.
#[derive(prost::Message)]
pub(super) struct Config {
    #[prost(string, tag = "1")]
    pub organization: String,
    #[prost(uint64, tag = "2")]
    pub organization_id: u64,
    /// The API URL without a trailing slash, or empty for github.com.
    #[prost(string, tag = "3")]
    base_url: String,
    #[prost(string, tag = "4")]
    pub ca_certificates: String,
    #[prost(message, required, tag = "5")]
    pub token: TokenFields,
}

impl Record for Config {
    const KIND: u8 = 0;
}

impl Config {
    /// Returns the API's base URL.
    pub fn server(&self) -> &str {
        match self.base_url.as_str() {
            "" => GITHUB,
            url => url,
        }
    }
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = request.get::<Config>("")?.ok_or(NOT_FOUND)?;
    let mut data = config.token.to_json();
    data[ORGANIZATION.name] = json!(config.organization);
    data[ORGANIZATION_ID.name] = json!(config.organization_id);
    data[CA_CERT.name] = json!(config.ca_certificates);
    data[BASE_URL.name] = json!(match config.base_url.as_str() {
        "" => String::new(),
        url => format!("{url}/"),
    });
    Ok(Reply::json(data.to_string()))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut config = request.get::<Config>("")?.unwrap_or_default();
    if let Some(organization) = request.text(&ORGANIZATION)? {
        // The stored ID belongs to the previous organization.
        if organization != config.organization {
            config.organization_id = 0;
        }
        config.organization = organization;
    }
    let is_name = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
    if config.organization.is_empty() || !config.organization.chars().all(is_name) {
        let problem = "must be an organization name, as it appears in GitHub URLs";
        return Err(RequestError::argument(ORGANIZATION.name, problem));
    }
    if let Some(url) = request.text(&BASE_URL)? {
        let url = match url.as_str() {
            "" => url,
            url => https_server::url(&BASE_URL, url)?,
        };
        // Organization IDs are specific to a server.
        if url != config.base_url {
            config.organization_id = 0;
        }
        config.base_url = url;
    }
    if let Some(ca_certificates) = request.text(&CA_CERT)? {
        config.ca_certificates = https_server::ca_certificates(&CA_CERT, ca_certificates)?;
    }
    if let Some(id) = request.number(&ORGANIZATION_ID)? {
        config.organization_id = id;
    }
    config.token.update(request)?;
    if config.organization_id == 0 {
        let path = format!("orgs/{}", config.organization);
        let found = member::fetch(request, &config, &path, None)?;
        let id = found.as_ref().and_then(|found| found["id"].as_u64());
        config.organization_id = id.filter(|id| *id > 0).ok_or_else(|| {
            let problem = "GitHub did not return the organization's ID; set it explicitly";
            RequestError::argument(ORGANIZATION_ID.name, problem)
        })?;
    }
    request.put("", &config)?;
    Ok(Reply::default())
}

/// Returns whether an organization object from the GitHub API has the configured ID.
pub(super) fn is_configured_org(value: &Value, config: &Config) -> bool {
    value["id"].as_u64() == Some(config.organization_id)
}
