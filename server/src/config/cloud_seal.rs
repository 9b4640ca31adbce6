//! The `seal "gcpckms"` and `seal "azurekeyvault"` stanzas. Reading them settles every URL that the
//! provider uses, except for those in a Google Cloud credentials file.

use std::path::PathBuf;

use tenure_edge::config::{
    ConfigError, Configured, Environment, Origin, Section, Value, as_string,
};
use tenure_url::HttpUrl;

use super::seal::{KeySource, as_key_source};

/// The default `endpoint` of `seal "gcpckms"`.
pub(super) const GCP_ENDPOINT: &str = "https://cloudkms.googleapis.com";
/// The default `metadata_endpoint` in both clouds.
pub(crate) const METADATA_ENDPOINT: &str = "http://169.254.169.254";
/// Azure's clouds: the name, the DNS suffix of Key Vault, and the authority host.
const AZURE_CLOUDS: [(&str, &str, &str); 3] = [
    (
        "AzurePublicCloud",
        "vault.azure.net",
        "https://login.microsoftonline.com",
    ),
    (
        "AzureUSGovernmentCloud",
        "vault.usgovcloudapi.net",
        "https://login.microsoftonline.us",
    ),
    (
        "AzureChinaCloud",
        "vault.azure.cn",
        "https://login.chinacloudapi.cn",
    ),
];

/// `seal "gcpckms"`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GcpKmsSeal {
    /// `project`.
    pub project: String,
    /// `region`: the key ring's location.
    pub region: String,
    /// `key_ring`.
    pub key_ring: String,
    /// `crypto_key`.
    pub crypto_key: String,
    /// `credentials`. If `None`, tokens come from the metadata server.
    pub credentials: Option<KeySource>,
    /// `endpoint`, without a trailing slash.
    pub endpoint: String,
    /// `metadata_endpoint`, without a trailing slash.
    pub metadata_endpoint: String,
}

/// `seal "azurekeyvault"`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AzureKeyVaultSeal {
    /// `endpoint` without a trailing slash, or the URL of `vault_name`.
    pub endpoint: String,
    /// `key_name`.
    pub key_name: String,
    /// `resource`: the DNS suffix of the service, which is also the audience of its tokens.
    pub resource: String,
    /// How the node authenticates.
    pub identity: AzureIdentity,
}

/// How a node authenticates to Azure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AzureIdentity {
    /// The machine's managed identity.
    Managed {
        /// `metadata_endpoint`, without a trailing slash.
        metadata_endpoint: String,
        /// `client_id`, which selects a user-assigned identity.
        client_id: Option<String>,
    },
    /// An identity that logs in to Microsoft Entra ID.
    Application {
        /// `authority_host`, without a trailing slash.
        authority_host: String,
        /// `tenant_id`.
        tenant_id: String,
        /// `client_id`.
        client_id: String,
        /// What it logs in with.
        credential: ClientCredential,
    },
}

/// What an Azure application logs in with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientCredential {
    /// `federated_token_file`.
    FederatedTokenFile(PathBuf),
    /// `client_secret`.
    Secret(KeySource),
}

/// Parses a name that becomes part of a URL. It may contain letters, digits and `punctuation`.
fn name(
    section: &mut Section,
    key: &str,
    punctuation: &str,
) -> Result<Option<String>, ConfigError> {
    let parsed = section.parse(key, |value| {
        let text = as_string(value)?;
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || punctuation.contains(c);
        if text.chars().all(is_allowed) && text.contains(|c: char| c.is_ascii_alphanumeric()) {
            Ok(text)
        } else {
            Err(format!(
                "must be letters, digits and any of {punctuation:?}"
            ))
        }
    });
    Ok(parsed?.map(|setting| setting.value))
}

fn required_name(
    section: &mut Section,
    key: &str,
    punctuation: &str,
) -> Result<String, ConfigError> {
    name(section, key, punctuation)?.ok_or_else(|| section.error(key, "is required"))
}

fn parse_url(text: &str) -> Result<HttpUrl, String> {
    let url = HttpUrl::parse(text)?;
    match url.uri().query() {
        Some(_) => Err("must not have a query".to_owned()),
        None => Ok(url),
    }
}

/// Parses a URL to which `secrets` are sent, and warns if it has no TLS.
fn service_url(
    section: &mut Section,
    key: &str,
    secrets: &str,
) -> Result<Option<String>, ConfigError> {
    let Some(url) = section.parse(key, |value| parse_url(&as_string(value)?))? else {
        return Ok(None);
    };
    if !url.value.is_tls() {
        let warning = format!("TLS is not used, so {secrets} cross the network in plain text");
        section.warn(&url.origin, key, &warning);
    }
    Ok(Some(url.value.base()))
}

/// Parses `metadata_endpoint`. As in `GCE_METADATA_HOST`, the scheme may be omitted.
fn metadata_endpoint(section: &mut Section) -> Result<String, ConfigError> {
    let url = section.parse("metadata_endpoint", |value| match as_string(value)? {
        text if text.contains("://") => parse_url(&text),
        host => parse_url(&format!("http://{host}")),
    })?;
    Ok(url.map_or_else(|| METADATA_ENDPOINT.to_owned(), |url| url.value.base()))
}

/// Parses `credentials`, which is a path unless it is a reference.
fn as_credentials(value: &Value) -> Result<KeySource, String> {
    match as_key_source(value)? {
        KeySource::Inline(text) if text.expose().trim_start().starts_with('{') => {
            Err("must be the path of the credentials file, not its content".to_owned())
        }
        KeySource::Inline(path) => Ok(KeySource::File(path.expose().into())),
        reference => Ok(reference),
    }
}

pub(super) fn read_gcp(
    section: Section,
    warnings: &mut Vec<String>,
) -> Result<GcpKmsSeal, ConfigError> {
    let mut section = section.without_empty_strings();
    let endpoint = service_url(&mut section, "endpoint", "the root key and access tokens")?;
    let credentials = section.parse("credentials", as_credentials)?;
    let seal = GcpKmsSeal {
        // A domain-scoped project is written `example.com:name`.
        project: required_name(&mut section, "project", "-.:")?,
        region: required_name(&mut section, "region", "-")?,
        key_ring: required_name(&mut section, "key_ring", "-_")?,
        crypto_key: required_name(&mut section, "crypto_key", "-_")?,
        credentials: credentials.map(|setting| setting.value),
        endpoint: endpoint.unwrap_or_else(|| GCP_ENDPOINT.to_owned()),
        metadata_endpoint: metadata_endpoint(&mut section)?,
    };
    section.finish(warnings)?;
    Ok(seal)
}

/// Parses `environment` into the DNS suffix of Key Vault and the authority host.
fn as_azure_cloud(value: &Value) -> Result<(&'static str, &'static str), String> {
    let name = match as_string(value)?.to_lowercase().as_str() {
        "azurecloud" => "AzurePublicCloud".to_owned(),
        "azureusgovernment" => "AzureUSGovernmentCloud".to_owned(),
        other => other.to_owned(),
    };
    let cloud = AZURE_CLOUDS
        .iter()
        .find(|(known, ..)| known.eq_ignore_ascii_case(&name));
    let names = AZURE_CLOUDS.map(|(name, ..)| name).join(", ");
    cloud
        .map(|&(_, suffix, authority)| (suffix, authority))
        .ok_or_else(|| format!("must be one of {names}"))
}

pub(super) fn read_azure(
    section: Section,
    env: &Environment,
    warnings: &mut Vec<String>,
) -> Result<AzureKeyVaultSeal, ConfigError> {
    let mut section = section.without_empty_strings();
    let [(_, public_suffix, public_authority), ..] = AZURE_CLOUDS;
    let cloud = section.parse("environment", as_azure_cloud)?;
    let (suffix, authority) = cloud.map_or((public_suffix, public_authority), |cloud| cloud.value);
    let resource = name(&mut section, "resource", "-.")?.unwrap_or_else(|| suffix.to_owned());
    let vault_name = required_name(&mut section, "vault_name", "-")?;
    let endpoint = service_url(&mut section, "endpoint", "the root key and access tokens")?;
    let seal = AzureKeyVaultSeal {
        endpoint: endpoint.unwrap_or_else(|| format!("https://{vault_name}.{resource}")),
        // Azure allows no underscore, but Vault's example has one.
        key_name: required_name(&mut section, "key_name", "-_")?,
        resource,
        identity: read_azure_identity(&mut section, authority, env)?,
    };
    section.finish(warnings)?;
    Ok(seal)
}

fn read_azure_identity(
    section: &mut Section,
    default_authority: &str,
    env: &Environment,
) -> Result<AzureIdentity, ConfigError> {
    let tenant_id = name(section, "tenant_id", "-.")?;
    let client_id = section.parse("client_id", as_string)?;
    let client_id = client_id.map(|setting| setting.value);
    let has_authority_host = section.has_string("authority_host");
    let authority_host = service_url(section, "authority_host", "the node's credentials")?;
    let metadata_endpoint = metadata_endpoint(section)?;

    let Some(credential) = read_client_credential(section)? else {
        if env.get_exact("AZURE_CLIENT_CERTIFICATE_PATH").is_some() {
            let problem = "AZURE_CLIENT_CERTIFICATE_PATH is not supported; set this key or \
                 federated_token_file, or unset the variable to use a managed identity";
            return Err(section.error("client_secret", problem));
        }

        if has_authority_host {
            let warning = "ignored: without client_secret or federated_token_file, the node uses a \
                 managed identity";
            section.warn(&section.origin(), "authority_host", warning);
        }

        return Ok(AzureIdentity::Managed {
            metadata_endpoint,
            client_id,
        });
    };

    let missing = |key| {
        section.error(
            key,
            "is required with client_secret or federated_token_file",
        )
    };
    Ok(AzureIdentity::Application {
        authority_host: authority_host.unwrap_or_else(|| default_authority.to_owned()),
        tenant_id: tenant_id.ok_or_else(|| missing("tenant_id"))?,
        client_id: client_id.ok_or_else(|| missing("client_id"))?,
        credential,
    })
}

/// Prefers workload identity to a client secret, except that a variable never overrides the stanza.
fn read_client_credential(section: &mut Section) -> Result<Option<ClientCredential>, ConfigError> {
    let mut file = section.parse("federated_token_file", as_string)?;
    let mut secret = section.parse("client_secret", as_key_source)?;

    let is_variable = |origin: &Origin| matches!(origin, Origin::Environment(_));
    if let (Some(token), Some(other)) = (&file, &secret) {
        if is_variable(&token.origin) && !is_variable(&other.origin) {
            let warning = "ignored: the stanza sets client_secret";
            section.warn(&token.origin, "federated_token_file", warning);
            file = None;
        } else {
            let warning = "ignored: federated_token_file takes precedence";
            section.warn(&other.origin, "client_secret", warning);
            secret = None;
        }
    }

    if let Some(Configured {
        value: KeySource::Inline(_),
        origin,
    }) = &secret
    {
        let warning =
            "the secret is inline in the configuration; store it in a file and use file://…";
        section.warn(origin, "client_secret", warning);
    }

    let file = file.map(|path| ClientCredential::FederatedTokenFile(path.value.into()));
    Ok(file.or(secret.map(|secret| ClientCredential::Secret(secret.value))))
}
