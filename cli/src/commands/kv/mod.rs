//! `tenure kv`: commands for the key/value engine. Each command first looks up the mount to find
//! its version.

mod get;
pub(super) mod http_request;
mod metadata;
mod patch;
mod put;
mod versions;

use clap::{Args, Subcommand};
use tenure_client::{Client, proto};

use super::{
    CommonArgs, Context,
    list::{self, ListDepth},
    new_request_id,
};
use crate::{
    failure::{Failure, code},
    output::data_report,
};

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
    /// Delete the latest version, or the versions in -versions. In version 2, undelete restores
    /// them
    Delete(versions::DeleteArgs),
    /// Restore deleted versions
    Undelete(versions::VersionsArgs),
    /// Permanently delete versions
    Destroy(versions::VersionsArgs),
    /// Copy an older version of a secret to a new version
    Rollback(get::RollbackArgs),
    /// Upgrade a version 1 engine to version 2, keeping its secrets
    EnableVersioning(MountArgs),
    /// Read and update the metadata of a secret
    #[command(subcommand, arg_required_else_help = true)]
    Metadata(metadata::MetadataCommand),
}

/// Arguments that identify a secret.
#[derive(Args, Clone, Debug)]
pub(crate) struct PathArgs {
    /// Path of the secret, including the mount unless -mount is set
    #[arg(value_name = "PATH")]
    path: String,

    /// Mount path of the engine
    #[arg(long, value_name = "PATH")]
    mount: Option<String>,

    #[command(flatten)]
    common: CommonArgs,
}

/// Flags of `tenure kv enable-versioning`.
#[derive(Args, Clone, Debug)]
pub(crate) struct MountArgs {
    /// Mount path of the engine
    #[arg(value_name = "PATH")]
    path: String,

    #[command(flatten)]
    common: CommonArgs,
}

/// A secret's path, resolved to its mount and name.
#[derive(Clone)]
struct SecretLocation {
    client: Client,
    mount: String,
    name: String,
    versioned: bool,
}

impl PathArgs {
    async fn resolve(&self, context: &mut Context<'_>) -> Result<SecretLocation, Failure> {
        let client = context.client(&self.common)?;
        let name = self.path.trim_matches('/');
        let full_path = match &self.mount {
            Some(mount) if name.is_empty() => mount.trim_matches('/').to_owned(),
            Some(mount) => format!("{}/{name}", mount.trim_matches('/')),
            None => name.to_owned(),
        };
        let found = client
            .without_wrapping()
            .get_mount(&full_path)
            .await
            .map_err(|error| Failure::call_at("accessing", &full_path, &error))?;
        let mount = found.path.trim_end_matches('/');
        let name = full_path.strip_prefix(mount).unwrap_or(&full_path);
        Ok(SecretLocation {
            client,
            mount: mount.to_owned(),
            name: name.trim_start_matches('/').to_owned(),
            versioned: found.options.get("version").is_some_and(|text| text == "2"),
        })
    }
}

impl SecretLocation {
    /// Returns a copy for intermediate reads, whose responses must not be wrapped.
    fn without_wrapping(&self) -> Self {
        Self {
            client: self.client.without_wrapping(),
            ..self.clone()
        }
    }

    /// Returns the API path for `part`, such as `data` or `metadata`. Version 1 has no such
    /// segment.
    fn path(&self, part: &str) -> String {
        let middle = if self.versioned { part } else { "" };
        let parts = [self.mount.as_str(), middle, self.name.as_str()];
        let parts: Vec<_> = parts.into_iter().filter(|part| !part.is_empty()).collect();
        parts.join("/")
    }

    /// Fails unless the engine is version 2.
    fn require_versioned(&self) -> Result<(), Failure> {
        match self.versioned {
            true => Ok(()),
            false => Err(Failure::local(
                "Error: this operation requires version 2 of the kv engine, and the mount \
                 is not versioned",
            )),
        }
    }

    async fn write(&self, part: &str, data: &str) -> Result<proto::WriteResponse, Failure> {
        let request = proto::WriteRequest {
            path: self.path(part),
            data: data.as_bytes().to_vec(),
            request_id: new_request_id(),
        };
        let written = self.client.write(request).await;
        written.map_err(|error| Failure::call_at("writing", &self.path(part), &error))
    }

    async fn patch(&self, part: &str, data: &str) -> Result<proto::PatchResponse, Failure> {
        let request = proto::PatchRequest {
            path: self.path(part),
            data: data.as_bytes().to_vec(),
            request_id: new_request_id(),
        };
        let patched = self.client.patch(request).await;
        patched.map_err(|error| Failure::call_at("patching", &self.path(part), &error))
    }

    async fn delete(&self, part: &str) -> Result<proto::DeleteResponse, Failure> {
        let deleted = self.client.delete(&self.path(part)).await;
        deleted.map_err(|error| Failure::call_at("deleting", &self.path(part), &error))
    }
}

pub(crate) async fn run(command: KvCommand, context: &mut Context<'_>) -> Result<u8, Failure> {
    match command {
        KvCommand::Get(args) => get::run(args, context).await,
        KvCommand::Put(args) => put::put(args, context).await,
        KvCommand::Patch(args) => patch::run(args, context).await,
        KvCommand::List(args) => list_keys(ListDepth::Children, args, context).await,
        KvCommand::Scan(args) => list_keys(ListDepth::Recursive, args, context).await,
        KvCommand::Delete(args) => versions::delete(args, context).await,
        KvCommand::Undelete(args) => versions::run("undelete", args, context).await,
        KvCommand::Destroy(args) => versions::run("destroy", args, context).await,
        KvCommand::Rollback(args) => get::rollback(args, context).await,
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
    list::show(depth, &location.client, &path, &args.common, context).await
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

/// Returns the request body for a new version. `data` is a JSON object, and `cas` is the expected
/// current version.
fn version_body(data: &str, cas: Option<u64>) -> String {
    let options = cas.map_or_else(String::new, |cas| format!(r#","options":{{"cas":{cas}}}"#));
    format!(r#"{{"data":{data}{options}}}"#)
}

/// Prints the response to a write: the new version's metadata, or a success message.
fn print_write_response(
    args: &PathArgs,
    location: &SecretLocation,
    data: &[u8],
    warnings: Vec<String>,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    if data.is_empty() {
        let message = format!("Success! Data written to: {}", location.path("data"));
        return context.success(&args.common, &message, &warnings);
    }
    let report = data_report(data, None, warnings, location.client.last_request_id())?;
    args.common
        .output
        .show(&report, context.env, context.console)?;
    Ok(code::OK)
}
