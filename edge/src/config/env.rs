//! Configuration from environment variables. `TENURE_*` takes precedence over `BAO_*` and
//! `VAULT_*`, and an empty variable counts as unset. The values of token variables are never kept.

use std::collections::{BTreeMap, BTreeSet};

/// The variable name prefixes, in order of precedence.
const PREFIXES: [&str; 3] = ["TENURE_", "BAO_", "VAULT_"];
/// The prefixes of the seal variables that Vault and OpenBao accept besides their own.
const SEAL_PREFIXES: [&str; 4] = [
    "AWSKMS_WRAPPER_",
    "AZUREKEYVAULT_WRAPPER_",
    "GCPCKMS_WRAPPER_",
    "TRANSIT_WRAPPER_",
];
/// The prefixes of the cloud variables that seals read. Others of these clouds may hold secrets.
const CLOUD_PREFIXES: [&str; 14] = [
    "AZURE_AD_RESOURCE",
    "AZURE_AUTHORITY_HOST",
    "AZURE_CLIENT_CERTIFICATE_PATH",
    "AZURE_CLIENT_ID",
    "AZURE_CLIENT_SECRET",
    "AZURE_ENVIRONMENT",
    "AZURE_FEDERATED_TOKEN_FILE",
    "AZURE_POD_IDENTITY_AUTHORITY_HOST",
    "AZURE_TENANT_ID",
    "GCE_METADATA_HOST",
    "GOOGLE_APPLICATION_CREDENTIALS",
    "GOOGLE_CREDENTIALS",
    "GOOGLE_PROJECT",
    "GOOGLE_REGION",
];

/// The environment variables and host name available to a configuration.
#[derive(Clone, Debug, Default)]
pub struct Environment {
    variables: BTreeMap<String, String>,
    /// The names of the variables that hold a token, a seal key or cloud credentials.
    secrets: BTreeSet<String>,
    host_name: Option<String>,
}

impl Environment {
    /// Captures the current process's environment and the host name.
    pub fn from_process() -> Self {
        let mut environment = Self::default();
        for (name, value) in std::env::vars_os() {
            let mut prefixes = PREFIXES.iter().chain(&SEAL_PREFIXES).chain(&CLOUD_PREFIXES);
            if let Some(name) = name.to_str()
                && prefixes.any(|prefix| name.starts_with(prefix))
            {
                match value.to_str() {
                    Some(value) => environment.insert(name, value),
                    // Skipping it would select the root namespace.
                    None if name.ends_with("_NAMESPACE") => {
                        environment.insert(name, &value.to_string_lossy())
                    }
                    None => {}
                }
            }
        }

        // This works only on Linux. Elsewhere, `node_id` must be configured.
        let host_name = std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
        environment.host_name = host_name.map(|name| name.trim().to_owned());
        environment
    }

    /// Creates an environment from explicit values.
    pub fn from_pairs<const N: usize>(
        variables: [(&str, &str); N],
        host_name: Option<&str>,
    ) -> Self {
        let mut environment = Self {
            host_name: host_name.map(str::to_owned),
            ..Self::default()
        };
        for (name, value) in variables {
            environment.insert(name, value);
        }
        environment
    }

    fn insert(&mut self, name: &str, value: &str) {
        if value.is_empty() {
            return;
        }
        let is_secret = name.ends_with("_TOKEN")
            || name.starts_with("AZURE_CLIENT_SECRET")
            || name.contains("_STATIC_SEAL_") && name.ends_with("_KEY")
            // Google's tools accept a key file's content in place of its path.
            || name.starts_with("GOOGLE_") && value.trim_start().starts_with('{');
        if is_secret {
            self.secrets.insert(name.to_owned());
        } else {
            self.variables.insert(name.to_owned(), value.to_owned());
        }
    }

    /// Returns the value of the variable with exactly this name. For a token or a seal key, returns
    /// the reference `env://NAME` instead.
    pub fn get_exact(&self, name: &str) -> Option<String> {
        if self.secrets.contains(name) {
            Some(format!("env://{name}"))
        } else {
            self.variables.get(name).cloned()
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
            let value = self.variables.get(&full)?;
            Some((full, value.as_str()))
        })
    }
}
