//! Token role names. They appear in paths, so they are limited to one segment of simple characters.

use std::fmt;

use super::limits::ROLE_NAME_BYTES_MAX;

/// The name of a token role. Like paths, it is case-sensitive.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RoleName(String);

/// The string is not a valid role name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "must be 1 to {ROLE_NAME_BYTES_MAX} letters, digits, \"_\", \"-\" or \".\", and must \
     not start or end with \"-\" or \".\""
)]
pub struct RoleNameError;

impl RoleName {
    /// Parses a role name.
    pub fn parse(text: &str) -> Result<Self, RoleNameError> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
        let is_valid_edge =
            |byte: Option<&u8>| byte.is_some_and(|b| b.is_ascii_alphanumeric() || *b == b'_');
        let bytes = text.as_bytes();
        let is_valid = bytes.len() <= ROLE_NAME_BYTES_MAX
            && bytes.iter().copied().all(is_allowed)
            && is_valid_edge(bytes.first())
            && is_valid_edge(bytes.last());
        is_valid.then(|| Self(text.to_owned())).ok_or(RoleNameError)
    }

    /// Returns the name as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for RoleName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_one_plain_segment() {
        for good in [
            "a",
            "Build",
            "nightly-2.x_",
            "_",
            &"r".repeat(ROLE_NAME_BYTES_MAX),
        ] {
            assert_eq!(RoleName::parse(good).unwrap().as_str(), good);
        }
        let long = "r".repeat(ROLE_NAME_BYTES_MAX + 1);
        for bad in [
            "", ".", "..", "-a", "a-", "a/b", "a b", "a*", "+", "é", "a\0", &long,
        ] {
            assert_eq!(RoleName::parse(bad), Err(RoleNameError), "{bad}");
        }
    }
}
