//! A secret string, readable only through [`Secret::expose`].

use std::fmt;

use zeroize::Zeroizing;

/// A token or other secret string. `Debug` redacts it, and it is zeroized on drop. Copies that the
/// transport makes while sending are not zeroized.
#[derive(Clone)]
pub struct Secret(Zeroizing<String>);

impl Secret {
    /// Wraps a secret string.
    pub fn new(secret: impl Into<String>) -> Self {
        Self(Zeroizing::new(secret.into()))
    }

    /// Returns the secret. This is the only way to read it.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Returns whether the secret is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl From<String> for Secret {
    fn from(secret: String) -> Self {
        Self::new(secret)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret([redacted])")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_redacts_the_secret() {
        let secret = Secret::new("hvs.canary");
        assert!(!format!("{secret:?} {secret:#?}").contains("canary"));
        assert_eq!(secret.expose(), "hvs.canary");
    }
}
