//! Keeps private keys and passwords out of the audit log and out of exports, when a user sends them in
//! a field that is not secret.

use serde_json::Value;

/// What a field that is not secret can contain by mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// A name or another setting.
    Plain,
    /// A public key, a certificate or a CRL, in place of which a user may send a private key. That
    /// cannot be recognized in every encoding, so the audit log always hashes the value.
    KeyFile,
    /// A URL, which may lack its scheme.
    Url,
}

impl Content {
    /// Returns whether a string in `value` appears to contain a private key or a password.
    pub fn has_secret(self, value: &Value) -> bool {
        match value {
            Value::String(text) => self.is_secret(text),
            Value::Array(items) => items.iter().any(|item| self.has_secret(item)),
            Value::Object(members) => members
                .iter()
                .any(|(name, value)| self.is_secret(name) || self.has_secret(value)),
            _ => false,
        }
    }

    /// Returns whether `text` appears to contain a private key or a password.
    pub fn is_secret(self, text: &str) -> bool {
        let mut urls = text.split("://").skip(usize::from(self != Self::Url));
        text.contains("PRIVATE KEY")
            || text.contains("PuTTY-User-Key-File")
            || urls.any(has_password)
    }
}

/// Returns whether a URL without its scheme has credentials before the host or in a parameter.
fn has_password(url: &str) -> bool {
    const PARAMETERS: [&str; 6] = ["password=", "passwd=", "pwd=", "secret=", "token=", "key="];
    let url = url.to_ascii_lowercase();
    // A password can contain a slash, so its `@` can come after the first one.
    let start = url.split('/').next().unwrap_or_default();
    (url.contains('@') && start.contains([':', '@']))
        || PARAMETERS.iter().any(|name| url.contains(name))
}

/// Returns PEM text without its private keys. A key without an end line extends to the next block.
pub fn without_private_keys(text: &str) -> String {
    const BEGIN: &str = "-----BEGIN ";
    let mut blocks = text.split(BEGIN);
    let mut kept = blocks.next().unwrap_or_default().to_owned();
    for block in blocks {
        if !block
            .split("-----")
            .next()
            .is_some_and(|label| label.contains("PRIVATE KEY"))
        {
            kept.extend([BEGIN, block]);
        }
    }
    kept
}
