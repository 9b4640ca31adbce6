//! What is known of a request before it is sent.

use bytes::Bytes;
use http::Method;

use crate::cache::Ends;

/// What is known of a request before it is sent.
#[derive(Debug, Default)]
pub struct Plan {
    /// To send it twice is as good as once.
    pub repeatable: bool,
    /// What of its body makes its answer, where that may be kept.
    pub kept_by: Option<Bytes>,
    /// It proves who its sender is: what token it shows, doesn't matter.
    pub is_login: bool,
    /// What it ends.
    pub ends: Option<Ends>,
    /// The verb and the path (`/v1/…`) that a call of gRPC would have over HTTP.
    pub over_http: Option<(Method, String)>,
    /// Its answer tells the token that it is made with.
    pub tells_own_token: bool,
}
