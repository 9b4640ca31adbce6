//! Executes calls to external systems. Backends only describe these calls.

pub mod aws;
pub mod calls;
pub mod credentials;
pub mod driver;
pub mod https;
pub mod orphans;
pub mod passwords;
pub mod postgres;
pub mod registry;
pub mod service_account;
pub mod session_pool;

