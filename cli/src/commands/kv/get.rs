//! `tenure kv get`, `tenure kv rollback`.

use clap::Args;
use serde::Deserialize;
use serde_json::json;
use tenure_client::proto::ReadResponse;

use super::{
    super::common::Context,
    location::{PathArgs, SecretLocation, print_write_response, version_body},
};
use crate::{
    console::Console,
    dotenv::Export,
    failure::{Failure, code},
    output::{Fields, Format, json_error, kv_report, print_warnings},
};

/// Flags of `tenure kv get`.
#[derive(Args, Clone, Debug)]
#[command(mut_arg("format", Format::allow_env))]
pub(crate) struct GetArgs {
    /// Version to read. Default: the latest
    #[arg(long, value_name = "NUMBER")]
    pub(super) version: Option<u64>,

    #[command(flatten)]
    pub(super) path: PathArgs,
}

/// Flags of `tenure kv rollback`.
#[derive(Args, Clone, Debug)]
pub(crate) struct RollbackArgs {
    /// Version to restore
    #[arg(long, value_name = "NUMBER")]
    version: u64,

    #[command(flatten)]
    path: PathArgs,
}

/// A secret version in a read response. The data stays raw JSON, so that numbers keep their
/// precision.
pub(super) struct SecretVersion<'a> {
    pub(super) data: &'a str,
    pub(super) metadata: Metadata,
}

#[derive(Deserialize)]
pub(super) struct Metadata {
    pub(super) version: u64,
}

pub(super) fn parse_secret_version(data: &[u8]) -> Result<SecretVersion<'_>, Failure> {
    split_secret_version(data)
        .ok_or_else(|| Failure::local("Error: the server's response is not a valid secret version"))
}

fn split_secret_version(data: &[u8]) -> Option<SecretVersion<'_>> {
    let fields = tenure_json::object(str::from_utf8(data).ok()?)?;

    Some(SecretVersion {
        data: fields.get("data")?,
        metadata: serde_json::from_str(fields.get("metadata")?).ok()?,
    })
}

pub(super) async fn run(args: GetArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let common = &args.path.common;
    let is_env = common.output.format == Some(Format::Env);
    if is_env && (common.output.field.is_some() || common.wrap_ttl(context.env)?.is_some()) {
        return Err(Failure::local(
            "Error: -format=env cannot be combined with -field or response wrapping",
        ));
    }

    let location = args.path.resolve(context).await?;
    if args.version.is_some() {
        location.require_versioned()?;
    }

    let read = read(&location, args.version.unwrap_or(0)).await?;
    let id = location.client.last_request_id();
    let report = kv_report(
        &location.path("data"),
        location.versioned,
        &read.data,
        read.lease_duration,
        read.warnings,
        id,
    )?;

    if is_env {
        print_warnings(&report.warnings, context.console);
        print_env(report.fields.0.as_ref(), context.console)?;
    } else {
        let shown = common.output.show(&report, context.env, context.console);
        if read.deleted && common.output.field.is_some() {
            let phrase = format!("No data found at {}", location.path("data"));
            shown.map_err(|failure| {
                failure
                    .with_vault_phrase(Some(phrase))
                    .with_vault_code(code::REJECTED)
            })?;
        } else {
            shown?;
        }
    }

    if read.deleted && !context.env.is_vault() {
        Ok(code::REJECTED)
    } else {
        Ok(code::OK)
    }
}

fn print_env(fields: Option<&Fields>, console: &mut Console) -> Result<(), Failure> {
    let fields = fields
        .ok_or_else(|| Failure::not_found("Error: cannot export a deleted or destroyed version"))?;
    let export = Export::new(fields).map_err(json_error)?;
    let text = export.text().map_err(|problems| {
        Failure::local(format!(
            "Error: cannot export the secret as a .env file without losing a value.\n{problems}\n\
             Change these keys, or use -format=json."
        ))
    })?;

    for warning in export.warnings() {
        console.error(&warning);
    }

    console.print(text)
}

/// Reads `version`, or the latest version if it is 0.
pub(super) async fn read(location: &SecretLocation, version: u64) -> Result<ReadResponse, Failure> {
    let parameters = match version {
        0 => String::new(),
        version => json!({ "version": version }).to_string(),
    };
    location
        .client
        .read(&location.path("data"), parameters.as_bytes())
        .await
        .map_err(|error| location.read_failure("data", &error))
}

pub(super) async fn rollback(args: RollbackArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let location = args.path.resolve(context).await?;
    location.require_versioned()?;

    let unwrapped = location.without_wrapping();
    let latest = read(&unwrapped, 0).await?;
    let current = parse_secret_version(&latest.data)?.metadata.version;
    let old = read(&unwrapped, args.version).await?;
    if old.deleted {
        return Err(Failure::not_found(
            "Error: cannot roll back to a deleted or destroyed version",
        ));
    }

    // Check-and-set rejects the rollback if another client wrote in the meantime.
    let body = version_body(parse_secret_version(&old.data)?.data, Some(current));
    let response = location.write("data", &body).await?;
    print_write_response(
        &args.path,
        &location,
        &response.data,
        response.warnings,
        context,
    )
}
