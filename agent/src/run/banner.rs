//! The startup banner on standard output, in Vault Agent's format.

use std::io::Write;

use tenure_edge::config::LogLevel;

use crate::config::AgentConfig;

/// Width of the name column.
const NAMES: usize = 24;

/// Prints the banner.
pub(super) fn show(config: &AgentConfig) {
    // A closed stdout must not stop the agent.
    let _ = std::io::stdout().write_all(text(config).as_bytes());
    let _ = std::io::stdout().flush();
}

fn text(config: &AgentConfig) -> String {
    let level = match config.log.level {
        LogLevel::Trace => "trace",
        LogLevel::Debug => "debug",
        LogLevel::Info => "info",
        LogLevel::Warn => "warn",
        LogLevel::Error => "error",
    };
    let addresses = config.proxy.addresses().into_iter().enumerate();
    let mut facts: Vec<_> = addresses
        .map(|(index, address)| (format!("Api Address {}", index + 1), address))
        .collect();
    facts.push(("Log Level".to_owned(), level.to_owned()));
    let version = concat!("Tenure v", env!("CARGO_PKG_VERSION"));
    facts.push(("Version".to_owned(), version.to_owned()));
    let facts = facts.iter();
    let facts: String = facts
        .map(|(name, fact)| format!("{name:>NAMES$}: {fact}\n"))
        .collect();
    format!(
        "==> Tenure agent started! Log data will stream in below:\n\n==> Tenure agent configuration:\n\n{facts}\n"
    )
}
