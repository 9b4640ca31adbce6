//! Token IDs and accessors. An ID is a bearer secret: it is held in a [`Secret`], and only its
//! keyed hash is stored.

use std::{borrow::Cow, fmt};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};

use super::{
    NamespaceId, Secret,
    limits::{
        ACCESSOR_CHARS, TOKEN_ID_BYTES_MAX, TOKEN_ID_CUSTOM_BYTES_MAX, TOKEN_ID_CUSTOM_BYTES_MIN,
        TOKEN_ID_RANDOM_CHARS,
    },
};
use crate::random::{Random, push_base62};

/// The prefix of issued service tokens. Clients must not parse it.
const SERVICE_PREFIX: &str = "hvs.";
/// The prefix of batch tokens.
const BATCH_PREFIX: &str = "hvb.";
/// The maximum size of an encrypted batch token, such that its encoded form fits the token ID
/// limit.
pub const BATCH_SEALED_BYTES_MAX: usize = (TOKEN_ID_BYTES_MAX - BATCH_PREFIX.len()) / 4 * 3;

/// A token ID. Anyone who knows it can use the token.
#[derive(Clone, PartialEq, Eq)]
pub struct TokenId(Secret<String>);

/// An error from parsing a token ID. It never echoes the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenIdError {
    /// The ID is empty or too long.
    #[error("a token ID must be 1 to {TOKEN_ID_BYTES_MAX} characters")]
    Length,
    /// The ID contains a space or is not printable ASCII.
    #[error("a token ID must contain only printable ASCII characters, without spaces")]
    Characters,
    /// A custom ID is too short or too long.
    #[error(
        "a custom token ID must be {TOKEN_ID_CUSTOM_BYTES_MIN} to \
         {TOKEN_ID_CUSTOM_BYTES_MAX} characters"
    )]
    CustomLength,
    /// A custom ID contains a dot, which is reserved for server-issued IDs.
    #[error("a custom token ID must not contain a dot")]
    CustomDot,
}

impl TokenId {
    /// The length of a server-issued service token ID.
    pub const ISSUED_CHARS: usize = SERVICE_PREFIX.len() + TOKEN_ID_RANDOM_CHARS;

    /// Generates a service token ID.
    pub fn issue(random: &mut dyn Random) -> Self {
        Self::issue_with_length(Self::ISSUED_CHARS, random)
    }

    /// Creates a service token id of `length` characters, but at least [`Self::ISSUED_CHARS`].
    pub fn issue_with_length(length: usize, random: &mut dyn Random) -> Self {
        let length = length.max(Self::ISSUED_CHARS);
        // Allocate the full length now: reallocating would leave part of the ID in freed memory.
        let mut text = String::with_capacity(length);
        text.push_str(SERVICE_PREFIX);
        push_base62(random, length - SERVICE_PREFIX.len(), &mut text);
        Self(Secret::new(text))
    }

    /// Parses an ID of any token type that a caller presents.
    pub fn parse(text: &str) -> Result<Self, TokenIdError> {
        if text.is_empty() || text.len() > TOKEN_ID_BYTES_MAX {
            return Err(TokenIdError::Length);
        }
        if !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(TokenIdError::Characters);
        }
        Ok(Self(Secret::new(text.to_owned())))
    }

    /// Parses a custom ID for a new token.
    pub fn custom(text: &str) -> Result<Self, TokenIdError> {
        if !(TOKEN_ID_CUSTOM_BYTES_MIN..=TOKEN_ID_CUSTOM_BYTES_MAX).contains(&text.len()) {
            return Err(TokenIdError::CustomLength);
        }
        if text.contains('.') {
            return Err(TokenIdError::CustomDot);
        }
        Self::parse(text)
    }

    /// Encodes an encrypted batch token as an ID. Returns `None` if it would be too long.
    pub fn from_batch(sealed: &[u8]) -> Option<Self> {
        if sealed.len() > BATCH_SEALED_BYTES_MAX {
            return None;
        }
        let mut text = String::with_capacity(TOKEN_ID_BYTES_MAX);
        text.push_str(BATCH_PREFIX);
        URL_SAFE_NO_PAD.encode_string(sealed, &mut text);
        Some(Self(Secret::new(text)))
    }

    /// Returns whether the ID has the batch token prefix. A custom ID never does, because it has no
    /// dot.
    pub fn is_batch(&self) -> bool {
        self.expose().starts_with(BATCH_PREFIX)
    }

    /// Returns whether `text` starts like a token issued by Tenure or Vault.
    pub fn looks_like_token(text: &str) -> bool {
        let start = text.split_once('.').map(|(start, _)| start);
        matches!(start, Some("hvs" | "hvb" | "hvr" | "s" | "b" | "r"))
    }

    /// Returns whether Tenure or Vault can have a token with this ID.
    pub(crate) fn is_well_formed(&self) -> bool {
        let text = self.expose();
        let is_issued = Self::looks_like_token(text) && text.chars().all(is_issued_character);
        is_issued || Self::custom(text).is_ok()
    }

    /// Replaces each word in `text` that looks like a token with the result of `replacement`. Users
    /// sometimes put a token where a path or name belongs.
    pub fn redact<'t>(text: &'t str, replacement: impl Fn(&str) -> String) -> Cow<'t, str> {
        let is_separator = |next: char| !is_issued_character(next);
        let words = || text.split(is_separator);
        if !words().any(Self::looks_like_token) {
            return Cow::Borrowed(text);
        }
        let mut redacted = String::with_capacity(text.len());
        for piece in text.split_inclusive(is_separator) {
            let word = piece.trim_end_matches(is_separator);
            if Self::looks_like_token(word) {
                redacted.push_str(&replacement(word));
                redacted.push_str(piece.strip_prefix(word).unwrap_or_default());
            } else {
                redacted.push_str(piece)
            }
        }
        Cow::Owned(redacted)
    }

    /// Decodes the ciphertext of a batch token. Returns `None` for other IDs and for non-canonical
    /// base64.
    pub fn sealed_batch(&self) -> Option<Vec<u8>> {
        let text = self.expose().strip_prefix(BATCH_PREFIX)?;
        URL_SAFE_NO_PAD.decode(text).ok()
    }

    /// Returns the secret ID.
    pub fn expose(&self) -> &str {
        self.0.expose()
    }
}

fn is_issued_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || "._-=".contains(character)
}

impl fmt::Debug for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenId(..)")
    }
}

/// A handle for managing a token without knowing its ID. Outside the root namespace, it ends in a dot
/// and the ID of the token's namespace.
#[derive(Clone, PartialEq, Eq)]
pub struct Accessor(String);

impl Accessor {
    /// Generates an accessor.
    pub fn issue(random: &mut dyn Random) -> Self {
        let mut text = String::with_capacity(ACCESSOR_CHARS);
        push_base62(random, ACCESSOR_CHARS, &mut text);
        Self(text)
    }

    /// Turns a newly generated accessor into one of `namespace`.
    pub(crate) fn in_namespace(self, namespace: NamespaceId) -> Self {
        Self(namespace.qualify(self.0))
    }

    /// Returns the namespace that the accessor names, which need not exist.
    pub fn namespace(&self) -> NamespaceId {
        NamespaceId::split_suffix(&self.0).1
    }

    /// Parses an accessor. Returns `None` if `text` is malformed.
    pub fn parse(text: &str) -> Option<Self> {
        let (local, _) = NamespaceId::split_suffix(text);
        let is_valid =
            local.len() == ACCESSOR_CHARS && local.bytes().all(|b| b.is_ascii_alphanumeric());
        is_valid.then(|| Self(text.to_owned()))
    }

    /// Returns the accessor as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Hides the value, because an accessor lets an authorized caller revoke the token.
impl fmt::Debug for Accessor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Accessor(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestRandom;

    #[test]
    fn issued_ids_round_trip() {
        let mut random = TestRandom::new(7);
        let id = TokenId::issue(&mut random);
        assert!(id.expose().starts_with("hvs."));
        assert_eq!(id.expose().len(), 28);
        assert_eq!(TokenId::parse(id.expose()), Ok(id.clone()));
        assert_ne!(TokenId::issue(&mut random), id);
        let accessor = Accessor::issue(&mut random);
        assert_eq!(Accessor::parse(accessor.as_str()), Some(accessor));
    }

    #[test]
    fn an_accessor_has_at_most_one_canonical_namespace_suffix() {
        let local = "x".repeat(ACCESSOR_CHARS);
        let id = "ab".repeat(16);

        let accessor = Accessor::parse(&format!("{local}.{id}")).unwrap();
        assert_eq!(accessor.namespace().to_string(), id);

        for suffix in [
            "",
            "root",
            "ab",
            &"00".repeat(16),
            &id.to_uppercase(),
            &format!("{id}.{id}"),
        ] {
            assert_eq!(
                Accessor::parse(&format!("{local}.{suffix}")),
                None,
                "{suffix}"
            );
        }
    }

    #[test]
    fn batch_token_encoding_is_canonical_and_bounded() {
        let id = TokenId::from_batch(&[0xfb, 1, 2, 3]).unwrap();
        assert_eq!(id.expose(), "hvb.-wECAw");
        assert!(id.is_batch());
        assert_eq!(id.sealed_batch().unwrap(), [0xfb, 1, 2, 3]);
        for text in [
            "hvb.-wECAx",
            "hvb.-wECAw==",
            "hvb.+wECAw",
            "hvs.-wECAw",
            "hvb.-",
        ] {
            assert_eq!(TokenId::parse(text).unwrap().sealed_batch(), None, "{text}");
        }
        let longest = TokenId::from_batch(&[7; BATCH_SEALED_BYTES_MAX]).unwrap();
        assert!(TokenId::parse(longest.expose()).is_ok());
        assert!(longest.expose().len() > TOKEN_ID_BYTES_MAX - 4);
        assert_eq!(TokenId::from_batch(&[7; BATCH_SEALED_BYTES_MAX + 1]), None);
    }

    #[test]
    fn tokens_are_recognized_by_prefix() {
        for text in ["hvs.abc", "hvb.abc", "s.abc", "b.x"] {
            assert!(TokenId::looks_like_token(text), "{text}");
        }
        for text in ["hvs", "sys", "auth.d", "app.s.x", ".s", ""] {
            assert!(!TokenId::looks_like_token(text), "{text}");
        }
    }

    #[test]
    fn tokens_are_redacted_anywhere_in_a_string() {
        let redact =
            |text| TokenId::redact(text, |token| format!("<{}>", token.len())).into_owned();
        for (text, expected) in [
            ("auth/token/revoke/hvs.abc", "auth/token/revoke/<7>"),
            (
                "no rule for \"s.a-b_c/x\" of hvb.AA==.",
                "no rule for \"<7>/x\" of <9>",
            ),
            ("app.s.x/é.s.y", "app.s.x/é.s.y"),
            ("", ""),
        ] {
            assert_eq!(redact(text), expected);
        }
    }

    #[test]
    fn vault_token_ids_are_accepted() {
        for text in ["s.abc", "hvb.AAA_-=", "root", "x", &"a".repeat(4096)] {
            assert!(TokenId::parse(text).is_ok(), "{text}");
        }
        for text in ["a b", "a\n", "\u{7f}", "é", "a\0"] {
            assert_eq!(TokenId::parse(text), Err(TokenIdError::Characters));
        }
        assert_eq!(TokenId::parse(""), Err(TokenIdError::Length));
        assert_eq!(TokenId::parse(&"a".repeat(4097)), Err(TokenIdError::Length));
    }

    #[test]
    fn custom_ids_are_bounded_and_have_no_dot() {
        assert!(TokenId::custom("root").is_ok());
        assert_eq!(TokenId::custom("hvs.mine"), Err(TokenIdError::CustomDot));
        assert_eq!(TokenId::custom("abc"), Err(TokenIdError::CustomLength));
        assert_eq!(
            TokenId::custom(&"a".repeat(257)),
            Err(TokenIdError::CustomLength)
        );
        assert_eq!(TokenId::custom("my token"), Err(TokenIdError::Characters));
    }

    #[test]
    fn debug_hides_ids_and_accessors() {
        let id = TokenId::custom("canary").unwrap();
        assert_eq!(format!("{id:?}"), "TokenId(..)");
        let accessor = Accessor::issue(&mut TestRandom::new(1));
        assert_eq!(format!("{accessor:?}"), "Accessor(..)");
        assert_eq!(Accessor::parse("short"), None);
        assert_eq!(Accessor::parse("aaaaaaaaaaaaaaaaaaaaaaa."), None);
    }
}
