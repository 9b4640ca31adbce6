//! The `seal` stanza, which selects the auto-unseal provider. Without one, nodes are unsealed with
//! key shares. Secrets in the stanza are read on demand and never printed.

use std::{fmt, path::PathBuf};

use tenure_core::types::{Secret, text};
use tenure_edge::config::keys::KeyTable;
use tenure_edge::config::{
    ApiUrl, ConfigError, Environment, Origin, Section, Value, as_bool, as_string,
};
use zeroize::Zeroizing;

use super::{
    aws_seal,
    aws_seal::AwsKmsSeal,
    cloud_seal::{self, AzureKeyVaultSeal, GcpKmsSeal},
    keys, seal_variables, secret_file,
};

/// The key size of `seal "static"`.
const KEY_BYTES: usize = 32;

/// The `seal` stanzas of a configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SealStanzas {
    /// The auto-unseal provider. If `None`, the node is unsealed with key shares.
    pub enabled: Option<SealStanza>,
    /// The stanza with `disabled = true`: the provider that the cluster migrates from.
    pub disabled: Option<SealStanza>,
}

/// A `seal` stanza.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SealStanza {
    /// `seal "static"`.
    Static(StaticSeal),
    /// `seal "transit"`.
    Transit(TransitSeal),
    /// `seal "awskms"`.
    AwsKms(AwsKmsSeal),
    /// `seal "gcpckms"`.
    GcpKms(GcpKmsSeal),
    /// `seal "azurekeyvault"`.
    AzureKeyVault(AzureKeyVaultSeal),
}

impl SealStanza {
    /// Returns the stanza's type.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Static(_) => "static",
            Self::Transit(_) => "transit",
            Self::AwsKms(_) => "awskms",
            Self::GcpKms(_) => "gcpckms",
            Self::AzureKeyVault(_) => "azurekeyvault",
        }
    }
}

/// `seal "static"`: auto-unseal with a key that is stored locally.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StaticSeal {
    /// `current_key_id`.
    pub current_key_id: String,
    /// `current_key`.
    pub current_key: KeySource,
    /// `previous_key_id` and `previous_key`.
    pub previous: Option<(String, KeySource)>,
}

/// `seal "transit"`: auto-unseal with another server's transit engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransitSeal {
    /// `address`.
    pub address: ApiUrl,
    /// `token`. Defaults to `VAULT_TOKEN` or `BAO_TOKEN`.
    pub token: KeySource,
    /// `key_name`.
    pub key_name: String,
    /// `mount_path`, without leading or trailing slashes. Defaults to `transit`.
    pub mount_path: String,
    /// `namespace`.
    pub namespace: Option<String>,
    /// `disable_renewal`: whether to leave renewing the token to another process.
    pub disable_renewal: bool,
    /// `tls_ca_cert`: the trusted CA certificates. Defaults to the system trust store.
    pub tls_ca_cert: Option<PathBuf>,
    /// `tls_client_cert` and `tls_client_key`.
    pub tls_client: Option<(PathBuf, PathBuf)>,
    /// `tls_server_name`: the name to verify in the certificate, if it differs from the host of
    /// `address`.
    pub tls_server_name: Option<String>,
}

/// The source of a configured secret: a file (`file://…`), an environment variable (`env://…`), or
/// an inline value.
#[derive(Clone, PartialEq, Eq)]
pub enum KeySource {
    /// A file.
    File(PathBuf),
    /// An environment variable.
    Env(String),
    /// An inline value.
    Inline(Secret<String>),
}

impl fmt::Debug for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "file://{}", path.display()),
            Self::Env(name) => write!(f, "env://{name}"),
            Self::Inline(_) => f.write_str("[redacted]"),
        }
    }
}

impl KeySource {
    pub(super) fn parse(text: String) -> Self {
        if let Some(path) = text.strip_prefix("file://") {
            Self::File(path.into())
        } else if let Some(name) = text.strip_prefix("env://") {
            Self::Env(name.to_owned())
        } else {
            Self::Inline(Secret::new(text))
        }
    }

    fn bytes(&self) -> Result<Zeroizing<Vec<u8>>, String> {
        match self {
            Self::Inline(text) => Ok(Zeroizing::new(text.expose().as_bytes().to_vec())),
            Self::Env(name) => match std::env::var(name) {
                Ok(text) => Ok(Zeroizing::new(text.into_bytes())),
                Err(_) => Err(format!("environment variable {name} is not set")),
            },
            Self::File(path) => secret_file::read(path),
        }
    }

    /// Returns the secret as a trimmed string.
    ///
    /// # Errors
    /// Fails if it cannot be read or is empty. The message never includes the secret.
    pub fn text(&self) -> Result<Secret<String>, String> {
        let bytes = self.bytes()?;
        let text = text::decode(&bytes).map_err(|error| format!("{self:?}: {error}"))?;
        match text::trim(&text) {
            "" => Err(format!("{self:?} is empty")),
            text => Ok(Secret::new(text.to_owned())),
        }
    }

    /// Returns the secret as a 32-byte key, which may be raw, hex or base64.
    ///
    /// # Errors
    /// Fails if it cannot be read or is not a valid key. The message never includes the secret.
    pub fn key(&self) -> Result<Secret<[u8; KEY_BYTES]>, String> {
        let bytes = self.bytes()?;
        if bytes.is_empty() {
            return Err(format!("{self:?} is empty"));
        }

        let decoded = || {
            let text = text::join_lines(&text::decode(&bytes).ok()?);
            let decoded = hex::decode(text.as_bytes())
                .ok()
                .or_else(|| text::decode_base64(&text))?;
            Some(Zeroizing::new(decoded))
        };
        let exact = |bytes: &[u8]| bytes.try_into().ok().map(Secret::new);
        exact(&bytes).or_else(|| exact(&decoded()?)).ok_or_else(|| {
            format!("{self:?} must be a {KEY_BYTES}-byte key, in raw, hex or base64 form")
        })
    }
}

pub(super) fn as_key_source(value: &Value) -> Result<KeySource, String> {
    as_string(value).map(KeySource::parse)
}

/// Reads the `seal` stanzas of one file, given with their types.
pub(super) fn read(
    sections: impl IntoIterator<Item = (String, Section)>,
    env: &Environment,
    warnings: &mut Vec<String>,
) -> Result<SealStanzas, ConfigError> {
    let mut stanzas = SealStanzas::default();
    let mut missing_new_seal_error = None;
    for (kind, section) in sections {
        let table =
            key_table(&kind).ok_or_else(|| section.error("type", unsupported_type(&kind)))?;
        let mut section = section.with_table(table);
        let is_disabled = section.flag("disabled")?;

        // `seal "shamir"` is the same as having no seal stanza.
        if kind == "shamir" {
            if is_disabled && env.get("SEAL_TYPE").is_none() {
                let problem = "needs the stanza of the new seal in the same file";
                missing_new_seal_error = Some(section.error("disabled", problem));
            }
            section.finish(warnings)?;
            continue;
        }

        let (slot, problem) = if is_disabled {
            (
                &mut stanzas.disabled,
                "only one seal stanza can be disabled",
            )
        } else {
            (
                &mut stanzas.enabled,
                "only one seal stanza is allowed; to migrate, set disabled = true in the old one",
            )
        };
        if slot.is_some() {
            return Err(section.error("type", problem));
        }
        *slot = Some(read_provider(&kind, section, env, warnings)?);
    }

    match missing_new_seal_error {
        Some(error) if stanzas.enabled.is_none() => Err(error),
        _ => Ok(stanzas),
    }
}

/// Applies `VAULT_SEAL_TYPE`, which stands for an empty stanza of the type `kind`.
pub(super) fn select(
    kind: &str,
    variable: Origin,
    env: &Environment,
    stanzas: &mut SealStanzas,
    warnings: &mut Vec<String>,
) -> Result<(), ConfigError> {
    let kind = kind.to_lowercase();
    let error = |problem| ConfigError::Key {
        origin: variable.clone(),
        key: "seal".to_owned(),
        problem,
    };
    let table = key_table(&kind).ok_or_else(|| error(unsupported_type(&kind)))?;

    match stanzas.enabled.as_ref().map(SealStanza::kind) {
        Some(configured) if configured != kind => {
            return Err(error(format!(
                "selects seal {kind:?}, but the configuration has seal {configured:?}; remove one \
                 of them or, to migrate, set disabled = true in the stanza"
            )));
        }
        None if kind != "shamir" => {
            let mut section = Section::empty(variable, table.stanza.to_owned(), table);
            // Every key of the table must be read.
            section.flag("disabled")?;
            stanzas.enabled = Some(read_provider(&kind, section, env, warnings)?);
        }
        _ => {}
    }

    Ok(())
}

fn unsupported_type(kind: &str) -> String {
    let advice = match kind {
        "pkcs11" => "; to unseal with a TPM or an HSM, see docs/operations/tpm-and-hsm.md",
        _ => "",
    };

    format!(
        "only the seals static, transit, awskms, gcpckms and azurekeyvault are supported{advice}"
    )
}

fn key_table(kind: &str) -> Option<&'static KeyTable> {
    match kind {
        "shamir" => Some(&keys::SEAL_SHAMIR),
        "static" => Some(&keys::SEAL_STATIC),
        "transit" => Some(&keys::SEAL_TRANSIT),
        "awskms" => Some(&keys::SEAL_AWSKMS),
        "gcpckms" => Some(&keys::SEAL_GCPCKMS),
        "azurekeyvault" => Some(&keys::SEAL_AZUREKEYVAULT),
        _ => None,
    }
}

fn read_provider(
    kind: &str,
    mut section: Section,
    env: &Environment,
    warnings: &mut Vec<String>,
) -> Result<SealStanza, ConfigError> {
    seal_variables::supply(kind, &mut section, env, warnings);
    Ok(match kind {
        "static" => SealStanza::Static(read_static(section, warnings)?),
        "transit" => SealStanza::Transit(read_transit(section, warnings)?),
        "gcpckms" => SealStanza::GcpKms(cloud_seal::read_gcp(section, warnings)?),
        "azurekeyvault" => {
            SealStanza::AzureKeyVault(cloud_seal::read_azure(section, env, warnings)?)
        }
        _ => SealStanza::AwsKms(aws_seal::read(section, warnings)?),
    })
}

fn read_static(
    mut section: Section,
    warnings: &mut Vec<String>,
) -> Result<StaticSeal, ConfigError> {
    let current_key_id = section.parse("current_key_id", as_string)?;
    let current_key = section.parse("current_key", as_key_source)?;
    let previous_id = section.parse("previous_key_id", as_string)?;
    let previous = section.parse("previous_key", as_key_source)?;

    let current_key_id =
        current_key_id.ok_or_else(|| section.error("current_key_id", "is required"))?;
    let current_key = current_key.ok_or_else(|| section.error("current_key", "is required"))?;
    let previous = match (previous_id, previous) {
        (None, None) => None,
        (Some(id), Some(key)) if id.value != current_key_id.value => Some((id.value, key.value)),
        (Some(_), Some(_)) => {
            let problem = "must differ from current_key_id";
            return Err(section.error("previous_key_id", problem));
        }
        _ => {
            let problem = "must be set together with previous_key_id";
            return Err(section.error("previous_key", problem));
        }
    };

    if matches!(current_key.value, KeySource::Inline(_)) {
        warnings.push(format!(
            "{}: current_key: the key is inline in the configuration; store it in a file \
             and use file://…",
            current_key.origin
        ));
    }

    section.finish(warnings)?;
    Ok(StaticSeal {
        current_key_id: current_key_id.value,
        current_key: current_key.value,
        previous,
    })
}

/// Parses a value that becomes part of a request path, rejecting anything that could change the
/// path's meaning.
fn as_path_segments(value: &Value) -> Result<String, String> {
    let text = as_string(value)?;
    let text = text.trim_matches('/');
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '/');
    let is_canonical = text.split('/').all(|part| !matches!(part, "" | "." | ".."));
    if !is_canonical || !text.chars().all(is_allowed) {
        return Err("must be letters, digits, -, _ and ., in segments separated by /".into());
    }
    Ok(text.to_owned())
}

fn read_transit(
    mut section: Section,
    warnings: &mut Vec<String>,
) -> Result<TransitSeal, ConfigError> {
    let path = |v: &Value| as_string(v).map(PathBuf::from);
    let address = section.parse("address", |v| ApiUrl::parse(&as_string(v)?))?;
    let token = section.parse("token", as_key_source)?;
    let key_name = section.parse("key_name", as_path_segments)?;
    let mount_path = section.parse("mount_path", as_path_segments)?;
    let namespace = section.parse("namespace", as_string)?;
    let disable_renewal = section.parse("disable_renewal", as_bool)?;
    let ca = section.parse("tls_ca_cert", path)?;
    let client_cert = section.parse("tls_client_cert", path)?;
    let client_key = section.parse("tls_client_key", path)?;
    let server_name = section.parse("tls_server_name", as_string)?;

    let address = address.ok_or_else(|| section.error("address", "is required"))?;
    let key_name = key_name.ok_or_else(|| section.error("key_name", "is required"))?;
    let token_required = "is required unless VAULT_TOKEN or BAO_TOKEN is set";
    let token = token.ok_or_else(|| section.error("token", token_required))?;

    if matches!(token.value, KeySource::Inline(_)) {
        warnings.push(format!(
            "{}: token: the token is inline in the configuration; store it in a file and use \
             file://…",
            token.origin
        ));
    }

    let tls_client = match (client_cert, client_key) {
        (None, None) => None,
        (Some(certificate), Some(key)) => Some((certificate.value, key.value)),
        _ => {
            let problem = "must be set together with tls_client_cert";
            return Err(section.error("tls_client_key", problem));
        }
    };

    if !address.value.is_tls() {
        warnings.push(format!(
            "{}: address: TLS is not used, so the root key crosses the network in plain text",
            address.origin
        ));
    }

    section.finish(warnings)?;
    Ok(TransitSeal {
        address: address.value,
        token: token.value,
        key_name: key_name.value,
        mount_path: mount_path.map_or_else(|| "transit".to_owned(), |setting| setting.value),
        namespace: namespace.map(|setting| setting.value),
        disable_renewal: disable_renewal.is_some_and(|setting| setting.value),
        tls_ca_cert: ca.map(|setting| setting.value),
        tls_client,
        tls_server_name: server_name.map(|setting| setting.value),
    })
}
