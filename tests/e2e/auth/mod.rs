//! Auth methods and identity.

mod approle;
mod cert;
pub mod github;
mod groups;
pub mod jwt;
pub mod kubernetes;
mod mfa;
mod userpass;
