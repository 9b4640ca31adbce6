//! `tenure namespace`: manages the children of the selected namespace.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use tenure_client::{
    Client, Error,
    proto::{NamespaceInfo, PatchNamespaceRequest},
};

use super::{
    common::{CommonArgs, Context, parse_pairs, trim_slashes},
    list::{ListDepth, is_detailed},
};
use crate::{
    failure::{Failure, code},
    namespace,
    output::{Format, keys_report, namespace_report, namespaces_report},
};

const DELETE_HELP: &str = "The namespace must have no children. Its tokens and leases are revoked when the command \
     returns. The server then revokes its database users and AWS keys, and deletes its data. Until \
     that is complete, the namespace is listed as tainted, and its name stays in use.";

/// Subcommands of `tenure namespace`.
#[derive(Subcommand, Debug)]
pub(crate) enum NamespaceCommand {
    /// Create a child namespace, or replace its metadata
    Create(CreateArgs),
    /// List the child namespaces
    List(ListArgs),
    /// List all descendant namespaces
    Scan(ListArgs),
    /// Print a child namespace
    Lookup(NameArgs),
    /// Update some metadata of a child namespace and keep the rest
    Patch(PatchArgs),
    /// Delete a child namespace and all its data
    #[command(after_help = DELETE_HELP)]
    Delete(NameArgs),
}

/// Arguments that identify a child namespace.
#[derive(Args, Clone, Debug)]
pub(crate) struct NameArgs {
    /// Name of the namespace. Select its parent with -namespace
    #[arg(value_name = "NAME")]
    name: String,

    #[command(flatten)]
    common: CommonArgs,
}

/// Flags of `tenure namespace create`.
#[derive(Args, Clone, Debug)]
pub(crate) struct CreateArgs {
    /// Metadata entry to set; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    custom_metadata: Vec<String>,

    #[command(flatten)]
    pub(super) target: NameArgs,
}

/// Flags of `tenure namespace patch`.
#[derive(Args, Clone, Debug)]
pub(crate) struct PatchArgs {
    /// Metadata key to remove; may be repeated
    #[arg(long, value_name = "KEY")]
    remove_custom_metadata: Vec<String>,

    #[command(flatten)]
    update: CreateArgs,
}

/// Flags of `tenure namespace list` and `tenure namespace scan`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ListArgs {
    /// Also print each namespace's ID, full path and metadata. Environment: TENURE_DETAILED or
    /// VAULT_DETAILED
    #[arg(long, value_name = "true|false", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    detailed: Option<bool>,

    #[command(flatten)]
    common: CommonArgs,
}

impl NameArgs {
    pub(super) fn name(&self) -> &str {
        trim_slashes(&self.name)
    }

    /// Returns a client for the parent. An invalid output format fails before anything changes.
    fn client(&self, context: &mut Context<'_>) -> Result<Client, Failure> {
        self.common.output.format(context.env)?;
        context.client(&self.common)
    }

    fn show(
        &self,
        info: &NamespaceInfo,
        warnings: Vec<String>,
        client: &Client,
        context: &mut Context<'_>,
    ) -> Result<u8, Failure> {
        let report = namespace_report(info, warnings, client.last_request_id());
        self.common
            .output
            .show(&report, context.env, context.console)?;
        Ok(code::OK)
    }
}

impl CreateArgs {
    pub(super) fn metadata(&self) -> Result<BTreeMap<String, String>, Failure> {
        parse_pairs("-custom-metadata", &self.custom_metadata)
    }
}

impl PatchArgs {
    pub(super) fn request(&self) -> Result<PatchNamespaceRequest, Failure> {
        let custom_metadata = self.update.metadata()?;
        let remove_keys = self.remove_custom_metadata.clone();

        if custom_metadata.is_empty() && remove_keys.is_empty() {
            return Err(Failure::local(
                "Error: specify -custom-metadata or -remove-custom-metadata",
            ));
        }
        if let Some(key) = remove_keys
            .iter()
            .find(|key| custom_metadata.contains_key(*key))
        {
            return Err(Failure::local(format!(
                "Error: the key {key:?} is in both -custom-metadata and -remove-custom-metadata"
            )));
        }

        Ok(PatchNamespaceRequest {
            name: self.update.target.name().to_owned(),
            custom_metadata,
            remove_keys,
            remove_all: false,
        })
    }
}

pub(crate) async fn run(
    command: NamespaceCommand,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    match command {
        NamespaceCommand::Create(args) => create(args, context).await,
        NamespaceCommand::List(args) => list(ListDepth::Children, args, context).await,
        NamespaceCommand::Scan(args) => list(ListDepth::Recursive, args, context).await,
        NamespaceCommand::Lookup(args) => lookup(args, context).await,
        NamespaceCommand::Patch(args) => patch(args, context).await,
        NamespaceCommand::Delete(args) => delete(args, context).await,
    }
}

async fn create(args: CreateArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = args.target.client(context)?;
    let metadata = args.metadata()?;

    // The write's response does not report whether the namespace is new. The read may be denied.
    let existing = client
        .without_wrapping()
        .read_namespace(args.target.name())
        .await;
    let (info, warnings) = client
        .write_namespace_with_warnings(args.target.name(), metadata)
        .await
        .map_err(|error| Failure::call("creating namespace", &error))?;

    if let Some(old) = existing.ok().and_then(|response| response.namespace) {
        context.console.error(&format!(
            "WARNING! {} already existed, and keeps its data. Its metadata was replaced, and was {:?}",
            old.path, old.custom_metadata
        ));
    }

    args.target.show(&info, warnings, &client, context)
}

async fn patch(args: PatchArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = args.update.target.client(context)?;
    let info = client
        .patch_namespace(args.request()?)
        .await
        .map_err(|error| Failure::call("patching namespace", &error))?;

    args.update.target.show(&info, Vec::new(), &client, context)
}

async fn lookup(args: NameArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = args.client(context)?;
    let response = client.read_namespace(args.name()).await;
    let response = response.map_err(|error| match error.reason() {
        Some("NAMESPACE_NOT_FOUND") => Failure::not_found("Namespace not found"),
        _ => Failure::call("looking up namespace", &error),
    })?;

    let info = response
        .namespace
        .ok_or_else(|| Failure::local("Error: the server's response has no namespace"))?;
    args.show(&info, response.warnings, &client, context)
}

async fn list(depth: ListDepth, args: ListArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let detailed = is_detailed(args.detailed, context.env)?;
    let client = context.client(&args.common)?;
    let found = match depth {
        ListDepth::Children => client.list_namespaces().await,
        ListDepth::Recursive => client.scan_namespaces().await,
    };
    let found = found.map_err(|error| Failure::call("listing namespaces", &error))?;

    let output = &args.common.output;
    if found.is_empty() {
        // Unlike the other lists, this one prints the empty object under both names.
        if output.format(context.env)? != Format::Table && !context.env.is_vault() {
            context.console.line("{}")?;
        }

        return context.empty_list(&args.common, Failure::not_found("No namespaces found"));
    }

    if detailed {
        output.show(&namespaces_report(&found), context.env, context.console)?;
        return Ok(code::OK);
    }

    for info in found.iter().filter(|info| info.deleting) {
        let path = &info.relative_path;
        context
            .console
            .error(&format!("WARNING! {path} is being deleted"));
    }

    let keys = Vec::from_iter(found.into_iter().map(|info| info.relative_path));
    output.show(&keys_report(&keys), context.env, context.console)?;
    Ok(code::OK)
}

fn delete_failure(error: &Error, path: &str) -> Failure {
    let failure = Failure::call("deleting namespace", error);
    if error.reason() != Some("NAMESPACE_HAS_CHILDREN") {
        return failure;
    }

    let flag = namespace::flag(path);
    failure.with_note(&format!(
        "To list its descendants, run: tenure namespace scan{flag}"
    ))
}

async fn delete(args: NameArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = args.client(context)?;
    let name = args.name();
    let path = format!("{}{name}/", client.namespace());
    let response = client
        .delete_namespace(name)
        .await
        .map_err(|error| delete_failure(&error, &path))?;

    if !response.deleting {
        let line = format!("Nothing to delete: the namespace {path} does not exist");
        return context.success(&args.common, &line, &[]);
    }

    let line = format!("Success! Namespace deletion scheduled: {name}/");
    context.success(&args.common, &line, &response.warnings)?;
    context.console.error(&format!(
        "The tokens of {path} are revoked. Its external credentials and data are deleted in the \
         background, until `tenure namespace lookup{} {name}` no longer finds it.",
        namespace::flag(client.namespace())
    ));
    Ok(code::OK)
}
