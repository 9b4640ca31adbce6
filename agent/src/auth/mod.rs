//! Auto-auth: logs in with an auth method, renews the token, and logs in again before it expires or
//! after it is revoked.

pub mod config;
mod handler;
pub mod methods;
mod rejected;
mod resume;
mod revocation;

pub(crate) use handler::AuthHandler;
