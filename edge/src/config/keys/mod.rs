//! Declarative tables of the keys that each stanza accepts, including the listener tables. The
//! parser takes value ranges from them and asserts in debug builds that it reads only listed keys.
//! The configuration reference is generated from them.

mod listener;
mod socket;

use std::time::Duration;

pub use listener::LISTENER;
pub use socket::SOCKET;

use super::defaults::SECOND;
use crate::limits::{self, EdgeLimits};

/// The keys of one kind of stanza.
#[derive(Debug)]
pub struct KeyTable {
    /// The stanza's syntax, such as `listener "tcp"`. Empty for the top level of a file.
    pub stanza: &'static str,
    /// A description for the generated reference.
    pub about: &'static str,
    /// The supported keys.
    pub keys: &'static [ConfigKey],
    /// Vault and OpenBao keys that Tenure does not support.
    pub unsupported: UnsupportedKeys,
}

/// The description of a configuration key.
#[derive(Clone, Copy, Debug)]
pub struct ConfigKey {
    /// The key's name.
    pub name: &'static str,
    /// The type and range of its value.
    pub value_type: ValueType,
    /// Returns the default value, for the generated reference.
    pub default: fn() -> String,
    /// A description for the generated reference.
    pub description: &'static str,
}

/// The type and range of a key's value.
#[derive(Clone, Copy, Debug)]
pub enum ValueType {
    /// `true` or `false`, also as 1, 0 or a string.
    Flag,
    /// An integer in an inclusive range.
    Number(u64, u64),
    /// A duration in an inclusive range, such as `90` (seconds), `"60s"`, `"1h30m"` or `"10d"`.
    Duration(Duration, Duration),
    /// Any other type, with its description.
    Text(&'static str),
    /// One or more stanzas.
    Stanza,
}

/// How to handle a Vault key that Tenure does not support. The last field is the reason to report.
#[derive(Clone, Copy, Debug)]
pub enum UnsupportedKey {
    /// Ignoring the key is harmless, so it produces a warning.
    Ignored(&'static str),
    /// Ignoring the key would break something that the operator relies on, so it is an error.
    Rejected(&'static str),
    /// `false` matches Tenure's behaviour. Any other value is an error.
    RejectedUnlessFalse(&'static str),
    /// The given value matches Tenure's behaviour. Any other value is an error.
    RejectedUnless(&'static str, &'static str),
}

/// A list of unsupported keys and their handling.
pub type UnsupportedKeys = &'static [(&'static str, UnsupportedKey)];

impl KeyTable {
    /// Returns the key with this name.
    pub fn key(&self, name: &str) -> Option<&'static ConfigKey> {
        self.keys.iter().find(|key| key.name == name)
    }
}

/// Formats a duration in configuration syntax.
pub fn format_duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let millis = duration.subsec_millis();
    match seconds {
        _ if millis != 0 => format!("{}ms", duration.as_millis()),
        0 => "0s".to_owned(),
        _ if seconds.is_multiple_of(86_400) => format!("{}d", seconds / 86_400),
        _ if seconds.is_multiple_of(3_600) => format!("{}h", seconds / 3_600),
        _ if seconds.is_multiple_of(60) => format!("{}m", seconds / 60),
        _ => format!("{seconds}s"),
    }
}

/// A local file system path.
pub const PATH: ValueType = ValueType::Text("path");
/// Any string.
pub const TEXT: ValueType = ValueType::Text("string");
/// A URL with a scheme, host and port.
pub const URL: ValueType = ValueType::Text("URL");
/// A listen address.
pub const ADDRESS: ValueType = ValueType::Text("address and port");
/// A secret, or a reference to a file or environment variable that contains it.
pub const SECRET: ValueType = ValueType::Text("string, `file://…` or `env://…`");

/// Concatenates two slices at compile time. `N` must be their total length.
pub const fn concat_slices<T: Copy, const N: usize>(first: &[T], second: &[T]) -> [T; N] {
    let mut all = [first[0]; N];
    let mut index = 0;
    while index < N {
        all[index] = if index < first.len() {
            first[index]
        } else {
            second[index - first.len()]
        };
        index += 1;
    }
    all
}

/// Creates a key description.
pub const fn key(
    name: &'static str,
    value_type: ValueType,
    default: fn() -> String,
    description: &'static str,
) -> ConfigKey {
    ConfigKey {
        name,
        value_type,
        default,
        description,
    }
}

/// The documented default of an optional key that has none.
pub fn no_default() -> String {
    String::new()
}

/// The documented default of a required key.
pub fn required() -> String {
    "required".to_owned()
}

/// The documented default of a flag that is off.
pub fn default_false() -> String {
    "false".to_owned()
}

fn default_limits() -> EdgeLimits {
    EdgeLimits::default()
}

/// The type and range of a request timeout.
pub const REQUEST_DURATION: ValueType = ValueType::Duration(
    SECOND,
    Duration::from_millis(limits::REQUEST_DURATION_CEILING_MS),
);

/// The `log_level` key of the server and the agent.
pub const LOG_LEVEL: ConfigKey = key(
    "log_level",
    ValueType::Text("`trace`, `debug`, `info`, `warn` or `error`"),
    || "info".into(),
    "Log verbosity. Logs are written to standard error.",
);

/// The `log_format` key of the server and the agent.
pub const LOG_FORMAT: ConfigKey = key(
    "log_format",
    ValueType::Text("`standard` or `json`"),
    || "standard".into(),
    "Log format: human-readable text, or one JSON object per line.",
);
