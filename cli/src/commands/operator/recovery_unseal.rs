//! `tenure operator recovery-unseal`: enables and disables unsealing with recovery keys.

use clap::{Args, Subcommand};
use serde::Serialize;
use tenure_client::{Client, proto::RecoveryUnsealStatus};

use super::{
    super::common::{CommonArgs, Context},
    key_share,
};
use crate::{
    failure::{Failure, code},
    output::{Report, key_values},
};

/// The prompt's label.
const PROMPT_LABEL: &str = "Recovery Key";

/// Subcommands of `tenure operator recovery-unseal`.
#[derive(Subcommand, Debug)]
pub(crate) enum RecoveryUnsealCommand {
    /// Print whether recovery unseal is enabled, and the progress of enabling it
    Status(PlainArgs),
    /// Start enabling recovery unseal. A quorum of recovery key holders can then decrypt the
    /// cluster's disks and snapshots without the seal provider
    Enable(PlainArgs),
    /// Submit a recovery key. Reaching the threshold enables recovery unseal
    Approve(ApproveArgs),
    /// Cancel the attempt to enable recovery unseal
    Cancel(PlainArgs),
    /// Disable recovery unseal, rotate the barrier key and replace the root key. Standbys are
    /// sealed for a few seconds
    Disable(PlainArgs),
}

/// Flags of the subcommands that take no input.
#[derive(Args, Clone, Debug)]
pub(crate) struct PlainArgs {
    #[command(flatten)]
    common: CommonArgs,
}

/// Flags of `tenure operator recovery-unseal approve`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ApproveArgs {
    /// Recovery key: - for standard input, or @file. Default: prompt without echo
    #[arg(value_name = "-|@FILE")]
    key: Option<String>,

    /// Nonce that `enable` printed. Default: the nonce of the current attempt
    #[arg(long, value_name = "NONCE")]
    nonce: Option<String>,

    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Serialize)]
struct StatusBody {
    enabled: bool,
    started: bool,
    nonce: String,
    progress: u32,
    required: u32,
}

pub(crate) async fn run(
    command: RecoveryUnsealCommand,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    use RecoveryUnsealCommand::{Approve, Cancel, Disable, Enable, Status};
    let common = match &command {
        Status(args) | Enable(args) | Cancel(args) | Disable(args) => &args.common,
        Approve(args) => &args.common,
    };
    common.output.format(context.env)?;

    let client = context.client(common)?;
    let status = match &command {
        Status(_) => status(&client).await?,
        Enable(_) => client
            .start_recovery_unseal_setup()
            .await
            .map_err(|error| Failure::call("enabling recovery unseal", &error))?,
        Approve(args) => approve(args, &client, context).await?,
        Cancel(_) => {
            client
                .cancel_recovery_unseal_setup()
                .await
                .map_err(|error| Failure::call("canceling the attempt", &error))?;
            let message = "Success! Enabling recovery unseal canceled (if it was started)";
            context.console.line(message)?;
            return Ok(code::OK);
        }
        Disable(_) => {
            let disabled = client.disable_recovery_unseal().await;
            disabled.map_err(|error| Failure::call("disabling recovery unseal", &error))?;
            context
                .console
                .line("Success! Recovery unseal is disabled")?;
            return Ok(code::OK);
        }
    };

    common
        .output
        .show(&report(status)?, context.env, context.console)?;
    Ok(code::OK)
}

async fn status(client: &Client) -> Result<RecoveryUnsealStatus, Failure> {
    let status = client.recovery_unseal_status().await;
    status.map_err(|error| Failure::call("reading the recovery unseal status", &error))
}

async fn approve(
    args: &ApproveArgs,
    client: &Client,
    context: &mut Context<'_>,
) -> Result<RecoveryUnsealStatus, Failure> {
    let nonce = match &args.nonce {
        Some(nonce) => nonce.clone(),
        None => status(client).await?.nonce,
    };
    if nonce.is_empty() {
        return Err(Failure::local(
            "Error: no attempt is in progress. Start one with \"tenure operator recovery-unseal \
             enable\"",
        ));
    }
    let share = key_share::read(args.key.as_deref(), PROMPT_LABEL, context).await?;
    client
        .update_recovery_unseal_setup(&nonce, &share)
        .await
        .map_err(|error| Failure::call("posting the recovery key", &error))
}

fn report(status: RecoveryUnsealStatus) -> Result<Report<StatusBody>, Failure> {
    let mut rows = vec![("Enabled".to_owned(), status.enabled.to_string())];
    if status.started {
        let progress = format!("{}/{}", status.progress, status.required);
        rows.push(("Nonce".to_owned(), status.nonce.clone()));
        rows.push(("Progress".to_owned(), progress));
    }
    let body = StatusBody {
        enabled: status.enabled,
        started: status.started,
        nonce: status.nonce,
        progress: status.progress,
        required: status.required,
    };
    Report::flat(key_values(&rows), body)
}
