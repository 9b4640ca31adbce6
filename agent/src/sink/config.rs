//! The stanzas `sink`.

use std::path::PathBuf;
use std::time::Duration;

use tenure_edge::config::defaults::SECOND;
use tenure_edge::config::keys::{PATH, TEXT, Table, Takes, key, needed, no, none};
use tenure_edge::config::{ConfigError, PERMISSION_BITS, Section, as_string};

/// Wrapped answers wait for at most so long.
pub(crate) const WRAP_TTL: Takes = Takes::Duration(SECOND, Duration::from_secs(32 * 86_400));
/// Who may read the token where nobody says: the agent's user and its group, as in Vault.
const MODE: u32 = 0o640;

/// `auto_auth { sink … }`.
pub const SINK: Table = Table {
    stanza: "auto_auth: sink",
    about: "Where the token is written, and as what: `sink \"file\" { … }`, or `sink { type = \"file\" … }`. It is written \
            when there is another one. With both, it is wrapped first and then encrypted.",
    keys: &[
        key("config", Takes::Stanza, needed, "Which file: see below."),
        key(
            "wrap_ttl",
            WRAP_TTL,
            none,
            "The file has the token of a wrapped answer instead, which waits for so long and holds the token: \
             `{\"token\": …, \"ttl\": …, \"creation_path\": …}`.",
        ),
        key(
            "dh_type",
            Takes::Text("`curve25519`"),
            none,
            "The token is encrypted to a key that the service has made: `{\"curve25519_public_key\": …, \"nonce\": …, \
             \"encrypted_payload\": …}`, by X25519 and AES-256-GCM.",
        ),
        key(
            "dh_path",
            PATH,
            none,
            "A file with the service's public key: `{\"curve25519_public_key\": \"…\"}`, in base64.",
        ),
        key(
            "derive_key",
            Takes::Flag,
            no,
            "Whether the key of the encryption is derived from both public keys, too (HKDF-SHA256). Better, and not \
             what old readers expect.",
        ),
        key(
            "aad",
            TEXT,
            none,
            "What the reader must know beside its key, to be sure that the file is meant for it.",
        ),
        key(
            "aad_env_var",
            Takes::Text("name of a variable"),
            none,
            "The same from the environment. It goes before `aad`.",
        ),
    ],
    foreign: &[],
};

/// `sink "file" { config … }`.
pub const FILE: Table = Table {
    stanza: "sink \"file\": config",
    about: "A file that is exchanged as a whole: whoever reads it has the old token or the new one.",
    keys: &[
        key(
            "path",
            PATH,
            needed,
            "The file. Its folder has to be there.",
        ),
        key(
            "mode",
            Takes::Text("[file mode](agent-templates.md#file-modes), such as `\"0640\"`"),
            || "0640".into(),
            "Who may read it.",
        ),
        key(
            "owner",
            Takes::Number(0, u32::MAX as u64),
            || "the agent's user".into(),
            "The id of the user whose file it is.",
        ),
        key(
            "group",
            Takes::Number(0, u32::MAX as u64),
            || "the agent's group".into(),
            "The id of the group whose file it is.",
        ),
    ],
    foreign: &[],
};

/// One place where the token is written, and as what.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SinkConfig {
    /// The file.
    pub file: FileConfig,
    /// `wrap_ttl`.
    pub wrap_ttl: Option<Duration>,
    /// `dh_type` and what belongs to it.
    pub encryption: Option<EncryptionConfig>,
}

/// A file, and whose it is.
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

/// To whom the token is encrypted.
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
    /// Reads the stanza.
    ///
    /// # Errors
    /// A key is unknown, or its value is no good.
    pub fn read(
        kind: &str,
        section: Section,
        warnings: &mut Vec<String>,
    ) -> Result<Self, ConfigError> {
        let mut section = section.with(&SINK);
        if kind != "file" {
            return Err(section.error("type", format!("{kind:?} is not \"file\"")));
        }
        let Some(config) = section.block("config")? else {
            return Err(section.error("config", "is needed: which file?"));
        };
        let file = FileConfig::read(config, warnings)?;
        let wrap_ttl = section.lenient_duration("wrap_ttl")?;
        let encryption = EncryptionConfig::read(&mut section)?;
        section.finish(warnings)?;
        Ok(Self {
            file,
            wrap_ttl: wrap_ttl.map(|set| set.value),
            encryption,
        })
    }

    /// Whether the file holds the token itself.
    pub(crate) fn is_plain(&self) -> bool {
        self.wrap_ttl.is_none() && self.encryption.is_none()
    }
}

impl FileConfig {
    fn read(section: Section, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        let mut section = section.with(&FILE);
        let path = section.parse("path", |value| as_string(value).map(PathBuf::from))?;
        let Some(path) = path else {
            return Err(section.error("path", "is needed"));
        };
        if path.value.file_name().is_none() {
            return Err(section.error_at(path.origin, "path", "names no file"));
        }
        let mode = section.mode("mode", PERMISSION_BITS)?;
        // Their table keeps them within what the type holds.
        let mut id = |key| -> Result<_, ConfigError> {
            Ok(section.number(key)?.and_then(|id| u32::try_from(id).ok()))
        };
        let (owner, group) = (id("owner")?, id("group")?);
        section.finish(warnings)?;
        Ok(Self {
            path: path.value,
            mode: mode.unwrap_or(MODE),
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
                let problem =
                    "is needed, and dh_path with it: to which key is the token encrypted?";
                return Err(section.error("dh_type", problem));
            }
        };
        if kind.value != "curve25519" {
            let problem = format!("{:?} is not \"curve25519\"", kind.value);
            return Err(section.error_at(kind.origin, "dh_type", problem));
        }
        let aad = match variable {
            Some(set) => std::env::var(&set.value).map_err(|_| {
                let problem = format!("the variable {} isn't set", set.value);
                section.error_at(set.origin, "aad_env_var", problem)
            })?,
            None => aad.map(|set| set.value).unwrap_or_default(),
        };
        Ok(Some(Self {
            public_key,
            derives_key,
            aad,
        }))
    }
}
