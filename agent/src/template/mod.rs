//! Renders secrets to files and environment variables. `language` evaluates templates, `store`
//! fetches the secrets that they use, and `run` connects the two. All secrets are read through the
//! agent's own proxy.

mod batch;
mod bindings;
mod certificate;
#[cfg(test)]
mod certificate_tests;
mod child;
mod command;
pub mod config;
#[cfg(test)]
mod config_tests;
mod delays;
mod environment;
mod fetch;
mod fetch_queue;
mod file;
mod group;
mod job;
pub mod keys;
pub mod language;
mod mount;
mod os;
mod output;
mod platform;
mod response;
mod run;
mod schedule;
mod store;
mod supervisor;
mod terminal;
#[cfg(test)]
mod tests;
mod watcher;

pub(crate) use bindings::Bindings;
pub(crate) use child::{Exit, Program, supervise};
pub(crate) use environment::{EnvironmentError, EnvironmentSource};
pub use fetch::Upstream;
pub use run::{RenderExit, TemplateError, run, validate};

/// The log target, which matches Vault Agent's.
const LOG: &str = "tenure_agent::template::server";
