//! Entry points into private parsers, for the targets in `tests/fuzz`.
//! Nothing else may call them.

use std::collections::BTreeSet;

use tenure_edge::config::Environment;

use crate::{
    config::{AgentConfig, Options},
    template::Bindings,
};

/// Returns whether a configuration is valid without flags or environment variables.
pub fn is_valid_config(text: &str) -> bool {
    AgentConfig::parse(
        "agent.hcl",
        text,
        &Options::default(),
        &Environment::default(),
    )
    .is_ok()
}

/// Returns whether a string is a valid argument of `-env` or `-env-all`.
pub fn is_valid_binding(text: &str) -> bool {
    let arguments = [text.to_owned()];

    Bindings::parse(&arguments, &[], BTreeSet::new()).is_ok()
        || Bindings::parse(&[], &arguments, BTreeSet::new()).is_ok()
}
