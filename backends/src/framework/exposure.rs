//! Keeps private keys and passwords out of the audit log and out of exports, when a user sends them in
//! a field that is not secret.

use serde_json::Value;
use tenure_core::types::text::decode_base64;
use zeroize::Zeroizing;

/// The length of the base64 text from which a key is recognized.
const START_CHARS: usize = 32;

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
        // Most field names are single words, which are too short for a key and cannot be a URL.
        let is_word = text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        if is_word && text.len() < START_CHARS {
            return false;
        }

        let mut urls = text.split("://").skip(usize::from(self != Self::Url));
        has_private_key(text)
            || urls.any(|url| match self {
                Self::Url => has_userinfo(url) || has_password(url),
                // In other text, such as a policy, a URL ends with its word.
                _ => url
                    .split([' ', '\t', '\n', '"'])
                    .next()
                    .is_some_and(has_password),
            })
    }
}

/// Returns whether `text` has a private key file, as it is, in base64, or without its PEM header.
fn has_private_key(text: &str) -> bool {
    const MARKERS: [&str; 4] = [
        "PRIVATE KEY-",
        "PRIVATE KEY -",
        "PRIVATE KEY BLOCK",
        "PuTTY-User-Key-File",
    ];
    let has_marker = |text: &str| MARKERS.iter().any(|marker| text.contains(marker));
    let decode = |text: &str| decode_base64(text).map(Zeroizing::new);
    let mut words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '+' && c != '/');
    has_marker(text)
        || (text.len() >= START_CHARS
            && decode(text).is_some_and(|file| std::str::from_utf8(&file).is_ok_and(has_marker)))
        || words.any(|word| {
            let start = word.get(..START_CHARS).and_then(decode);
            start.is_some_and(|start| starts_private_key(&start))
        })
}

/// Returns whether these are the first bytes of a key in PKCS #8, PKCS #1, SEC 1 or OpenSSH format.
fn starts_private_key(bytes: &[u8]) -> bool {
    match bytes {
        // A DER sequence of a version, and then an integer, an octet string or a sequence.
        [0x30, 0x82, _, _, content @ ..]
        | [0x30, 0x81, _, content @ ..]
        | [0x30, ..=0x7f, content @ ..] => matches!(content, [2, 1, 0 | 1, 2 | 4 | 0x30, ..]),
        _ => bytes.starts_with(b"openssh-key-v1"),
    }
}

/// Returns whether a URL without its scheme may have a user name or a password before its host.
fn has_userinfo(url: &str) -> bool {
    let before_path = url.split('/').next().unwrap_or_default();
    before_path.contains('@') || (before_path.contains(':') && url.contains('@'))
}

/// Returns whether a URL without its scheme clearly has a secret before the host or in a parameter.
fn has_password(url: &str) -> bool {
    /// A shorter user name, such as `git`, is not an access token.
    const TOKEN_CHARS_MIN: usize = 16;
    // A password can contain a slash, so its `@` can come after the first one.
    let authority = url.split(['/', '?', '#']).next().unwrap_or_default();
    let after_ipv6 = authority
        .rsplit_once(']')
        .filter(|_| authority.starts_with('['));
    let is_port = |text: &str| text == "*" || text.parse::<u16>().is_ok();
    let after_colon = after_ipv6
        .map_or(authority, |(_, rest)| rest)
        .split_once(':');
    let userinfo = authority.rsplit_once('@').map(|(userinfo, _)| userinfo);
    userinfo.is_some_and(|userinfo| userinfo.contains(':') || userinfo.len() >= TOKEN_CHARS_MIN)
        || (userinfo.is_none()
            && url.contains('@')
            && after_colon.is_some_and(|(_, rest)| !is_port(rest)))
        || url.rsplit('=').skip(1).any(ends_with_secret_name)
}

/// Returns whether `text` ends with the name of a URL parameter that usually holds a secret.
fn ends_with_secret_name(text: &str) -> bool {
    const WORDS: &str = "pass sig";
    const ENDINGS: &str = "password passwd passphrase pwd pw secret token signature key";
    const HARMLESS: &str = "sortkey orderkey partitionkey cachekey projectkey publickey";
    let text = text.to_ascii_lowercase();
    let word = text.rsplit(|c: char| !c.is_ascii_alphanumeric()).next();
    let joined = text.replace(['-', '_'], "");
    let ends_with_any = |names: &str| names.split(' ').any(|name| joined.ends_with(name));
    WORDS.split(' ').any(|name| Some(name) == word)
        || (ends_with_any(ENDINGS) && !ends_with_any(HARMLESS))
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
