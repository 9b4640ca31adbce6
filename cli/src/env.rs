//! Environment variables, in their `TENURE_` and `VAULT_` forms, and the home directory.

use std::{path::PathBuf, rc::Rc};

use tenure_core::types::namespace;

use crate::failure::Failure;

/// Returns the value of a variable.
type Lookup = dyn Fn(&str) -> Option<String>;

/// A source of environment variables that tests can replace.
pub(crate) struct Env {
    lookup: Rc<Lookup>,
    /// The prefixes of settings, in order of precedence.
    prefixes: &'static [&'static str],
}

impl Env {
    /// Returns the environment of this process.
    pub(crate) fn process() -> Self {
        Self::new(|name| Some(std::env::var_os(name)?.to_string_lossy().into_owned()))
    }

    fn new(lookup: impl Fn(&str) -> Option<String> + 'static) -> Self {
        Self {
            lookup: Rc::new(lookup),
            prefixes: &["TENURE_", "VAULT_"],
        }
    }

    /// Returns this environment with other prefixes for [`Self::setting`].
    pub(crate) fn with_prefixes(&self, prefixes: &'static [&'static str]) -> Self {
        let lookup = Rc::clone(&self.lookup);
        Self { lookup, prefixes }
    }

    #[cfg(test)]
    pub(crate) fn from_pairs(pairs: &'static [(&'static str, &'static str)]) -> Self {
        Self::new(|name| {
            pairs
                .iter()
                .find(|(key, _)| *key == name)
                .map(|(_, value)| (*value).to_owned())
        })
    }

    /// Returns `TENURE_<name>`, or else `VAULT_<name>`. An empty variable counts as unset.
    pub(crate) fn setting(&self, name: &str) -> Option<String> {
        self.prefixes
            .iter()
            .find_map(|prefix| self.get(&format!("{prefix}{name}")))
    }

    /// Like [`Self::setting`], and parses the value.
    pub(crate) fn parsed<T>(
        &self,
        name: &str,
        parse: fn(&str) -> Result<T, String>,
    ) -> Result<Option<T>, Failure> {
        let value = self.setting(name).as_deref().map(parse).transpose();
        value.map_err(|problem| {
            Failure::local(format!("Error in TENURE_{name} or VAULT_{name}: {problem}"))
        })
    }

    /// Fails if the first of these variables that is set names a namespace other than the root.
    pub(crate) fn require_root_namespace(&self, variables: &[&str]) -> Result<(), Failure> {
        let first = variables
            .iter()
            .find_map(|name| Some((name, self.get(name)?)));
        let Some((name, value)) = first else {
            return Ok(());
        };

        namespace::check_variable(&value)
            .map_err(|problem| Failure::local(format!("Error in {name}: {problem}")))
    }

    /// Returns the path of a file in the home directory.
    pub(crate) fn home_file(&self, name: &str) -> Option<PathBuf> {
        Some(PathBuf::from(self.get("HOME")?).join(name))
    }

    /// Returns a variable, unless it is empty.
    pub(crate) fn get(&self, name: &str) -> Option<String> {
        (self.lookup)(name).filter(|value| !value.is_empty())
    }
}

/// Returns the environment variables that are set and must not reach a temporary server. For
/// example, `VAULT_RAFT_PATH` would point it at a real server's data.
pub(crate) fn conflicting_variables() -> impl Iterator<Item = String> {
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    names.filter(|name| match name.split_once('_') {
        Some((_, "LOG_LEVEL" | "LOG_FORMAT" | "ADDR" | "TOKEN")) | None => false,
        Some((prefix, _)) => ["TENURE", "VAULT", "BAO", "NOTIFY"].contains(&prefix),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tenure_prefix_takes_precedence_and_empty_counts_as_unset() {
        let env = Env::from_pairs(&[("TENURE_ADDR", "a"), ("VAULT_ADDR", "b")]);
        assert_eq!(env.setting("ADDR").as_deref(), Some("a"));
        let env = Env::from_pairs(&[("TENURE_ADDR", ""), ("VAULT_ADDR", "b")]);
        assert_eq!(env.setting("ADDR").as_deref(), Some("b"));
        let env = Env::from_pairs(&[("VAULT_ADDR", "")]);
        assert_eq!(env.setting("ADDR"), None);
        assert_eq!(env.home_file("x"), None);
    }
}
