//! Describes the caller of a node-local operation. It holds no token, because authorization has
//! already happened.

use tokio::time::Instant;

/// The caller of a node-local operation.
pub struct Requester<'a> {
    /// The caller's address, as it appears in logs.
    pub remote: &'a str,
    /// True if a token's policies allowed the request, false if the listener allows it without a
    /// token.
    pub is_authorized: bool,
    /// The request's deadline.
    pub deadline: Instant,
    /// Whether the state used for authorization was confirmed by a quorum.
    pub is_quorum_confirmed: bool,
}
