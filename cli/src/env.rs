//! Environment variables, in their `TENURE_` and `VAULT_` forms, and the home directory.

use std::path::PathBuf;

/// Returns the value of a variable.
type Lookup = dyn Fn(&str) -> Option<String>;

/// A source of environment variables that tests can replace.
pub(crate) struct Env(Box<Lookup>);

impl Env {
    /// Returns the environment of this process.
    pub(crate) fn process() -> Self {
        Self(Box::new(|name| std::env::var(name).ok()))
    }

    #[cfg(test)]
    pub(crate) fn from_pairs(pairs: &'static [(&'static str, &'static str)]) -> Self {
        Self(Box::new(|name| {
            pairs
                .iter()
                .find(|(key, _)| *key == name)
                .map(|(_, value)| (*value).to_owned())
        }))
    }

    /// Returns `TENURE_<name>`, or else `VAULT_<name>`. An empty variable counts as unset.
    pub(crate) fn setting(&self, name: &str) -> Option<String> {
        ["TENURE_", "VAULT_"]
            .iter()
            .find_map(|prefix| self.get(&format!("{prefix}{name}")))
    }

    /// Returns the path of a file in the home directory.
    pub(crate) fn home_file(&self, name: &str) -> Option<PathBuf> {
        Some(PathBuf::from(self.get("HOME")?).join(name))
    }

    fn get(&self, name: &str) -> Option<String> {
        (self.0)(name).filter(|value| !value.is_empty())
    }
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
