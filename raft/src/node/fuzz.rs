//! Entry points into the join token parser, for the targets in `tests/fuzz`.
//! Nothing else may call them.

use super::join_token::JoinToken;

/// Decodes a join token, and encodes it again.
pub fn rewrite_join_token(text: &str) -> Option<String> {
    Some(JoinToken::decode(text)?.encode())
}
