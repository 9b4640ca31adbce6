//! Parses the `spiffe` stanza.

use std::path::PathBuf;

use tenure_edge::config::keys::{KeyTable, PATH, TEXT, key, no_default, required};
use tenure_edge::config::{ConfigError, Section, as_string};

const DEFAULT_MOUNT: &str = "spiffe";

/// Keys of the `spiffe` stanza.
pub const SPIFFE: KeyTable = KeyTable {
    stanza: "spiffe",
    about: "Provides a workload identity. It requires `auto_auth`, and `socket` or `directory`.",
    keys: &[
        key("role", TEXT, required, "Role of the `spiffe` engine."),
        key(
            "mount",
            TEXT,
            || DEFAULT_MOUNT.into(),
            "Path of the engine, in the token's namespace.",
        ),
        key(
            "socket",
            PATH,
            no_default,
            "Unix socket on which to serve the SPIFFE Workload API.",
        ),
        key(
            "directory",
            PATH,
            no_default,
            "Directory to write `identity.pem` and `bundle.pem` to.",
        ),
    ],
    unsupported: &[],
};

/// The `spiffe` configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpiffeConfig {
    pub(crate) role: String,
    pub(crate) mount: String,
    pub(crate) socket: Option<PathBuf>,
    pub(crate) directory: Option<PathBuf>,
}

impl SpiffeConfig {
    pub(crate) fn read(section: Section, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        let mut section = section.with_table(&SPIFFE).without_empty_strings();
        let mut text = |key| Ok(section.parse(key, as_string)?.map(|setting| setting.value));
        let (role, mount) = (text("role")?, text("mount")?);
        let socket = text("socket")?.map(PathBuf::from);
        let directory = text("directory")?.map(PathBuf::from);

        let role = role.ok_or_else(|| section.error("role", "is required"))?;
        if socket.is_none() && directory.is_none() {
            return Err(section.error("socket", "is required unless directory is set"));
        }
        if socket
            .as_ref()
            .is_some_and(|path| path.starts_with("unix:"))
        {
            return Err(section.error("socket", "must be a path, without unix://"));
        }
        section.finish(warnings)?;

        let mount = mount.as_deref().unwrap_or(DEFAULT_MOUNT).trim_matches('/');
        Ok(Self {
            role,
            mount: mount.to_owned(),
            socket,
            directory,
        })
    }
}
