//! The spellings of the root namespace in headers and settings.

/// Returns whether `name` is a spelling of the root namespace.
pub fn is_root(name: &str) -> bool {
    matches!(name.trim_ascii().trim_matches(['/', ' ']), "" | "root")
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
