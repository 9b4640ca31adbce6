//! A token's display name, which appears in listings and the audit log.

use super::limits::DISPLAY_NAME_BYTES_MAX;

/// A display name: printable ASCII.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DisplayName(String);

impl DisplayName {
    /// Returns `token-<name>`, with characters other than letters and digits replaced by dashes, or
    /// `token` if `name` is empty. Returns `None` if `name` is too long.
    pub fn for_token(name: &str) -> Option<Self> {
        if name.len() > DISPLAY_NAME_BYTES_MAX {
            return None;
        }
        let mut name: String = format!("token-{name}")
            .chars()
            .map(|c| if c.is_ascii_alphanumeric() { c } else { '-' })
            .collect();
        if name.ends_with('-') {
            name.pop();
        }
        Some(Self(name))
    }

    /// Returns the name for a login by `user` at the auth method `mount`, such as `userpass-alice`.
    /// If `user` is empty, it is only the mount name.
    pub fn for_login(mount: &str, user: &str) -> Self {
        let mount = mount.strip_prefix("auth/").unwrap_or(mount);
        let name = mount
            .chars()
            .map(|c| if c == '/' { '-' } else { c })
            .chain(['-'])
            .chain(user.chars());
        let printable = name.map(|c| if c.is_ascii_graphic() { c } else { '-' });
        let mut name: String = printable.take(DISPLAY_NAME_BYTES_MAX).collect();
        if name.ends_with('-') {
            name.pop();
        }
        Self(name)
    }

    /// Returns the name of root tokens from init and generate-root.
    pub fn root() -> Self {
        Self("root".to_owned())
    }

    /// Returns the name of wrapping tokens.
    pub fn wrapping() -> Self {
        Self("response-wrapping".to_owned())
    }

    /// Restores a stored name without validation.
    pub(crate) fn from_record(text: String) -> Self {
        Self(text)
    }

    /// Returns the name as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_names_match_vault() {
        let name = |text: &str| DisplayName::for_token(text).unwrap().0;
        assert_eq!(name(""), "token");
        assert_eq!(name("ci"), "token-ci");
        assert_eq!(name("ci job/é"), "token-ci-job-");
        assert_eq!(name("a-b"), "token-a-b");
        assert_eq!(DisplayName::for_token(&"x".repeat(257)), None);
    }

    #[test]
    fn a_login_is_named_for_its_method_and_user() {
        let name = |mount: &str, user: &str| DisplayName::for_login(mount, user).0;
        assert_eq!(name("auth/userpass", "a.b@c_d"), "userpass-a.b@c_d");
        assert_eq!(name("auth/team/ldap", "é\n x"), "team-ldap----x");
        assert_eq!(name("auth/approle", ""), "approle");
        assert_eq!(name("auth/jwt", &"x".repeat(999)).len(), 256);
    }
}
