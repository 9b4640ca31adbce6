//! Renders secrets to files and environment variables. `language` evaluates templates, `store`
//! fetches the secrets that they use, and `run` connects the two. All secrets are read through the
//! agent's own proxy.

mod certificate;
#[cfg(test)]
mod certificate_tests;
mod child;
mod command;
pub mod config;
#[cfg(test)]
mod config_tests;
mod fetch;
mod file;
mod job;
pub mod keys;
pub mod language;
mod mount;
mod response;
mod run;
mod store;
#[cfg(test)]
mod tests;
mod watcher;

pub use fetch::Upstream;
pub use run::{RenderExit, TemplateError, run, validate};

/// The log target, which matches Vault Agent's.
const LOG: &str = "tenure_agent::template::server";
