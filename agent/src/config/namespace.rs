//! Selects the agent's namespaces: one for its logins, and one for its secrets.

use std::ffi::OsString;
use std::path::PathBuf;

use tenure_core::namespace::parse_path;
use tenure_edge::config::{ConfigError, Environment, Section, as_string};

use super::options::{Options, from_env};

/// The namespaces in effect, as paths such as `shop/eu/`.
pub(super) struct Namespaces {
    pub login: String,
    /// The login's namespace, or one of its descendants.
    pub secrets: String,
}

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

/// Selects the first namespace that is set: by the flag, the environment, the auth method or the
/// `vault` stanza. Warns about each key that it overrides. The auth method does not override a
/// descendant in the `vault` stanza, which then applies to secrets.
pub(super) fn select(
    options: &Options,
    env: &Environment,
    in_method: Option<&str>,
    in_cluster: Option<&str>,
    warnings: &mut Vec<String>,
) -> Result<Namespaces, ConfigError> {
    let overridden = match &options.namespace {
        Some(text) => Some(parse(text).map_err(|problem| ConfigError::File {
            path: PathBuf::from("-namespace"),
            problem,
        })?),
        None => from_env(env, "NAMESPACE", parse)?,
    };

    if overridden.is_none()
        && let Some((login, secrets)) = in_method.zip(in_cluster)
        && secrets.starts_with(login)
    {
        return Ok(Namespaces {
            login: login.to_owned(),
            secrets: secrets.to_owned(),
        });
    }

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

    Ok(Namespaces {
        login: selected.to_owned(),
        secrets: selected.to_owned(),
    })
}
