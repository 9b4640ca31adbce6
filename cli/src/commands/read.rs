//! `tenure read`.

use clap::Args;

use super::common::{CommonArgs, Context};
use crate::{
    data_input,
    failure::{Failure, code},
    output::{auth_report, data_report, leased_report},
    progress,
};

/// Flags of `tenure read`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ReadArgs {
    /// Path to read, such as secret/data/app
    #[arg(value_name = "PATH")]
    pub(super) path: String,

    /// Request parameters, if the endpoint takes any
    #[arg(value_name = "KEY=VALUE")]
    pub(super) parameters: Vec<String>,

    #[command(flatten)]
    common: CommonArgs,
}

pub(crate) async fn run(args: ReadArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let parameters = data_input::object(&data_input::fields(&args.parameters).await?);
    let client = context.client(&args.common)?;
    let path = args.path.trim_matches('/');
    let read = client.read(path, parameters.as_bytes());
    let mut read = progress::wait("Reading", read)
        .await
        .map_err(|error| Failure::call("reading", &error).for_read(path, &error))?;

    if let Some(raw) = &read.raw {
        return args
            .common
            .output
            .show_raw(raw, read.warnings, context.env, context.console);
    }

    let id = client.last_request_id();
    let deleted = read.deleted;
    if deleted && context.env.is_vault() && args.common.output.field.as_deref() == Some("data") {
        let failure = Failure::local("Error: the version is deleted or destroyed");
        return Err(
            failure.with_vault_phrase(Some("Field \"data\" not present in secret".to_owned()))
        );
    }

    if let Some(mut auth) = read.auth.take() {
        auth.warnings.extend(read.warnings);
        let report = auth_report(auth, id);
        args.common
            .output
            .show(&report, context.env, context.console)?;
        return Ok(code::OK);
    }

    let report = if read.lease_id.is_empty() {
        data_report(&read.data, read.lease_duration, read.warnings, id)?
    } else {
        leased_report(read, id)?
    };
    args.common
        .output
        .show(&report, context.env, context.console)?;

    if deleted && !context.env.is_vault() {
        // Like Vault's 404 for a deleted version, the response has metadata. The exit code reports
        // the deletion, which Vault's CLI does not do.
        Ok(code::REJECTED)
    } else {
        Ok(code::OK)
    }
}
