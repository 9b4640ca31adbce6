//! `tenure agent`: stands beside a service, so that the service never handles a token. It logs in
//! (`auth`), hands the token to files (`sink`), answers the service's calls with it (`proxy`), keeps what
//! was leased (`cache`, `lifetimes`) and writes secrets into files (`template`). It decides nothing about
//! rights: whatever it sends is judged by the cluster.
//!
//! ```text
//!   auth ──▶ session ──▶ sink, template, proxy ──▶ cache ──▶ cluster
//!                                                   ▲
//!                                       lifetimes ──┘  what ends anywhere is answered no more
//! ```

mod atomic_file;
pub mod auth;
pub mod cache;
pub mod config;
pub mod inject;
pub mod lifetimes;
pub mod limits;
pub mod proxy;
mod run;
pub mod session;
pub mod sink;
pub mod template;
mod wait;

pub use config::Options;
pub use run::{RunError, serve};
