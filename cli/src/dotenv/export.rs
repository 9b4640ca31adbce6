//! Writes a secret as a `.env` file that is safe to source in a shell.

use zeroize::Zeroizing;

use super::{is_name, naming, warning};
use crate::output::{ExactJson, Fields};

/// The characters that need a backslash inside double quotes.
const ESCAPED: [char; 4] = ['\\', '"', '$', '`'];

/// Variables that Bash computes, evaluates as arithmetic, or does not let a script assign.
const BASH_VARIABLES: &[&str] = &[
    "_",
    "BASHOPTS",
    "BASHPID",
    "EPOCHREALTIME",
    "EPOCHSECONDS",
    "EUID",
    "GROUPS",
    "HISTCMD",
    "LINENO",
    "OPTIND",
    "PPID",
    "RANDOM",
    "SECONDS",
    "SHELLOPTS",
    "SRANDOM",
    "UID",
];

/// Common variables that only zsh reserves.
const ZSH_VARIABLES: &[&str] = &[
    "GID", "EGID", "USERNAME", "path", "status", "options", "commands", "history",
];

/// A way in which a reader can misread a key or a value.
pub(super) struct Hazard {
    message: &'static str,
    applies: fn(key: &str, value: &str) -> bool,
}

/// The keys that make an export fail: a shell would lose their values, or print them in an error.
/// Each has the name that the test vectors use.
pub(super) const REJECTIONS: [(&str, Hazard); 3] = [
    (
        "name",
        Hazard {
            message: "These keys are not valid variable names",
            applies: |key, _| !is_name(key) || key.contains(['.', '-']),
        },
    ),
    (
        "bash_variable",
        Hazard {
            message: "Bash reserves these names",
            applies: |key, _| BASH_VARIABLES.contains(&key),
        },
    ),
    (
        "nul",
        Hazard {
            message: "An environment variable cannot hold the NUL character in these values",
            applies: |_, value| value.contains('\0'),
        },
    ),
];

/// No quoting suits every reader, so an export names the keys that some readers get wrong.
pub(super) const HAZARDS: [(&str, Hazard); 6] = [
    (
        "zsh_variable",
        Hazard {
            message: "zsh reserves these names, and may ignore their values or stop reading the file",
            applies: |key, _| ZSH_VARIABLES.contains(&key),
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
    text: Zeroizing<String>,
    /// The keys that each of the [`REJECTIONS`] applies to.
    pub(super) rejected: [Vec<String>; REJECTIONS.len()],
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
                ExactJson::Text(text) => export.add(key, text),
                other => {
                    export.converted.push(key.clone());
                    export.add(key, &tenure_json::to_string(other)?);
                }
            }
        }

        Ok(export)
    }

    /// Returns the file, or one line for each reason that it must not be written.
    pub fn text(&self) -> Result<&str, String> {
        let problems: Vec<_> = REJECTIONS
            .iter()
            .zip(&self.rejected)
            .filter_map(|((_, hazard), keys)| naming(hazard.message, keys))
            .collect();

        if problems.is_empty() {
            Ok(&self.text)
        } else {
            Err(problems.join("\n"))
        }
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

        let rejections = REJECTIONS.iter().zip(&mut self.rejected);
        for ((_, hazard), keys) in rejections.chain(HAZARDS.iter().zip(&mut self.affected)) {
            if (hazard.applies)(key, value) {
                keys.push(key.to_owned());
            }
        }
    }

    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let converted = (
            "These values are not strings, and are written as JSON",
            &self.converted,
        );
        let hazards = HAZARDS
            .iter()
            .map(|(_, hazard)| hazard.message)
            .zip(&self.affected);

        std::iter::once(converted)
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
