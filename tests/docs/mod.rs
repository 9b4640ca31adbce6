//! Generates the configuration pages, and checks the documentation against the source. `make docs`
//! regenerates the pages.

mod configuration;
mod examples;
mod json_shapes;
mod placeholders;
mod reasons;
mod references;
mod service_config;
mod shared_rows;

/// Set by `make docs`.
const WRITE_DOCS_ENV: &str = "TENURE_WRITE_DOCS";
