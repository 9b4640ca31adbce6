//! `tenure agent` runs next to a service, so that the service never handles a token. It logs in
//! (`auth`), writes the token to files (`sink`), proxies the service's requests (`proxy`), caches
//! and renews leases (`cache`, `lifetimes`), renders secrets to files (`template`), and provides a
//! workload identity (`spiffe`). It makes no authorization decisions: the cluster authorizes every
//! request.
//!
//! ```text
//!   auth ──▶ session ──▶ sink, template, proxy ──▶ cache ──▶ cluster
//!                                                   ▲
//!                                       lifetimes ──┘  evicts expired and revoked entries
//! ```

mod atomic_file;
pub mod auth;
pub mod cache;
pub mod config;
#[doc(hidden)]
pub mod fuzz;
pub mod inject;
pub mod launch;
pub mod lifetimes;
pub mod limits;
pub mod proxy;
mod run;
pub mod session;
pub mod sink;
pub mod spiffe;
pub mod template;
#[cfg(test)]
mod testing;
mod wait;

pub use config::Options;
pub use run::{RunError, serve};
