//! The names of the dry-run flags, and helpers for translating a command's own flags.

use clap::ValueEnum;

use crate::failure::Failure;

pub(super) const CURL_FLAG: &str = "output-curl-string";
pub(super) const POLICY_FLAG: &str = "output-policy";

/// Returns the failure for a command or flag that has no single equivalent HTTP request.
pub(crate) fn unsupported(subject: &str) -> Failure {
    Failure::local(format!(
        "Error: -{CURL_FLAG} and -{POLICY_FLAG} are not supported for {subject}. Nothing was \
         changed."
    ))
}

/// Returns the name of a flag's value, such as `default-batch`. The API uses the same names.
pub(crate) fn value_name(value: Option<impl ValueEnum>) -> Option<String> {
    Some(value?.to_possible_value()?.get_name().to_owned())
}
