//! Executes calls to external systems. Backends only describe these calls.

mod acme;
mod api_queries;
mod aws;
pub mod calls;
pub mod client_certificate;
mod cloud_driver;
pub mod credentials;
mod documents;
pub mod driver;
#[doc(hidden)]
pub mod fuzz;
mod google_identity;
pub mod https;
mod kubernetes;
pub mod kubernetes_api;
mod ldap;
#[cfg(test)]
pub(crate) mod mock_server;
pub mod mysql;
pub mod orphans;
pub mod passwords;
mod pooled_driver;
pub mod postgres;
pub mod registry;
pub mod service_account;
pub mod session_pool;
