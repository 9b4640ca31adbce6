//! Generates the configuration pages, and checks the documentation against the source. `make docs`
//! regenerates the pages.

#![allow(clippy::unwrap_used)]

mod configuration;
mod reasons;
mod references;

/// Set by `make docs`.
const WRITE_DOCS_ENV: &str = "TENURE_WRITE_DOCS";
