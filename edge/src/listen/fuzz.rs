//! Entry points into the header parsers, for the targets in `tests/fuzz`.
//! Nothing else may call them.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use http::{HeaderMap, HeaderValue};
use tenure_core::types::Cidrs;

use super::layers::deadline;
use crate::config::ForwardedFor;

/// Parses a `grpc-timeout` header.
pub fn grpc_timeout(value: &HeaderValue) -> Option<Duration> {
    deadline::parse_timeout(value)
}

/// Returns the client's address in a trusted proxy's `X-Forwarded-For` header.
pub fn forwarded_client(value: HeaderValue) -> Option<IpAddr> {
    let proxy = SocketAddr::from(([127, 0, 0, 1], 1));
    let rule = ForwardedFor {
        authorized: Cidrs::parse(["127.0.0.1"]).ok()?,
        hop_skips: 0,
        reject_not_present: true,
        reject_not_authorized: true,
    };

    let mut headers = HeaderMap::new();
    headers.insert("x-forwarded-for", value);

    Some(rule.client_address(&headers, proxy).ok()?.ip())
}
