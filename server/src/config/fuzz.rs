//! Entry points into the configuration reader, for the targets in `tests/fuzz`.
//! Nothing else may call them.

use std::path::Path;

use tenure_edge::config::{Environment, source};

use super::read;

/// Returns whether a configuration is valid without environment variables.
pub fn is_valid_config(text: &str) -> bool {
    let env = Environment::from_pairs([], Some("node"));

    source::parse(Path::new("server.hcl"), text)
        .and_then(|(path, document)| read::read(path, document, &env))
        .and_then(|draft| draft.check(&env))
        .is_ok()
}
