//! The mount commands that `tenure secrets` and `tenure auth` share. They differ only in the path
//! prefix.

mod enable;
pub(super) mod http_request;
mod kind;
mod settings;
mod tune;

use std::time::Duration;

use clap::{Args, Subcommand};
use tenure_client::{Client, Error};
use tokio::time::timeout;

use self::kind::AUTH_PREFIX;
pub(super) use self::kind::Kind;
use super::common::{CommonArgs, Context, trim_slashes};
use crate::{
    failure::{Failure, code},
    output::{Format, mounts_report, print_warnings},
    progress,
};

const VERSION_TIMEOUT: Duration = Duration::from_secs(2);

/// Subcommands of `tenure secrets` and `tenure auth`.
#[derive(Subcommand, Debug)]
pub(crate) enum MountsCommand {
    /// Enable a new mount at a path
    Enable(Box<enable::EnableArgs>),
    /// Disable a mount and delete its data. Disabling an auth method revokes its tokens
    Disable(DisableArgs),
    /// List the enabled mounts
    List(ListArgs),
    /// Update the TTLs, description and options of a mount
    Tune(Box<tune::TuneArgs>),
    /// Move a mount and its data to another path. This revokes the leases or tokens that it issued
    Move(MoveArgs),
}

/// Flags of `disable`.
#[derive(Args, Clone, Debug)]
pub(crate) struct DisableArgs {
    /// Mount path
    #[arg(value_name = "PATH")]
    path: String,

    #[command(flatten)]
    common: CommonArgs,
}

/// Flags of `list`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ListArgs {
    /// Include TTLs, options and other settings
    #[arg(long)]
    detailed: bool,

    #[command(flatten)]
    common: CommonArgs,
}

/// Flags of `move`.
#[derive(Args, Clone, Debug)]
pub(crate) struct MoveArgs {
    /// Current mount path
    #[arg(value_name = "SOURCE")]
    from: String,

    /// New mount path
    #[arg(value_name = "DESTINATION")]
    to: String,

    #[command(flatten)]
    common: CommonArgs,
}

pub(crate) async fn run(
    kind: Kind,
    command: MountsCommand,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    match command {
        MountsCommand::Enable(args) => enable::run(kind, *args, context).await,
        MountsCommand::Disable(args) => disable(kind, args, context).await,
        MountsCommand::List(args) => list(kind, args, context).await,
        MountsCommand::Tune(args) => tune::run(kind, *args, context).await,
        MountsCommand::Move(args) => remount(kind, args, context).await,
    }
}

async fn disable(kind: Kind, args: DisableArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    let path = trim_slashes(&args.path);
    let name = kind.name();
    let unmounted = progress::wait("Disabling mount", client.unmount(&kind.path(path)))
        .await
        .map_err(|error| Failure::call(&format!("disabling {name}"), &error))?;
    let message = format!("Success! Disabled the {name} (if it existed) at: {path}/");
    print_warnings(&unmounted.warnings, context.console);
    context.console.line(&message)?;
    Ok(code::OK)
}

/// Returns the server's version. The status comes only from the first address, which may be down
/// although the list has succeeded.
async fn server_version(client: &Client) -> Option<String> {
    let status = timeout(VERSION_TIMEOUT, client.seal_status()).await;
    Some(status.ok()?.ok()?.version)
}

async fn list(kind: Kind, args: ListArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    let failed = |error: Error| Failure::call(&format!("listing {}s", kind.name()), &error);
    let mounts = match kind {
        Kind::Secrets => client.list_mounts().await,
        Kind::Auth => client.list_auth_methods().await,
    };

    let mut mounts = mounts.map_err(failed)?;
    mounts.retain(|mount| mount.path.starts_with(AUTH_PREFIX) == matches!(kind, Kind::Auth));

    let version = match args.common.output.format(context.env)? {
        Format::Table => None,
        _ => server_version(&client).await,
    };

    let report = mounts_report(&mounts, args.detailed, version.as_deref());
    args.common
        .output
        .show(&report, context.env, context.console)?;
    Ok(code::OK)
}

async fn remount(kind: Kind, args: MoveArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    let from = trim_slashes(&args.from);
    let to = trim_slashes(&args.to);
    let name = kind.name();
    progress::wait(
        "Moving mount",
        client.remount(&kind.path(from), &kind.path(to)),
    )
    .await
    .map_err(|error| {
        Failure::call(&format!("moving {name}"), &error).for_route("sys/remount", &error)
    })?;
    let message = format!("Success! Moved {name} {from}/ to: {to}/");
    context.console.line(&message)?;
    Ok(code::OK)
}
