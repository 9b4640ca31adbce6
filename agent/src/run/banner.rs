//! The startup banner on standard output, in Vault Agent's format.

use std::io::Write;

use tenure_edge::config::LogLevel;

use crate::config::AgentConfig;

/// Width of the name column.
const NAME_WIDTH: usize = 24;

/// Prints the banner.
pub(super) fn print(config: &AgentConfig) {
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

    let mut fields: Vec<_> = config
        .proxy
        .addresses()
        .into_iter()
        .enumerate()
        .map(|(index, address)| (format!("Api Address {}", index + 1), address))
        .collect();
    fields.push(("Log Level".to_owned(), level.to_owned()));
    let version = concat!("Tenure v", env!("CARGO_PKG_VERSION"));
    fields.push(("Version".to_owned(), version.to_owned()));

    let fields: String = fields
        .iter()
        .map(|(name, value)| format!("{name:>NAME_WIDTH$}: {value}\n"))
        .collect();
    format!(
        "==> Tenure agent started! Log data will stream in below:\n\n==> Tenure agent configuration:\n\n{fields}\n"
    )
}
