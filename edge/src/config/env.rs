//! Configuration from environment variables. `TENURE_*` takes precedence over `BAO_*` and
//! `VAULT_*`, and an empty variable counts as unset. Token variables are never read.

use std::collections::BTreeMap;

/// The variable name prefixes, in order of precedence.
const PREFIXES: [&str; 3] = ["TENURE_", "BAO_", "VAULT_"];

/// The environment variables and host name available to a configuration.
#[derive(Clone, Debug, Default)]
pub struct Environment {
    variables: BTreeMap<String, String>,
    host_name: Option<String>,
}

impl Environment {
    /// Captures the current process's environment and the host name.
    pub fn from_process() -> Self {
        let has_prefix = |name: &str| PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .filter(|(name, _)| has_prefix(name) && !name.ends_with("_TOKEN"))
            .collect();
        // This works only on Linux. Elsewhere, `node_id` must be configured.
        let host_name = std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
        Self {
            variables,
            host_name: host_name.map(|name| name.trim().to_owned()),
        }
    }

    /// Creates an environment from explicit values.
    pub fn from_pairs<const N: usize>(
        variables: [(&str, &str); N],
        host_name: Option<&str>,
    ) -> Self {
        let variables = variables
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
            .collect();
        Self {
            variables,
            host_name: host_name.map(str::to_owned),
        }
    }

    /// Returns the host name.
    pub fn host_name(&self) -> Option<&str> {
        self.host_name.as_deref()
    }

    /// Returns the full name and value of the first of `TENURE_<name>`, `BAO_<name>` and
    /// `VAULT_<name>` that is set.
    pub fn get(&self, name: &str) -> Option<(String, &str)> {
        PREFIXES.into_iter().find_map(|prefix| {
            let full = format!("{prefix}{name}");
            let value = self
                .variables
                .get(&full)
                .filter(|value| !value.is_empty())?;
            Some((full, value.as_str()))
        })
    }
}
