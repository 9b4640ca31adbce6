//! Selects the agent's namespace, with Vault Agent's precedence.

use std::ffi::OsString;
use std::path::PathBuf;

use tenure_core::namespace::parse_path;
use tenure_edge::config::{ConfigError, Environment, Section, as_string};

use super::options::{Options, from_env};

/// Returns a path such as `shop/eu/`, or an empty string for the root.
pub(crate) fn parse(text: &str) -> Result<String, String> {
    parse_path(text).map_err(|error| error.message.into_owned())
}

/// Reads a stanza's `namespace` key.
pub(crate) fn read(section: &mut Section) -> Result<Option<String>, ConfigError> {
    let configured = section.parse("namespace", |value| parse(&as_string(value)?))?;
    Ok(configured.map(|configured| configured.value))
}

/// Returns the variables that select `namespace` for a command, and override any inherited ones.
pub(super) fn variables(namespace: &str) -> impl Iterator<Item = (&'static str, OsString)> {
    ["TENURE_NAMESPACE", "BAO_NAMESPACE", "VAULT_NAMESPACE"]
        .into_iter()
        .filter(move |name| {
            std::env::var_os(name).is_some() || *name == "VAULT_NAMESPACE" && !namespace.is_empty()
        })
        .map(move |name| (name, namespace.trim_end_matches('/').into()))
}

/// Returns the first namespace that is set: by the flag, the environment, the auth method or the
/// `vault` stanza. Warns about each key that it overrides.
pub(super) fn select(
    options: &Options,
    env: &Environment,
    in_method: Option<&str>,
    in_cluster: Option<&str>,
    warnings: &mut Vec<String>,
) -> Result<String, ConfigError> {
    let overridden = match &options.namespace {
        Some(text) => Some(parse(text).map_err(|problem| ConfigError::File {
            path: PathBuf::from("-namespace"),
            problem,
        })?),
        None => from_env(env, "NAMESPACE", parse)?,
    };
    let selected = overridden.as_deref().or(in_method).or(in_cluster);
    let selected = selected.unwrap_or_default();

    let name = if selected.is_empty() {
        "root"
    } else {
        selected
    };
    for (stanza, configured) in [("auto_auth: method", in_method), ("vault", in_cluster)] {
        if configured.is_some_and(|configured| configured != selected) {
            warnings.push(format!(
                "{stanza}: namespace: ignored: a setting with higher precedence selects {name}"
            ));
        }
    }

    Ok(selected.to_owned())
}
