//! The precedence of `-namespace` and its variables.

use tenure_core::namespace::parse_path;

use crate::{env::Env, failure::Failure};

pub(super) const FLAG: &str = "-namespace";

/// A namespace other than the root.
pub(super) struct Selection {
    /// The path from the root, with a trailing slash.
    pub path: String,
    /// The name of the flag or variable that selected it.
    pub source: String,
}

impl Selection {
    /// Returns the selection, or `None` for the root. As in Vault, an empty flag selects the root.
    pub fn find(flag: Option<&str>, env: &Env) -> Result<Option<Self>, Failure> {
        let setting = flag
            .map(|value| (FLAG.to_owned(), value.to_owned()))
            .or_else(|| env.namespace_variable());
        let Some((source, value)) = setting else {
            return Ok(None);
        };

        let path = parse_path(value.trim_ascii())
            .map_err(|problem| Failure::local(format!("Error in {source}: {problem}")))?;
        Ok((!path.is_empty()).then_some(Self { path, source }))
    }
}

/// Returns the selected namespace, such as `shop/eu/`, or an empty string for the root.
pub(crate) fn selected(flag: Option<&str>, env: &Env) -> Result<String, Failure> {
    if env.is_cluster_wide() {
        return Ok(String::new());
    }

    Ok(Selection::find(flag, env)?.map_or_else(String::new, |selection| selection.path))
}

/// Returns the flag that selects `path` in a suggested command, after a space. The root needs one
/// only if the user's shell sets a variable.
pub(crate) fn flag(path: &str) -> String {
    match path.trim_end_matches('/') {
        "" if Env::process().namespace_variable().is_some() => format!(" {FLAG}=root"),
        "" => String::new(),
        path => format!(" {FLAG}={path}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VARIABLES: &[(&str, &str)] = &[
        ("TENURE_NAMESPACE", "t"),
        ("BAO_NAMESPACE", "/b/eu/"),
        ("VAULT_NAMESPACE", "v"),
    ];

    #[test]
    fn the_flag_precedes_the_variables() {
        for (flag, variables, expected) in [
            (Some("f"), VARIABLES, "f/"),
            (Some("root"), VARIABLES, ""),
            (Some(""), VARIABLES, ""),
            (None, VARIABLES, "t/"),
            (None, &VARIABLES[1..], "b/eu/"),
            (None, &VARIABLES[2..], "v/"),
            (None, &VARIABLES[3..], ""),
        ] {
            let env = Env::from_pairs(variables);
            assert_eq!(selected(flag, &env).unwrap(), expected);
        }
    }

    #[test]
    fn the_variables_of_another_cluster_are_not_read() {
        let env = Env::from_pairs(&VARIABLES[1..]).with_prefixes(&["TENURE_"]);
        assert_eq!(selected(None, &env).unwrap(), "");
    }

    #[test]
    fn an_invalid_namespace_is_rejected_with_its_source() {
        let env = Env::from_pairs(&[("TENURE_NAMESPACE", ""), ("VAULT_NAMESPACE", "a/..")]);

        for (flag, source) in [(None, "VAULT_NAMESPACE"), (Some("root/a"), FLAG)] {
            let failure = selected(flag, &env).unwrap_err();
            assert!(failure.message().unwrap().contains(source));
        }
    }
}
