//! Parses the `sink` stanzas.

use std::path::PathBuf;
use std::time::Duration;

use tenure_edge::config::defaults::SECOND;
use tenure_edge::config::keys::{
    KeyTable, PATH, TEXT, ValueType, default_false, key, no_default, required,
};
use tenure_edge::config::{ConfigError, PERMISSION_BITS, Section, as_string};

/// The allowed range of `wrap_ttl`.
pub(crate) const WRAP_TTL: ValueType =
    ValueType::Duration(SECOND, Duration::from_secs(32 * 86_400));
/// Default mode of a token file: readable by the agent's user and group, as in Vault.
const DEFAULT_MODE: u32 = 0o640;

/// `auto_auth { sink … }`.
pub const SINK: KeyTable = KeyTable {
    stanza: "auto_auth: sink",
    about: "Writes each new token to a destination: `sink \"file\" { … }` or `sink { type = \
         \"file\" … }`. If both wrapping and encryption are set, the token is wrapped first \
         and then encrypted.",
    keys: &[
        key(
            "type",
            ValueType::Text("`file`"),
            || "the stanza's label".into(),
            "Type of the sink.",
        ),
        key(
            "config",
            ValueType::Stanza,
            required,
            "File settings; see below.",
        ),
        key(
            "wrap_ttl",
            WRAP_TTL,
            no_default,
            "Wrap the token with this TTL and write the wrap info instead: `{\"token\": …, \
             \"ttl\": …, \"creation_path\": …}`.",
        ),
        key(
            "dh_type",
            ValueType::Text("`curve25519`"),
            no_default,
            "Encrypt the token to the service's public key, with X25519 and AES-256-GCM: \
             `{\"curve25519_public_key\": …, \"nonce\": …, \"encrypted_payload\": …}`.",
        ),
        key(
            "dh_path",
            PATH,
            no_default,
            "Path to the service's base64-encoded public key, in the form \
             `{\"curve25519_public_key\": \"…\"}`.",
        ),
        key(
            "derive_key",
            ValueType::Flag,
            default_false,
            "Derive the encryption key from the shared secret and both public keys \
             (HKDF-SHA256). Recommended, but older readers do not support it.",
        ),
        key(
            "aad",
            TEXT,
            no_default,
            "Additional authenticated data, which the reader must supply to decrypt the token.",
        ),
        key(
            "aad_env_var",
            ValueType::Text("environment variable name"),
            no_default,
            "Environment variable that contains the additional authenticated data. \
             Overrides `aad`.",
        ),
    ],
    unsupported: &[],
};

/// `sink "file" { config … }`.
pub const FILE: KeyTable = KeyTable {
    stanza: "sink \"file\": config",
    about: "Writes the token to a file. The file is replaced atomically, so readers see either \
         the old or the new token.",
    keys: &[
        key(
            "path",
            PATH,
            required,
            "Path of the file. Its directory must exist.",
        ),
        key(
            "mode",
            ValueType::Text("[file mode](agent.md#file-modes), such as `\"0640\"`"),
            || "0640".into(),
            "Mode of the file.",
        ),
        key(
            "owner",
            ValueType::Number(0, u32::MAX as u64),
            || "the agent's user".into(),
            "User ID of the file's owner.",
        ),
        key(
            "group",
            ValueType::Number(0, u32::MAX as u64),
            || "the agent's group".into(),
            "Group ID of the file.",
        ),
    ],
    unsupported: &[],
};

/// The configuration of one sink.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SinkConfig {
    /// The destination file.
    pub file: FileConfig,
    /// `wrap_ttl`.
    pub wrap_ttl: Option<Duration>,
    /// `dh_type` and its related keys.
    pub encryption: Option<EncryptionConfig>,
}

/// A sink's file, with its mode and owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileConfig {
    /// `path`.
    pub path: PathBuf,
    /// `mode`.
    pub mode: u32,
    /// `owner`.
    pub owner: Option<u32>,
    /// `group`.
    pub group: Option<u32>,
}

/// Settings for encrypting the token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncryptionConfig {
    /// `dh_path`.
    pub public_key: PathBuf,
    /// `derive_key`.
    pub derives_key: bool,
    /// `aad`, `aad_env_var`.
    pub aad: String,
}

impl SinkConfig {
    /// Parses the stanza.
    ///
    /// # Errors
    /// A key is unknown or has an invalid value.
    pub fn read(
        kind: &str,
        section: Section,
        warnings: &mut Vec<String>,
    ) -> Result<Self, ConfigError> {
        let mut section = section.with_table(&SINK).without_empty_strings();
        // In a JSON `sinks` list, the label is "sink" and the type is inside the stanza.
        let explicit_kind = section.parse("type", as_string)?;
        let kind = explicit_kind
            .as_ref()
            .map_or(kind, |configured| configured.value.as_str());
        if kind != "file" {
            return Err(section.error("type", format!("must be \"file\", not {kind:?}")));
        }

        let Some(config) = section.block("config")? else {
            return Err(section.error("config", "is required"));
        };
        let file = FileConfig::read(config, warnings)?;
        let wrap_ttl = section.lenient_duration("wrap_ttl")?;
        let encryption = EncryptionConfig::read(&mut section)?;

        section.finish(warnings)?;
        Ok(Self {
            file,
            wrap_ttl: wrap_ttl.map(|configured| configured.value),
            encryption,
        })
    }

    /// Returns whether the file holds the token in plaintext, unwrapped.
    pub(crate) fn is_plain(&self) -> bool {
        self.wrap_ttl.is_none() && self.encryption.is_none()
    }
}

impl FileConfig {
    fn read(section: Section, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        let mut section = section.with_table(&FILE);
        let path = section.parse("path", |value| as_string(value).map(PathBuf::from))?;
        let Some(path) = path else {
            return Err(section.error("path", "is required"));
        };
        if path.value.file_name().is_none() {
            return Err(section.error_at(path.origin, "path", "must name a file"));
        }

        let mode = section.mode("mode", PERMISSION_BITS)?;
        // The key table limits these to the range of `u32`.
        let mut id = |key| -> Result<_, ConfigError> {
            Ok(section.number(key)?.and_then(|id| u32::try_from(id).ok()))
        };
        let owner = id("owner")?;
        let group = id("group")?;

        section.finish(warnings)?;
        Ok(Self {
            path: path.value,
            mode: mode.unwrap_or(DEFAULT_MODE),
            owner,
            group,
        })
    }
}

impl EncryptionConfig {
    fn read(section: &mut Section) -> Result<Option<Self>, ConfigError> {
        let kind = section.parse("dh_type", as_string)?;
        let path = section.parse("dh_path", |value| as_string(value).map(PathBuf::from))?;
        let derives_key = section.flag("derive_key")?;
        let aad = section.parse("aad", as_string)?;
        let variable = section.parse("aad_env_var", as_string)?;

        let (public_key, kind) = match (path, kind) {
            (None, None) if aad.is_none() && variable.is_none() && !derives_key => return Ok(None),
            (Some(path), Some(kind)) => (path.value, kind),
            _ => {
                let problem = "is required, together with dh_path, to encrypt the token";
                return Err(section.error("dh_type", problem));
            }
        };
        if kind.value != "curve25519" {
            let problem = format!("must be \"curve25519\", not {:?}", kind.value);
            return Err(section.error_at(kind.origin, "dh_type", problem));
        }

        let aad = match variable {
            Some(configured) => std::env::var(&configured.value).map_err(|_| {
                let problem = format!("environment variable {} is not set", configured.value);
                section.error_at(configured.origin, "aad_env_var", problem)
            })?,
            None => aad.map(|configured| configured.value).unwrap_or_default(),
        };

        Ok(Some(Self {
            public_key,
            derives_key,
            aad,
        }))
    }
}
