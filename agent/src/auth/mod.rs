//! Auto-auth: logs in by a method, renews the token, and logs in again when that ends.

pub mod config;
mod handler;
pub mod methods;
mod resume;
mod token_end;

pub(crate) use handler::Handler;
