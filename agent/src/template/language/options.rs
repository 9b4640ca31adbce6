//! The settings of one template.

use std::path::PathBuf;

/// What a template may do with a key that is missing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MissingKeys {
    /// `true`: even reading it is an error.
    Rejected,
    /// The template may test for it, but not print it.
    #[default]
    Testable,
    /// `false`: as in Vault, it prints as `<no value>`.
    Printable,
}

/// Options for parsing and evaluating a template.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TemplateOptions {
    /// `left_delimiter`, replacing `{{`.
    pub left: Option<String>,
    /// `right_delimiter`.
    pub right: Option<String>,
    /// `error_on_missing_key`.
    pub missing_keys: MissingKeys,
    /// `function_denylist`: functions that it may not call. `*` matches any characters.
    pub denied: Vec<String>,
    /// `sandbox_path`: the only directory that `file` and `writeToFile` may use.
    pub sandbox: Option<PathBuf>,
    /// The file that the output goes to, if any.
    pub destination: Option<PathBuf>,
}
