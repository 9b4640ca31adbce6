//! Output for streaming commands, which print one line per event.

use clap::Args;
use serde::Serialize;

use super::{Format, OutputArgs, json_error, yaml};
use crate::{console::Console, env::Env, failure::Failure};

/// Output flags of a streaming command.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Output")]
pub(crate) struct LineArgs {
    /// Output format: table (one line per event), json (one object per line) or yaml (one document
    /// per event). Default: table. Environment: TENURE_FORMAT or VAULT_FORMAT
    #[arg(long, value_enum, value_name = "FORMAT", ignore_case = true)]
    format: Option<Format>,
}

impl LineArgs {
    /// Returns the format from the flag, the environment or the default.
    pub(crate) fn format(&self, env: &Env) -> Result<Format, Failure> {
        let output = OutputArgs {
            format: self.format,
            field: None,
        };
        output.format(env)
    }
}

/// Prints one event: `line` in table format, or `fields` in JSON and YAML.
pub(crate) fn show_line(
    format: Format,
    line: &str,
    fields: &impl Serialize,
    console: &mut Console,
) -> Result<(), Failure> {
    match format {
        Format::Table | Format::Env => console.line(line),
        Format::Json => console.line(&tenure_json::to_string(fields).map_err(json_error)?),
        Format::Yaml => console.print(&format!("---\n{}", yaml(fields)?)),
    }
}
