//! Audit devices as they are configured, or asked for over the API: both are checked alike. Opens nothing.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use tenure_edge::config::{ConfigError, Section, as_string};

use super::keys;

/// By this, in the place of a path, a file is standard output.
const STDOUT: &str = "stdout";
/// Longest name, description, path and prefix.
const TEXT_BYTES_MAX: usize = 512;

/// The audit of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditConfig {
    /// The devices, by their order in the files.
    pub devices: Vec<AuditDevice>,
    /// `unsafe_allow_api_audit_creation`: whether the API may make further ones.
    pub api_creation: bool,
    /// `allow_audit_log_prefixing`: whether lines may have a prefix.
    pub prefixing: bool,
}

/// An audit device.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditDevice {
    /// Its name, without a slash at its end.
    pub path: String,
    /// `file` or `stdout`.
    pub kind: String,
    /// For people.
    pub description: String,
    /// Its options, as they were given.
    pub options: BTreeMap<String, String>,
    /// Where it writes; `None`: to standard output.
    pub file: Option<PathBuf>,
    /// Whether a hash stands for accessors.
    pub hmac_accessor: bool,
    /// What each line begins with.
    pub prefix: String,
    /// Vault's `local` flag, if a request set it. It has no effect.
    pub local: Option<bool>,
}

impl AuditDevice {
    /// Checks what a device is to be.
    ///
    /// # Errors
    /// The name of what is wrong, and what.
    pub fn new(
        path: &str,
        kind: &str,
        description: &str,
        options: BTreeMap<String, String>,
        prefixing: bool,
    ) -> Result<Self, (String, String)> {
        let wrong = |what: &str, problem: &str| Err((what.to_owned(), problem.to_owned()));
        let path = path.trim_matches('/');
        if tenure_core::types::Path::parse(path).is_err() {
            return wrong(
                "path",
                "not a name: segments without . and .., such as file",
            );
        }
        if !["file", STDOUT].contains(&kind) {
            return wrong("type", "unknown backend type: file and stdout are offered");
        }
        let is_text = |text: &str| text.len() <= TEXT_BYTES_MAX && !text.contains(char::is_control);
        if !is_text(description) || !options.values().all(|text| is_text(text)) {
            return wrong("options", "at most 512 bytes, without control characters");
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
                // Its older name, which clients still send.
                ("path", path) => {
                    if file.is_empty() {
                        file = path;
                    }
                }
                ("hmac_accessor", "true" | "1") => {}
                ("hmac_accessor", "false" | "0") => device.hmac_accessor = false,
                ("hmac_accessor", _) => return wrong(name, "neither true nor false"),
                ("prefix", "") | ("log_raw", "false" | "0") | ("mode", "0600" | "600") => {}
                ("format", "json") | ("elide_list_responses", _) => {}
                ("prefix", prefix) if prefixing => prefix.clone_into(&mut device.prefix),
                ("prefix", _) => return wrong(name, "needs allow_audit_log_prefixing = true"),
                ("log_raw", _) => return wrong(name, "no secret is written in clear"),
                ("mode", _) => return wrong(name, "0600: records are for the server's user alone"),
                ("format", _) => return wrong(name, "json: no other is offered"),
                _ => return wrong("options", "one of them is unknown"),
            }
        }
        match (kind, file) {
            (STDOUT, "") | ("file", STDOUT) => {}
            (STDOUT, _) => return wrong("file_path", "standard output has none"),
            (_, "") => return wrong("file_path", "file_path is required"),
            (_, path) if !Path::new(path).is_absolute() => {
                return wrong("file_path", "must be absolute");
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
    let mut section = section.with(&keys::AUDIT);
    let text = |set: Option<tenure_edge::config::Set<String>>| set.map(|set| set.value);
    let path = text(section.parse("path", as_string)?).or(label);
    let description = text(section.parse("description", as_string)?).unwrap_or_default();
    let mut options = BTreeMap::new();
    if let Some(given) = section.stanza("options")? {
        let mut given = given.with(&keys::AUDIT_OPTIONS);
        for name in ["file_path", "prefix"] {
            let value = text(given.parse(name, as_string)?);
            options.extend(value.map(|value| (name.to_owned(), value)));
        }
        let hashed = given.parse("hmac_accessor", tenure_edge::config::as_bool)?;
        options.extend(hashed.map(|set| ("hmac_accessor".to_owned(), set.value.to_string())));
        given.finish(warnings)?;
    }
    let path = path.unwrap_or_else(|| kind.to_owned());
    // Whether lines may have a prefix, another file may say.
    let device = AuditDevice::new(&path, kind, &description, options, true);
    let device = device.map_err(|(what, problem)| section.error(&what, problem))?;
    section.finish(warnings)?;
    Ok(device)
}
