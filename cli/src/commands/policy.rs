//! `tenure policy`: manages ACL policies.

use std::{fs, io};

use clap::{Args, Subcommand};
use serde_json::{Map, Value};
use tenure_client::proto::WritePolicyRequest;
use tenure_core::types::{limits::POLICY_TEXT_BYTES_MAX, text};

use super::common::{CommonArgs, Context};
use crate::{
    console::input,
    failure::{Failure, code},
    files::{self, Target},
    namespace,
    output::{names_report, policy_report},
};

/// The maximum size of a policy file. Covers the server's limit, even for a base64-encoded policy.
const POLICY_BYTES_MAX: usize = 2 * POLICY_TEXT_BYTES_MAX;

/// The API names of a policy's options for identity templates.
pub(super) const ALLOW_SLASHES: &str = "allow_slashes_in_identity_templates";
pub(super) const ALLOW_WILDCARDS: &str = "allow_wildcards_in_identity_templates";

/// Subcommands of `tenure policy`.
#[derive(Subcommand, Debug)]
pub(crate) enum PolicyCommand {
    /// Create or replace a policy. The change applies to existing tokens immediately
    Write(WriteArgs),
    /// Print a policy
    Read(NameArgs),
    /// List all policies
    List(ListArgs),
    /// Delete a policy. Existing tokens lose its permissions immediately
    Delete(NameArgs),
    /// Format a policy file. Does not contact a server
    Fmt(FmtArgs),
}

/// Flags of `tenure policy write`.
#[derive(Args, Clone, Debug)]
pub(crate) struct WriteArgs {
    /// Policy name
    pub(super) name: String,

    /// Policy file (HCL or JSON), or - for standard input
    #[arg(value_name = "FILE|-")]
    pub(super) file: String,

    /// Let an identity value that contains a slash fill a templated path
    #[arg(long)]
    pub(super) allow_slashes_in_identity_templates: bool,

    /// Let * and + in an identity value act as wildcards in a templated path
    #[arg(long)]
    pub(super) allow_wildcards_in_identity_templates: bool,

    #[command(flatten)]
    common: CommonArgs,
}

/// Flags of `tenure policy read` and `tenure policy delete`.
#[derive(Args, Clone, Debug)]
pub(crate) struct NameArgs {
    /// Policy name
    pub(super) name: String,

    #[command(flatten)]
    common: CommonArgs,
}

/// Flags of `tenure policy list`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    common: CommonArgs,
}

/// Flags of `tenure policy fmt`.
#[derive(Args, Clone, Debug)]
pub(crate) struct FmtArgs {
    /// File to format in place, or - to format standard input to standard output
    #[arg(value_name = "FILE|-")]
    file: String,
}

pub(crate) async fn run(command: PolicyCommand, context: &mut Context<'_>) -> Result<u8, Failure> {
    match command {
        PolicyCommand::Write(args) => write(args, context).await,
        PolicyCommand::Read(args) => read(args, context).await,
        PolicyCommand::List(args) => list(args, context).await,
        PolicyCommand::Delete(args) => delete(args, context).await,
        PolicyCommand::Fmt(args) => fmt(&args, context).await,
    }
}

async fn write(args: WriteArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let request = WritePolicyRequest {
        name: args.name.clone(),
        policy: read_policy_file(&args.file).await?,
        allow_slashes_in_identity_templates: args.allow_slashes_in_identity_templates,
        allow_wildcards_in_identity_templates: args.allow_wildcards_in_identity_templates,
    };
    let client = context.client(&args.common)?;
    let warnings = client
        .write_policy_with(request)
        .await
        .map_err(|error| Failure::call("writing policy", &error))?;
    for warning in warnings {
        context.console.error(&format!("WARNING! {warning}\n"));
    }
    let message = format!("Success! Uploaded policy: {}\n", args.name);
    context.console.print(&message)?;
    Ok(code::OK)
}

async fn read(args: NameArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    let policy = client.get_policy(&args.name).await;
    let policy = policy.map_err(|error| {
        let failure = Failure::call("reading policy", &error);
        match error.reason() {
            Some("POLICY_NOT_FOUND") => {
                failure.with_vault_phrase(Some(format!("No policy named: {}", args.name)))
            }
            _ => failure,
        }
    })?;

    let mut fields = Map::new();
    fields.insert("policy".to_owned(), Value::from(policy.policy.clone()));
    for (option, is_set) in [
        (ALLOW_SLASHES, policy.allow_slashes_in_identity_templates),
        (
            ALLOW_WILDCARDS,
            policy.allow_wildcards_in_identity_templates,
        ),
    ] {
        if is_set {
            fields.insert(option.to_owned(), true.into());
        }
    }

    let report = policy_report(policy.policy, Value::from(fields.clone()), fields);
    let output = &args.common.output;
    output.show(&report, context.env, context.console)?;
    Ok(code::OK)
}

async fn list(args: ListArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    let names = client
        .list_policies()
        .await
        .map_err(|error| Failure::call("listing policies", &error))?;
    let output = &args.common.output;
    output.show(&names_report(&names), context.env, context.console)?;
    Ok(code::OK)
}

async fn delete(args: NameArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    client
        .delete_policy(&args.name)
        .await
        .map_err(|error| Failure::call("deleting policy", &error))?;

    // A policy's name can contain a slash, so it never selects a namespace.
    if let Some((first, _)) = args.name.split_once('/')
        && namespace::visible_children(&client)
            .await
            .contains(&format!("{first}/"))
    {
        let flag = namespace::flag(&format!("{}{first}", client.namespace()));
        context.console.error(&format!(
            "WARNING! No policy of the namespace {first}/ was deleted. To delete one, pass{flag} \
             and only the policy's name."
        ));
    }

    let message = format!("Success! Deleted policy: {}\n", args.name);
    context.console.print(&message)?;
    Ok(code::OK)
}

async fn fmt(args: &FmtArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let text = read_policy_file(&args.file).await?;
    let formatted = tenure_core::policy::fmt(&text)
        .map_err(|error| Failure::local(format!("Error formatting policy: {error}")))?;
    let failed = |error| Failure::local(format!("Error writing {}: {error}", args.file));

    if args.file != "-"
        && let Target::Regular(path) = Target::resolve(args.file.as_ref()).map_err(failed)?
    {
        files::rewrite(path, formatted.as_bytes()).map_err(failed)?;

        let message = format!("Success! Formatted policy: {}\n", args.file);
        context.console.print(&message)?;
    } else {
        // A stream cannot be formatted in place.
        context.console.print(&formatted)?;
    }

    Ok(code::OK)
}

pub(super) async fn read_policy_file(file: &str) -> Result<String, Failure> {
    let opened = match file {
        "-" => input::stdin(),
        path => fs::File::open(path),
    };

    let failed = |error: io::Error| Failure::local(format!("Error reading {file}: {error}"));
    let read = input::read_to_end(opened.map_err(failed)?, POLICY_BYTES_MAX).await;
    let Some(bytes) = read.map_err(failed)? else {
        return Err(Failure::local(format!(
            "Error reading {file}: a policy must be at most {POLICY_TEXT_BYTES_MAX} bytes"
        )));
    };

    let text = text::decode(&bytes).map_err(|error| failed(io::Error::other(error)))?;
    Ok(text.as_str().to_owned())
}
