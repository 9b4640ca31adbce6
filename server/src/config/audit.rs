//! Validates audit devices, both from configuration files and from API requests. It opens no files.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use tenure_edge::config::{ConfigError, Section, as_string};

use super::keys;

/// The device type, and the special file path, for standard output.
const STDOUT: &str = "stdout";
/// Maximum length of a device's description and option values.
const TEXT_BYTES_MAX: usize = 512;

/// A node's audit configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditConfig {
    /// The devices, in the order of the files.
    pub devices: Vec<AuditDevice>,
    /// `unsafe_allow_api_audit_creation`: whether devices can be created through the API.
    pub api_creation: bool,
    /// `allow_audit_log_prefixing`: whether devices may set a line prefix.
    pub prefixing: bool,
}

/// An audit device.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditDevice {
    /// The device's name, without a trailing slash.
    pub path: String,
    /// `file` or `stdout`.
    pub kind: String,
    /// A human-readable description.
    pub description: String,
    /// The options, as given.
    pub options: BTreeMap<String, String>,
    /// The log file, or `None` for standard output.
    pub file: Option<PathBuf>,
    /// Whether token accessors are hashed.
    pub hmac_accessor: bool,
    /// The prefix of each line.
    pub prefix: String,
    /// Vault's `local` flag, if a request set it. It has no effect.
    pub local: Option<bool>,
}

impl AuditDevice {
    /// Validates a device's settings.
    ///
    /// # Errors
    /// Returns the name of the invalid setting and the problem.
    pub fn new(
        path: &str,
        kind: &str,
        description: &str,
        options: BTreeMap<String, String>,
        prefixing: bool,
    ) -> Result<Self, (String, String)> {
        let invalid = |key: &str, problem: &str| Err((key.to_owned(), problem.to_owned()));

        let path = path.trim_matches('/');
        if tenure_core::types::Path::parse(path).is_err() {
            return invalid(
                "path",
                "must be a valid path without . or .. segments, such as file",
            );
        }
        if !["file", STDOUT].contains(&kind) {
            return invalid("type", "unknown backend type; must be file or stdout");
        }

        let is_text = |text: &str| text.len() <= TEXT_BYTES_MAX && !text.contains(char::is_control);
        if !is_text(description) || !options.values().all(|text| is_text(text)) {
            return invalid(
                "options",
                "the description and each option must be at most 512 bytes, without control \
                 characters",
            );
        }

        let mut device = Self {
            path: path.to_owned(),
            kind: kind.to_owned(),
            description: description.to_owned(),
            file: None,
            hmac_accessor: true,
            prefix: String::new(),
            local: None,
            options: BTreeMap::new(),
        };

        let mut file = "";
        for (name, value) in &options {
            match (name.as_str(), value.as_str()) {
                ("file_path", path) => file = path,
                // The older name of `file_path`, which clients still send.
                ("path", path) => {
                    if file.is_empty() {
                        file = path;
                    }
                }
                ("hmac_accessor", "true" | "1") => {}
                ("hmac_accessor", "false" | "0") => device.hmac_accessor = false,
                ("hmac_accessor", _) => return invalid(name, "must be true or false"),
                ("prefix", "") | ("log_raw", "false" | "0") | ("mode", "0600" | "600") => {}
                ("format", "json") | ("elide_list_responses", _) => {}
                ("prefix", prefix) if prefixing => prefix.clone_into(&mut device.prefix),
                ("prefix", _) => return invalid(name, "requires allow_audit_log_prefixing = true"),
                ("log_raw", _) => {
                    return invalid(
                        name,
                        "must be false; secrets are never logged in plain text",
                    );
                }
                ("mode", _) => {
                    return invalid(
                        name,
                        "must be 0600; only the server's user may access the audit log",
                    );
                }
                ("format", _) => return invalid(name, "must be json"),
                _ => return invalid("options", "contains an unknown option"),
            }
        }

        match (kind, file) {
            (STDOUT, "") | ("file", STDOUT) => {}
            (STDOUT, _) => return invalid("file_path", "must not be set for type stdout"),
            (_, "") => return invalid("file_path", "file_path is required"),
            (_, path) if !Path::new(path).is_absolute() => {
                return invalid("file_path", "must be absolute");
            }
            (_, path) => device.file = Some(path.into()),
        }

        device.options = options;
        Ok(device)
    }
}

/// Reads an audit stanza.
pub(super) fn read(
    kind: &str,
    mut section: Section,
    warnings: &mut Vec<String>,
) -> Result<AuditDevice, ConfigError> {
    let label = section.label();
    let mut section = section.with_table(&keys::AUDIT);
    let value_of = |setting: Option<tenure_edge::config::Configured<String>>| {
        setting.map(|setting| setting.value)
    };
    let path = value_of(section.parse("path", as_string)?).or(label);
    let description = value_of(section.parse("description", as_string)?).unwrap_or_default();

    let mut options = BTreeMap::new();
    if let Some(options_stanza) = section.stanza("options")? {
        let mut options_stanza = options_stanza.with_table(&keys::AUDIT_OPTIONS);
        for name in ["file_path", "prefix"] {
            let value = value_of(options_stanza.parse(name, as_string)?);
            options.extend(value.map(|value| (name.to_owned(), value)));
        }
        let hashed = options_stanza.parse("hmac_accessor", tenure_edge::config::as_bool)?;
        options
            .extend(hashed.map(|setting| ("hmac_accessor".to_owned(), setting.value.to_string())));
        options_stanza.finish(warnings)?;
    }

    let path = path.unwrap_or_else(|| kind.to_owned());
    // Allow a prefix for now. Another file may set `allow_audit_log_prefixing`, so it is checked
    // after merging.
    let device = AuditDevice::new(&path, kind, &description, options, true)
        .map_err(|(key, problem)| section.error(&key, problem))?;

    section.finish(warnings)?;
    Ok(device)
}
