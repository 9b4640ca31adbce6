//! What the Kubernetes auth method, the secrets engine and its driver share.

mod api;
pub(crate) mod selector;

pub use api::ApiServer;
pub(crate) use api::check_token;
