//! Writes a secret as a `.env` file that is safe to source in a shell.

use zeroize::Zeroizing;

use super::{is_name, warning};
use crate::output::{ExactJson, Fields};

/// The characters that need a backslash inside double quotes.
const ESCAPED: [char; 4] = ['\\', '"', '$', '`'];

/// Common variables that Bash or zsh computes, or does not let a script assign.
const SHELL_VARIABLES: &[&str] = &[
    "_", "UID", "GID", "EUID", "EGID", "PPID", "GROUPS", "USERNAME", "RANDOM", "SECONDS", "LINENO",
    "path", "status", "options", "commands", "history",
];

/// A way in which a reader can misread a key or a value.
pub(super) struct Hazard {
    message: &'static str,
    applies: fn(key: &str, value: &str) -> bool,
}

/// No quoting suits every reader, so an export names the keys that some readers get wrong. Each
/// hazard has the name that the test vectors use.
pub(super) const HAZARDS: [(&str, Hazard); 8] = [
    (
        "shell_name",
        Hazard {
            message: "Do not source this file in a shell. It would run these lines as commands, \
                  because their names contain \"-\" or \".\"",
            applies: |key, _| key.contains(['.', '-']),
        },
    ),
    (
        "shell_variable",
        Hazard {
            message: "Bash or zsh reserves these names, and may ignore their values or stop \
                  reading the file",
            applies: |key, _| SHELL_VARIABLES.contains(&key),
        },
    ),
    (
        "nul",
        Hazard {
            message: "An environment variable cannot hold the NUL character in these values",
            applies: |_, value| value.contains('\0'),
        },
    ),
    (
        "carriage_return",
        Hazard {
            message: "Shells and node --env-file read each carriage return in these values as the \
                  two characters \\r",
            applies: |_, value| value.contains('\r'),
        },
    ),
    (
        "escape",
        Hazard {
            message: "These values are escaped for a shell. Node, python-dotenv or Compose may \
                  keep the backslashes or truncate the value",
            applies: |_, value| needs_double_quotes(value) && value.contains(ESCAPED),
        },
    ),
    (
        "double_backslash",
        Hazard {
            message: "python-dotenv reads two consecutive backslashes in these values as one",
            applies: |_, value| !needs_double_quotes(value) && value.contains(r"\\"),
        },
    ),
    (
        "trailing_backslash",
        Hazard {
            message: "These values end with a backslash. Readers other than shells may lose them \
                  and the following keys, or reject the file",
            applies: |_, value| value.ends_with('\\'),
        },
    ),
    (
        "interpolation",
        Hazard {
            message: "python-dotenv expands ${NAME} in these values, even inside quotes",
            applies: |_, value| value.contains("${"),
        },
    ),
];

/// A file, and the keys that a reader may not receive as they are stored.
#[derive(Default)]
pub(crate) struct Export {
    pub text: Zeroizing<String>,
    /// The keys that the file lacks, because they are not valid names.
    pub(super) skipped: Vec<String>,
    /// The keys whose values are not strings, and are written as JSON.
    pub(super) converted: Vec<String>,
    /// The keys that each of the [`HAZARDS`] applies to.
    pub(super) affected: [Vec<String>; HAZARDS.len()],
}

impl Export {
    pub fn new(fields: &Fields) -> serde_json::Result<Self> {
        let mut export = Self::default();
        for (key, value) in &fields.0 {
            match value {
                _ if !is_name(key) => export.skipped.push(key.clone()),
                ExactJson::Text(text) => export.add(key, text),
                other => {
                    export.converted.push(key.clone());
                    export.add(key, &tenure_json::to_string(other)?);
                }
            }
        }

        Ok(export)
    }

    fn add(&mut self, key: &str, value: &str) {
        // An import could take `name=` for the end of a base64 value.
        let resembles_base64 = value.is_empty() && key.contains(char::is_lowercase);
        let quoted = if resembles_base64 {
            "''".to_owned()
        } else {
            quote(value)
        };
        self.text.extend([key, "=", &quoted, "\n"]);

        for ((_, hazard), keys) in HAZARDS.iter().zip(&mut self.affected) {
            if (hazard.applies)(key, value) {
                keys.push(key.to_owned());
            }
        }
    }

    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let changes = [
            (
                "These keys are omitted, because they are not valid variable names",
                &self.skipped,
            ),
            (
                "These values are not strings, and are written as JSON",
                &self.converted,
            ),
        ];
        let hazards = HAZARDS
            .iter()
            .map(|(_, hazard)| hazard.message)
            .zip(&self.affected);

        changes
            .into_iter()
            .chain(hazards)
            .filter_map(|(message, keys)| warning(message, keys))
    }
}

fn needs_double_quotes(value: &str) -> bool {
    value.contains(['\'', '\r'])
}

/// Quotes a value so that a shell expands nothing in it.
fn quote(value: &str) -> String {
    // In zsh, `=` starts a command lookup at the beginning of a value and after a colon.
    let has_lookup = value.starts_with('=') || value.contains(":=");
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_@%+=:,./-".contains(c);
    if value.chars().all(is_plain) && !has_lookup {
        return value.to_owned();
    }

    if !needs_double_quotes(value) {
        return format!("'{value}'");
    }

    let mut quoted = String::from('"');
    for c in value.chars() {
        match c {
            '\r' => quoted.push_str("\\r"),
            _ if ESCAPED.contains(&c) => quoted.extend(['\\', c]),
            _ => quoted.push(c),
        }
    }
    quoted + "\""
}
