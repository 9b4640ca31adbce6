//! An ACME server (RFC 8555) with renewal information (RFC 9773). Its clients have no token: they
//! sign each request with an account's key, and get certificates for the names that they prove.
//!
//! `signed.rs` authenticates every POST, and is the only caller of the handlers.

mod account;
mod authorization;
mod binding;
mod config;
mod directory;
mod finalize;
pub(crate) mod fuzz;
mod management;
mod message;
mod order;
mod payload;
mod problem;
mod renewal;
pub(super) mod restore;
mod revoke;
mod signed;

#[cfg(test)]
mod tests;

use tenure_core::types::split_segments;

pub use self::problem::error_document;
pub(super) use self::{account::Account, management::delete_idle, order::delete_expired_orders};
use crate::{
    backend::{Endpoint, EndpointAuth, Verb},
    framework::pattern,
    join::joined,
    limits::ACME_REQUEST_BYTES_MAX,
};

pub(super) const ENDPOINTS: &[Endpoint] = joined!(
    Endpoint,
    &[
        config::ENDPOINTS,
        binding::ENDPOINTS,
        management::ENDPOINTS,
        DEFAULT_DIRECTORY,
        ROLE_DIRECTORY,
    ]
);

/// Declares the endpoints of the protocol, for the default directory and for those of roles.
macro_rules! directories {
    (
        $(GET $get:literal, $read:path, $get_help:literal;)*
        $(POST $post:literal, $handler:path, $post_help:literal;)*
    ) => {
        const DEFAULT_DIRECTORY: &[Endpoint] = directories!(
            "acme/", [$($get, $read, $get_help;)*] [$($post, $handler, $post_help;)*]
        );
        const ROLE_DIRECTORY: &[Endpoint] = directories!(
            "roles/{role}/acme/", [$($get, $read, $get_help;)*] [$($post, $handler, $post_help;)*]
        );
    };
    (
        $prefix:literal,
        [$($get:literal, $read:path, $get_help:literal;)*]
        [$($post:literal, $handler:path, $post_help:literal;)*]
    ) => {&[
        $(Endpoint {
            caller: EndpointAuth::Unauthenticated,
            ..Endpoint::new(
                Verb::Read,
                concat!($prefix, $get),
                |request| directory::serve_get(request, $read),
                $get_help,
            )
        },)*
        $(Endpoint {
            caller: EndpointAuth::Unauthenticated,
            fields: signed::FIELDS,
            data_bytes_max: ACME_REQUEST_BYTES_MAX,
            ..Endpoint::new(
                Verb::Write,
                concat!($prefix, $post),
                |request| signed::serve(request, $post, $handler),
                $post_help,
            )
        },)*
    ]};
}

directories! {
    GET "directory", directory::describe, "Read the URLs of the ACME directory.";
    GET "new-nonce", directory::new_nonce, "Get a nonce for an ACME request.";
    GET "renewal-info/{certificate}", renewal::read, "Read when to renew a certificate.";
    POST "new-account", account::create, "Create or find an ACME account.";
    POST "account/{account}", account::update, "Read, update or deactivate an ACME account.";
    POST "new-order", order::create, "Order a certificate.";
    POST "order/{order}", order::read, "Read an order.";
    POST "authorization/{authorization}", authorization::update,
        "Read or deactivate an authorization.";
    POST "challenge/{authorization}/{type}", authorization::challenge,
        "Read or validate a challenge.";
    POST "order/{order}/finalize", finalize::finalize, "Issue the certificate of a ready order.";
    POST "order/{order}/cert", finalize::download, "Download an order's certificate and its chain.";
    POST "revoke-cert", revoke::revoke, "Revoke a certificate that an ACME account ordered.";
}

/// Returns whether a path has the form of an ACME request, whatever is mounted there. It reads no
/// state, so it works on a sealed node and reveals no mount.
pub fn is_protocol_path(path: &str) -> bool {
    let segments: Vec<_> = split_segments(path.trim_end_matches('/')).collect();
    let patterns = || DEFAULT_DIRECTORY.iter().map(|endpoint| endpoint.path);

    // A mount comes first. One below `auth` is an auth method, whose logins have no token either.
    let mut starts =
        (1..segments.len()).take_while(|start| segments.get(start - 1) != Some(&"auth"));
    starts.any(|start| {
        let rest = segments.get(start..).unwrap_or_default();
        pattern::best_match(patterns(), rest).is_some()
    })
}
