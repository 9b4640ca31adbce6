//! `tenure auth`: manages auth methods.

use clap::{Args, Subcommand};

use super::{
    common::{CommonArgs, Context},
    login::Method,
    mounts::{self, Kind, MountsCommand},
};
use crate::failure::{Failure, code};

/// Subcommands of `tenure auth`.
#[derive(Subcommand, Debug)]
pub(crate) enum AuthCommand {
    #[command(flatten)]
    Mounts(MountsCommand),
    /// Print login instructions for an auth method
    Help(HelpArgs),
}

/// Flags of `tenure auth help`.
#[derive(Args, Clone, Debug)]
pub(crate) struct HelpArgs {
    /// Auth method type, such as userpass, or its mount path
    #[arg(value_name = "TYPE|PATH")]
    method: String,

    #[command(flatten)]
    common: CommonArgs,
}

pub(crate) async fn run(command: AuthCommand, context: &mut Context<'_>) -> Result<u8, Failure> {
    match command {
        AuthCommand::Mounts(command) => mounts::run(Kind::Auth, command, context).await,
        AuthCommand::Help(args) => help(args, context).await,
    }
}

async fn help(args: HelpArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let method = match Method::find(&args.method) {
        Some(method) => method,
        None => method_at_path(&args, context).await?,
    };
    context.console.line(method.help())?;
    Ok(code::OK)
}

/// Returns the type of the auth method mounted at the given path.
async fn method_at_path(args: &HelpArgs, context: &mut Context<'_>) -> Result<Method, Failure> {
    let client = context.client(&args.common)?;
    let enabled = client
        .list_auth_methods()
        .await
        .map_err(|error| Failure::call("listing auth methods", &error))?;
    let path = format!("auth/{}/", args.method.trim_matches('/'));
    let found = enabled.into_iter().find(|mount| mount.path == path);
    let Some(found) = found else {
        let message = format!("Error: no auth method is enabled at {:?}", args.method);
        return Err(Failure::local(message));
    };
    Method::find(&found.r#type).ok_or_else(|| {
        let kind = found.r#type;
        Failure::local(format!(
            "Error: `tenure login` does not support the {kind:?} method; see `tenure \
             path-help {path}`"
        ))
    })
}
