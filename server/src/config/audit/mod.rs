//! Validates audit devices, both from configuration files and from API requests. It opens no files.

mod http;
mod options;
mod socket;
mod stanza;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use tenure_edge::config::{ConfigError, Environment, Section, as_string};

use self::options::OptionReader;
pub(super) use self::{
    http::HTTP_MESSAGE_BYTES,
    options::WRITE_TIMEOUT,
    socket::{DATAGRAM_BYTES_MAX, SYSLOG_MESSAGE_BYTES},
};
pub use self::{
    http::HttpCollector,
    socket::{CollectorAddress, Framing, IpFamily, SocketCollector, SyslogHeader},
};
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

impl AuditConfig {
    /// Checks the devices of all files together.
    pub(super) fn check(&self) -> Result<(), &'static str> {
        let devices = &self.devices;
        if has_duplicates(devices.iter().map(|device| &device.path)) {
            return Err("two devices have the same name");
        }
        if has_duplicates(devices.iter().filter_map(|device| device.file.as_ref())) {
            return Err("two devices write to the same file");
        }

        if !self.prefixing && devices.iter().any(|device| !device.prefix.is_empty()) {
            return Err("prefix: requires allow_audit_log_prefixing = true");
        }
        if !devices.is_empty() && devices.iter().all(AuditDevice::is_best_effort) {
            return Err(
                "UDP cannot confirm that a request was recorded; add another kind of device",
            );
        }

        Ok(())
    }
}

fn has_duplicates<T: Ord>(mut items: impl Iterator<Item = T>) -> bool {
    let mut seen = BTreeSet::new();
    items.any(|item| !seen.insert(item))
}

/// The log collector to which a device sends its records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CollectorConfig {
    /// A `socket` or `syslog` device.
    Socket(SocketCollector),
    /// An `http` device.
    Http(HttpCollector),
}

/// An audit device.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditDevice {
    /// The device's name, without a trailing slash.
    pub path: String,
    /// `file`, `stdout`, `socket`, `syslog` or `http`.
    pub kind: String,
    /// A human-readable description.
    pub description: String,
    /// The options as given, without credentials.
    pub options: BTreeMap<String, String>,
    /// The log file, or `None` for standard output or a collector.
    pub file: Option<PathBuf>,
    /// The collector of a `socket`, `syslog` or `http` device.
    pub collector: Option<CollectorConfig>,
    /// Whether token accessors are hashed.
    pub hmac_accessor: bool,
    /// The prefix of each line.
    pub prefix: String,
    /// Vault's `local` flag, if a request set it. It has no effect.
    pub local: Option<bool>,
}

impl AuditDevice {
    /// Returns whether the device uses UDP, so that it never counts as having recorded a request.
    pub fn is_best_effort(&self) -> bool {
        let Some(CollectorConfig::Socket(socket)) = &self.collector else {
            return false;
        };

        matches!(socket.address, CollectorAddress::Udp(..))
    }

    /// Validates the settings of a `file` or `stdout` device, the only types that the API creates.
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
        if ["socket", "syslog", "http"].contains(&kind) {
            return invalid(
                "type",
                "this type can be defined only in the configuration file",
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
            hmac_accessor: true,
            ..Self::default()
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
                _ => {
                    return invalid(
                        "options",
                        "contains an unknown option; use file_path, hmac_accessor or prefix",
                    );
                }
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
    env: &Environment,
    warnings: &mut Vec<String>,
) -> Result<AuditDevice, ConfigError> {
    let label = section.label();
    let mut section = section.with_table(&keys::AUDIT);
    let value_of = |setting: Option<tenure_edge::config::Configured<String>>| {
        setting.map(|setting| setting.value)
    };
    let path = value_of(section.parse("path", as_string)?).or(label);
    let description = value_of(section.parse("description", as_string)?).unwrap_or_default();

    let table = match kind {
        "file" | STDOUT => &keys::AUDIT_OPTIONS,
        "socket" => &keys::AUDIT_SOCKET_OPTIONS,
        "syslog" => &keys::AUDIT_SYSLOG_OPTIONS,
        "http" => &keys::AUDIT_HTTP_OPTIONS,
        _ => {
            let problem = "unknown backend type; must be file, stdout, socket, syslog or http";
            return Err(section.error("type", problem));
        }
    };
    let mut options = OptionReader {
        section: match section.stanza("options")? {
            Some(stanza) => stanza.with_table(table),
            None => Section::empty(section.origin(), format!("audit {kind:?}: options"), table),
        },
        listed: BTreeMap::new(),
    };

    let collector = read_collector(kind, &mut options, env)?;
    let collector_options = std::mem::take(&mut options.listed);

    if collector.is_none() {
        options.text("file_path")?;
    }
    options.text("prefix")?;
    options.flag("hmac_accessor")?;
    options.section.finish(warnings)?;

    // Apart from its collector, a device has the same settings as one for standard output.
    let base_kind = if collector.is_some() { STDOUT } else { kind };
    let path = path.unwrap_or_else(|| kind.to_owned());
    // Allow a prefix for now. Another file may set `allow_audit_log_prefixing`, so it is checked
    // after merging.
    let mut device = AuditDevice::new(&path, base_kind, &description, options.listed, true)
        .map_err(|(key, problem)| section.error(&key, problem))?;
    device.options.extend(collector_options);

    section.finish(warnings)?;
    Ok(AuditDevice {
        kind: kind.to_owned(),
        collector,
        ..device
    })
}

fn read_collector(
    kind: &str,
    options: &mut OptionReader,
    env: &Environment,
) -> Result<Option<CollectorConfig>, ConfigError> {
    Ok(match kind {
        "socket" => Some(CollectorConfig::Socket(socket::read(options, None)?)),
        "syslog" => {
            let header = socket::read_syslog_header(options, env)?;
            Some(CollectorConfig::Socket(socket::read(
                options,
                Some(header),
            )?))
        }
        "http" => Some(CollectorConfig::Http(http::read(options)?)),
        _ => None,
    })
}
