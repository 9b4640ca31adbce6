//! The token that a proxied request uses: its own, the auto-auth token, or none.

use std::sync::Arc;

use http::{HeaderMap, HeaderValue, header::AUTHORIZATION};
use tenure_client::Secret;

use crate::session::Session;

/// The token header, which takes precedence over `Authorization`.
const TOKEN: &str = "x-vault-token";

/// The source of a request's token.
#[derive(Clone, Debug)]
pub enum RequestToken {
    /// The request's own token.
    Own(Secret),
    /// The auto-auth token of the session at the time of the request.
    Agent(Arc<Session>),
    /// No token.
    Anonymous,
}

impl RequestToken {
    /// Returns the token.
    pub fn token(&self) -> Option<&Secret> {
        match self {
            Self::Own(token) => Some(token),
            Self::Agent(session) => Some(&session.token),
            Self::Anonymous => None,
        }
    }

    /// Returns whether the request used the auto-auth token and `text` contains it.
    pub fn leaks_agent_token(&self, text: &[u8]) -> bool {
        matches!(self, Self::Agent(session) if contains_token(text, &session.token))
    }

    /// Returns whether the request uses the auto-auth token.
    pub fn is_agent(&self) -> bool {
        matches!(self, Self::Agent(_))
    }
}

fn contains_token(text: &[u8], token: &Secret) -> bool {
    // Trim it, as the cluster does when it reads the header.
    let token = token.expose().trim().as_bytes();
    let mut windows = text.windows(token.len().max(1));
    windows.any(|window| window == token)
}

/// Extracts a request's token the way the cluster does.
pub fn own_token(headers: &HeaderMap) -> Option<Secret> {
    let text = |name: &str| headers.get(name).map(HeaderValue::as_bytes);
    if let Some(token) = text(TOKEN).filter(|token| !token.is_empty()) {
        return Some(secret(token));
    }
    let value = text(AUTHORIZATION.as_str())?;
    let (scheme, token) = value.split_at_checked(value.iter().position(|byte| *byte == b' ')?)?;
    let is_bearer = scheme.eq_ignore_ascii_case(b"bearer");
    is_bearer.then(|| secret(token))
}

/// Converts header bytes to a token. Invalid UTF-8 yields a token that the cluster rejects.
fn secret(token: &[u8]) -> Secret {
    Secret::new(String::from_utf8_lossy(token).trim())
}

/// Removes the token headers.
pub fn remove_token(headers: &mut HeaderMap) {
    headers.remove(TOKEN);
    headers.remove(AUTHORIZATION);
}

/// Replaces the request's token. If `token` is not a valid header value, no token is sent.
pub fn set_token(headers: &mut HeaderMap, token: &Secret) {
    remove_token(headers);
    if let Ok(mut value) = HeaderValue::from_str(token.expose()) {
        value.set_sensitive(true);
        headers.insert(TOKEN, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agent_token_is_detected_in_responses() {
        let response = br#"{"data":{"id":"hvs.a","path":"p"}}"#;
        assert!(contains_token(response, &Secret::new(" hvs.a\n")));
        assert!(!contains_token(response, &Secret::new("hvs.b")));
    }

    #[test]
    fn tokens_are_read_as_the_cluster_reads_them() {
        for (name, value, expected) in [
            ("x-vault-token", " t ", Some("t")),
            ("x-vault-token", "", None),
            ("authorization", "bearer t", Some("t")),
            ("authorization", "Basic t", None),
            ("authorization", "t", None),
        ] {
            let headers = HeaderMap::from_iter([(name.parse().unwrap(), value.parse().unwrap())]);
            let token = own_token(&headers);
            assert_eq!(
                token.as_ref().map(Secret::expose),
                expected,
                "{name} {value}"
            );
        }
    }
}
