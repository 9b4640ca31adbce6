//! `tenure path-help`.

use clap::Args;
use serde_json::json;

use super::common::{CommonArgs, Context};
use crate::{
    failure::{Failure, code},
    output::Report,
};

/// Flags of `tenure path-help`.
#[derive(Args, Clone, Debug)]
pub(crate) struct PathHelpArgs {
    /// A mount, such as secret/, or a path in it, such as secret/data/app
    #[arg(value_name = "PATH")]
    path: String,

    #[command(flatten)]
    common: CommonArgs,
}

pub(crate) async fn run(args: PathHelpArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    let help = client.path_help(args.path.trim_matches('/')).await;
    let help = help.map_err(|error| Failure::call("retrieving help", &error))?;
    let report = Report::flat(help.clone(), json!({ "help": help }))?;
    args.common
        .output
        .show(&report, context.env, context.console)?;
    Ok(code::OK)
}
