//! The settings of one template.

use std::path::PathBuf;

/// Options for parsing and evaluating a template.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TemplateOptions {
    /// `left_delimiter`, replacing `{{`.
    pub left: Option<String>,
    /// `right_delimiter`.
    pub right: Option<String>,
    /// `error_on_missing_key`: a missing key is an error instead of `<no value>`.
    pub strict: bool,
    /// `function_denylist`: functions that it may not call. `*` matches any characters.
    pub denied: Vec<String>,
    /// `sandbox_path`: the only directory that `file` and `writeToFile` may use.
    pub sandbox: Option<PathBuf>,
    /// The file that the output goes to, if any.
    pub destination: Option<PathBuf>,
}
