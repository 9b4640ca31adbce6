//! Namespace settings of the CLI and the agent. They support only the root, and reject any other so
//! that a request never acts on the wrong data.

/// The reason for rejecting a namespace.
pub const UNSUPPORTED: &str = "this client supports only the root namespace";

/// Returns whether `name` is a spelling of the root namespace.
pub fn is_root(name: &str) -> bool {
    matches!(name.trim_ascii().trim_matches(['/', ' ']), "" | "root")
}

/// Checks the value of an environment variable that selects a namespace.
///
/// # Errors
/// Returns the reason and the remedy if the value is not the root namespace.
pub fn check_variable(value: &str) -> Result<(), String> {
    if is_root(value) {
        return Ok(());
    }

    Err(format!(
        "{UNSUPPORTED}. Unset the variable, or set TENURE_NAMESPACE=root if it is meant for \
         another server"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_root_has_several_spellings() {
        for name in ["", "/", " ", "root", "root/", "/root/", "\troot\n"] {
            assert!(is_root(name), "{name:?}");
        }

        for name in ["a", "/a", "a/", "root/a", "a/root", "Root", "../", "ro ot"] {
            assert!(!is_root(name), "{name:?}");
        }
    }
}
