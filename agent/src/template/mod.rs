//! Files and variables that are made of secrets. `language` says what a template means, `store` has what they ask
//! for, and `run` puts both together. Reads nothing but through the agent's own proxy.

mod child;
mod command;
pub mod config;
mod fetch;
mod file;
mod job;
pub mod keys;
pub mod language;
mod run;
mod store;
#[cfg(test)]
mod tests;

pub use fetch::Upstream;
pub use run::{Ended, TemplateError, run};
