//! The environment variables with which Vault and OpenBao configure a seal. They supply the keys
//! that a `seal` stanza omits. Unlike other variables, they never override the stanza: a stray
//! variable must not move the root key, or leave a cluster unable to unseal.

use tenure_edge::config::{Environment, Section};

use super::keys::{SEAL_VARIABLES, SealVariable};

/// Client settings that the transit seal of Vault reads, but Tenure's does not.
const UNSUPPORTED_CLIENT_VARIABLES: [&str; 3] = ["SKIP_VERIFY", "CAPATH", "CACERT_BYTES"];
/// The prefixes of variables that a cloud's platform sets for any program.
const CLOUD_PREFIXES: [&str; 3] = ["AZURE_", "GCE_", "GOOGLE_"];

/// Adds the variables of the seal type `kind` to its stanza, and warns about those that are ignored.
pub(super) fn supply(
    kind: &str,
    section: &mut Section,
    env: &Environment,
    warnings: &mut Vec<String>,
) {
    // The client variables may be meant for the CLI on this machine. They describe the transit
    // server only if its address comes from the environment too.
    let has_address = section.has_string("address");
    for variable in SEAL_VARIABLES.iter().filter(|one| one.seal == kind) {
        let SealVariable { key, .. } = variable;
        for (name, value) in set_variables(variable.names, env) {
            section.add_variable(key, name, value);
        }

        for (name, value) in set_variables(variable.client_names, env) {
            if section.has_string(key) {
                continue;
            }
            if has_address && *key != "token" {
                warnings.push(format!(
                    "environment variable {name}: ignored by seal {kind:?}, whose stanza sets \
                     address; if the seal needs it, set {key} in the stanza"
                ))
            } else {
                section.add_variable(key, name, value)
            }
        }
    }

    if kind == "transit" {
        let unsupported = UNSUPPORTED_CLIENT_VARIABLES.iter();
        warnings.extend(
            unsupported
                .filter_map(|name| env.get(name))
                .map(|(name, _)| {
                    format!(
                        "environment variable {name}: ignored by seal {kind:?}; use tls_ca_cert"
                    )
                }),
        );
    }
}

/// Warns about the variables of seal types that are not among the configured `kinds`.
pub(super) fn warn_about_unused(kinds: &[&str], env: &Environment, warnings: &mut Vec<String>) {
    for SealVariable { seal, names, .. } in SEAL_VARIABLES {
        let is_shared = |name: &str| CLOUD_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        let unused =
            set_variables(names, env).filter(|(name, _)| !kinds.contains(seal) && !is_shared(name));
        warnings.extend(unused.map(|(name, _)| {
            format!(
                "environment variable {name}: ignored: there is no seal {seal:?} stanza, and \
                 VAULT_SEAL_TYPE does not select that seal"
            )
        }));
    }
}

fn set_variables(
    names: &'static [&'static str],
    env: &Environment,
) -> impl Iterator<Item = (&'static str, String)> {
    names
        .iter()
        .filter_map(|name| Some((*name, env.get_exact(name)?)))
}
