//! Inspects unary gRPC calls for the cache. Messages are forwarded as raw bytes, and only those of
//! the methods named in `message` are decoded.

mod message;
mod request;
mod response;
mod typed;

pub use self::message::{CHECK_NAMESPACE_SUPPORT, unary_methods};
pub use self::request::{keep_alive_message, plan};
pub use self::response::{
    lease_info, redact_token, response_status, success, without_token_expiry,
};
