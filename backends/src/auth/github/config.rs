//! The GitHub auth configuration: the organization and the API endpoint.

use serde_json::{Value, json};
use tenure_core::request_error::RequestError;

use super::member;
use crate::{
    Content,
    auth::token_fields::TokenFields,
    backend::Reply,
    declare::{Declared, record},
    errors::NOT_FOUND,
    fields::Field,
    https_server,
    records::Record,
    request::Request,
};

const GITHUB: &str = "https://api.github.com";

record! {
    /// The configuration.
    pub(super) struct Config {
        /// Organization that users must belong to.
        #[prost(string, tag = 1)]
        pub organization: String = Text.restricts();
        /// ID of the organization, which is stable across renames. If omitted, it is fetched from
        /// GitHub.
        #[prost(uint64, tag = 2)]
        pub organization_id: u64 = Number;
        /// API URL of a GitHub Enterprise Server, such as https://host/api/v3/. Defaults to the
        /// github.com API.
        #[prost(string, tag = 3)]
        base_url: String = Text.holds(Content::Url).compared_as(https_server::BASE_URL),
            check(check_base_url),
            show(|url, _| json!(if url.is_empty() { String::new() } else { format!("{url}/") }));
        /// PEM-encoded CA certificates for verifying the server. Defaults to the system trust
        /// store.
        #[prost(string, tag = 4)]
        pub ca_cert: String = Text.holds(Content::KeyFile), check(https_server::ca_certificates);
    }
    groups {
        #[prost(message, required, tag = 5)]
        pub token: TokenFields;
    }
}

/// Returns the URL without a trailing slash. It is empty for github.com.
fn check_base_url(field: &Field, url: String) -> Result<String, RequestError> {
    if url.is_empty() {
        Ok(url)
    } else {
        https_server::url(field, &url)
    }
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
    Ok(request.get::<Config>("")?.ok_or(NOT_FOUND)?.to_reply())
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut config = request.get("")?.unwrap_or_else(Config::with_defaults);
    let organization = config.organization.clone();
    let base_url = config.base_url.clone();
    config.update(request)?;

    let is_name = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
    if config.organization.is_empty() || !config.organization.chars().all(is_name) {
        let problem = "must be an organization name, as it appears in GitHub URLs";
        return Err(RequestError::argument(
            Config::FIELD.organization.name,
            problem,
        ));
    }

    // The stored ID belongs to the previous organization on the previous server.
    if (config.organization != organization || config.base_url != base_url)
        && !request.is_given(&Config::FIELD.organization_id)
    {
        config.organization_id = 0;
    }
    if config.organization_id == 0 {
        let path = format!("orgs/{}", config.organization);
        let found = member::fetch(request, &config, &path, None)?;
        let id = found.as_ref().and_then(|found| found["id"].as_u64());
        config.organization_id = id.filter(|id| *id > 0).ok_or_else(|| {
            let problem = "GitHub did not return the organization's ID; set it explicitly";
            RequestError::argument(Config::FIELD.organization_id.name, problem)
        })?;
    }

    request.put("", &config)?;
    Ok(Reply::default())
}

/// Returns whether an organization object from the GitHub API has the configured ID.
pub(super) fn is_configured_org(value: &Value, config: &Config) -> bool {
    value["id"].as_u64() == Some(config.organization_id)
}
