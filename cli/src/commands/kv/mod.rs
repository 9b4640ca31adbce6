//! `tenure kv`: commands for the key/value engine. Each command first looks up the mount to find
//! its version.

mod get;
pub(super) mod http_request;
mod location;
mod metadata;
mod patch;
mod put;
mod rename;
mod rename_plan;
mod versions;
mod watch;

use clap::{Args, Subcommand};
use tenure_client::proto;

use self::location::PathArgs;
use super::{
    common::{CommonArgs, Context},
    list::{self, ListDepth},
};
use crate::failure::{Failure, code};

/// Subcommands of `tenure kv`.
#[derive(Subcommand, Debug)]
pub(crate) enum KvCommand {
    /// Read a secret
    Get(get::GetArgs),
    /// Write a secret. In version 2, this creates a new version
    #[command(after_help = crate::data_input::HELP)]
    Put(put::PutArgs),
    /// Update some fields of a secret and keep the others
    #[command(after_help = crate::data_input::HELP)]
    Patch(patch::PatchArgs),
    /// List the keys under a path
    List(PathArgs),
    /// List all secrets under a path, recursively
    Scan(PathArgs),
    /// Stream the changes to a secret, or to all secrets under a path
    #[command(after_help = watch::HELP)]
    Watch(watch::WatchArgs),
    /// Delete the latest version, or the versions in -versions. In version 2, undelete restores
    /// them
    Delete(versions::DeleteArgs),
    /// Restore deleted versions
    Undelete(versions::VersionsArgs),
    /// Permanently delete versions
    Destroy(versions::VersionsArgs),
    /// Copy an older version of a secret to a new version
    Rollback(get::RollbackArgs),
    /// Rename a secret or a directory, with all versions and metadata
    #[command(after_help = rename::HELP)]
    Move(rename::MoveArgs),
    /// Upgrade a version 1 engine to version 2, keeping its secrets
    EnableVersioning(MountArgs),
    /// Read and update the metadata of a secret
    #[command(subcommand, arg_required_else_help = true)]
    Metadata(metadata::MetadataCommand),
}

/// Flags of `tenure kv enable-versioning`.
#[derive(Args, Clone, Debug)]
pub(crate) struct MountArgs {
    /// Mount path of the engine, in the namespace that -namespace selects
    #[arg(value_name = "PATH")]
    path: String,

    #[command(flatten)]
    common: CommonArgs,
}

pub(crate) async fn run(command: KvCommand, context: &mut Context<'_>) -> Result<u8, Failure> {
    match command {
        KvCommand::Get(args) => get::run(args, context).await,
        KvCommand::Put(args) => put::put(args, context).await,
        KvCommand::Patch(args) => patch::run(args, context).await,
        KvCommand::List(args) => list_keys(ListDepth::Children, args, context).await,
        KvCommand::Scan(args) => list_keys(ListDepth::Recursive, args, context).await,
        KvCommand::Watch(args) => watch::run(args, context).await,
        KvCommand::Delete(args) => versions::delete(args, context).await,
        KvCommand::Undelete(args) => versions::run("undelete", args, context).await,
        KvCommand::Destroy(args) => versions::run("destroy", args, context).await,
        KvCommand::Rollback(args) => get::rollback(args, context).await,
        KvCommand::Move(args) => rename::run(args, context).await,
        KvCommand::EnableVersioning(args) => enable_versioning(args, context).await,
        KvCommand::Metadata(command) => metadata::run(command, context).await,
    }
}

async fn list_keys(
    depth: ListDepth,
    args: PathArgs,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let location = args.resolve(context).await?;
    let path = location.path("metadata");
    list::show(depth, false, &location.client, &path, &args.common, context).await
}

async fn enable_versioning(args: MountArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    let path = args.path.trim_matches('/');
    let tuned = client
        .tune_mount(proto::TuneMountRequest {
            path: path.to_owned(),
            options: [("version".to_owned(), "2".to_owned())].into(),
            ..Default::default()
        })
        .await;
    tuned.map_err(|error| Failure::call("tuning secrets engine", &error))?;
    let message = format!("Success! Tuned the secrets engine at: {path}/");
    context.console.line(&message)?;
    Ok(code::OK)
}
