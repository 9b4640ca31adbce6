//! `tenure operator rekey`: generates new unseal keys or recovery keys.

mod backup;
mod submit;
mod verify;

use clap::{ArgAction, Args, ValueEnum};
use serde::Serialize;
use tenure_client::{
    Client,
    proto::{RekeyStatus, RekeyTarget, StartRekeyRequest},
};
use zeroize::Zeroizing;

use self::{
    submit::submit_key_share,
    verify::{show_verification, submit_verification},
};
use super::{key_share, pgp_key};
use crate::{
    commands::common::{CommonArgs, Context},
    failure::{Failure, code},
    output::{Report, key_values},
};

/// The prompt's label.
const PROMPT_LABEL: &str = "Key";

/// Flags of `tenure operator rekey`.
#[derive(Args, Clone, Debug)]
pub(crate) struct RekeyArgs {
    /// Key share: - for standard input, or @file. Default: prompt without echo
    #[arg(value_name = "-|@FILE")]
    key: Option<String>,

    /// Start a rekey with -key-shares and -key-threshold
    #[arg(long, conflicts_with_all = ["cancel", "status", "key"])]
    init: bool,

    /// Cancel the rekey. With -verify, restart only the verification
    #[arg(long, conflicts_with_all = ["status", "key"])]
    cancel: bool,

    /// Print the progress of the rekey, or with -verify of the verification
    #[arg(long, conflicts_with = "key")]
    status: bool,

    /// With -init, the new keys take effect only after a quorum of them is submitted, instead of
    /// once they are printed. Otherwise, submit a new key for verification
    #[arg(long)]
    verify: bool,

    /// Keys to replace: barrier (unseal keys) or recovery
    #[arg(long, value_enum, default_value_t = Target::Barrier)]
    target: Target,

    /// Nonce that -init printed. Default: the nonce of the current attempt
    #[arg(long, value_name = "NONCE")]
    nonce: Option<String>,

    /// Number of new key shares, from 1 to 255. Default: 5, or none for an auto-unseal root key
    #[arg(short = 'n', long, value_name = "COUNT")]
    key_shares: Option<u32>,

    /// Number of new shares required to reconstruct the key. Default: 3, or none for an auto-unseal
    /// root key
    #[arg(short = 't', long, value_name = "COUNT")]
    key_threshold: Option<u32>,

    /// With -init, comma-separated files of PGP public keys (binary, base64 or armored). Each new
    /// key is encrypted with the PGP key in the same position
    #[arg(long, value_name = "FILES", value_delimiter = ',', requires = "init")]
    pgp_keys: Vec<String>,

    /// With -init and -pgp-keys, also store the encrypted keys in the cluster. Default: true
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true",
          value_name = "BOOL", hide_possible_values = true, action = ArgAction::Set,
          requires_ifs = [("true", "init"), ("true", "pgp_keys")])]
    backup: Option<bool>,

    /// Print the backup of the encrypted keys
    #[arg(long, conflicts_with_all = ["init", "cancel", "status", "verify", "backup_delete", "key"])]
    backup_retrieve: bool,

    /// Delete the backup of the encrypted keys
    #[arg(long, conflicts_with_all = ["init", "cancel", "status", "verify", "key"])]
    backup_delete: bool,

    #[command(flatten)]
    common: CommonArgs,
}

/// The keys to replace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Target {
    #[value(alias = "root")]
    Barrier,
    Recovery,
}

impl Target {
    fn to_proto(self) -> RekeyTarget {
        match self {
            Self::Barrier => RekeyTarget::Root,
            Self::Recovery => RekeyTarget::Recovery,
        }
    }
}

/// The fields of Vault's rekey status.
#[derive(Serialize)]
struct StatusBody {
    started: bool,
    nonce: String,
    t: u32,
    n: u32,
    progress: u32,
    required: u32,
    verification_required: bool,
    verification_nonce: String,
    pgp_fingerprints: Vec<String>,
    backup: bool,
}

pub(crate) async fn run(args: RekeyArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    // Reject an invalid format before anything changes.
    args.common.output.format(context.env)?;

    let target = args.target.to_proto();
    if args.backup_retrieve {
        return backup::retrieve(&client, target, &args.common, context).await;
    }
    if args.backup_delete {
        return backup::delete(&client, target, context).await;
    }

    if args.init {
        let (shares, threshold) = shares_and_threshold(&args, &client).await?;
        let request = StartRekeyRequest {
            target: target.into(),
            shares,
            threshold,
            require_verification: args.verify,
            pgp_keys: pgp_key::read_all(&args.pgp_keys)?,
            backup: args.backup.unwrap_or(!args.pgp_keys.is_empty()),
        };

        let status = client
            .start_rekey(request)
            .await
            .map_err(|error| Failure::call("initializing rekey", &error))?;
        return show_status(&args, &status, context);
    }

    let nonce = args.nonce.as_deref().unwrap_or_default();
    match (args.cancel, args.status, args.verify) {
        (true, _, false) => {
            client
                .cancel_rekey(target, nonce)
                .await
                .map_err(|error| Failure::call("canceling rekey", &error))?;
            context
                .console
                .line("Success! Canceled rekeying (if it was started)")?;
            Ok(code::OK)
        }
        (true, _, true) => {
            let status = client
                .reset_rekey_verification(target, nonce)
                .await
                .map_err(|error| Failure::call("resetting verification", &error))?;
            show_verification(&args, &status, false, context)
        }
        (_, true, false) => {
            let status = client.rekey_status(target).await;
            let status = status.map_err(|error| Failure::call("reading rekey status", &error))?;
            show_status(&args, &status, context)
        }
        (_, true, true) => {
            let status = client.rekey_verification(target).await;
            let status = status.map_err(|error| Failure::call("reading status", &error))?;
            show_verification(&args, &status, false, context)
        }
        (_, _, true) => submit_verification(&args, &client, context).await,
        (_, _, false) => submit_key_share(&args, &client, context).await,
    }
}

/// Returns the number of shares and the threshold, applying the defaults.
async fn shares_and_threshold(args: &RekeyArgs, client: &Client) -> Result<(u32, u32), Failure> {
    let is_explicit = args.key_shares.is_some() || args.key_threshold.is_some();
    if !is_explicit && args.target == Target::Barrier {
        let status = client
            .seal_status()
            .await
            .map_err(|error| Failure::call("initializing rekey", &error))?;
        if status.recovery_seal {
            return Ok((0, 0));
        }
    }
    Ok((
        args.key_shares.unwrap_or(5),
        args.key_threshold.unwrap_or(3),
    ))
}

/// Returns the nonce of the rekey, or with `-verify` of its verification, and reads a key share.
async fn read_submission(
    args: &RekeyArgs,
    client: &Client,
    context: &mut Context<'_>,
) -> Result<(String, Zeroizing<Vec<u8>>), Failure> {
    let nonce = match &args.nonce {
        Some(nonce) => nonce.clone(),
        None => current_nonce(args, &client.without_wrapping()).await?,
    };
    let share = key_share::read(args.key.as_deref(), PROMPT_LABEL, context).await?;

    Ok((nonce, share))
}

async fn current_nonce(args: &RekeyArgs, client: &Client) -> Result<String, Failure> {
    let target = args.target.to_proto();
    let (operation, status) = if args.verify {
        let status = client.rekey_verification(target).await;
        (
            "rekey verification",
            status.map(|status| (status.started, status.nonce)),
        )
    } else {
        let status = client.rekey_status(target).await;
        ("rekey", status.map(|status| (status.started, status.nonce)))
    };

    let (is_started, nonce) =
        status.map_err(|error| Failure::call(&format!("reading {operation} status"), &error))?;
    if !is_started {
        return Err(Failure::local(format!(
            "Error: no {operation} is in progress. Start a rekey with \"tenure operator rekey -init\""
        )));
    }

    key_share::require_nonce(nonce)
}

fn show_status(
    args: &RekeyArgs,
    status: &RekeyStatus,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let body = StatusBody {
        started: status.started,
        nonce: status.nonce.clone(),
        t: status.threshold,
        n: status.shares,
        progress: status.progress,
        required: status.required,
        verification_required: status.verification_required,
        verification_nonce: status.verification_nonce.clone(),
        pgp_fingerprints: status.pgp_fingerprints.clone(),
        backup: status.backup,
    };

    let mut rows = vec![
        ("Started".to_owned(), status.started.to_string()),
        (
            "Rekey Progress".to_owned(),
            format!("{}/{}", status.progress, status.required),
        ),
    ];
    if status.started {
        rows.push(("Nonce".to_owned(), status.nonce.clone()));
        rows.push(("New Shares".to_owned(), status.shares.to_string()));
        rows.push(("New Threshold".to_owned(), status.threshold.to_string()));
        rows.push((
            "Verification Required".to_owned(),
            status.verification_required.to_string(),
        ));
    }
    if !status.pgp_fingerprints.is_empty() {
        let fingerprints = status.pgp_fingerprints.join(", ");
        rows.push(("PGP Fingerprints".to_owned(), fingerprints));
        rows.push(("Backup".to_owned(), status.backup.to_string()));
    }
    if !status.verification_nonce.is_empty() {
        rows.push((
            "Verification Nonce".to_owned(),
            status.verification_nonce.clone(),
        ));
    }

    let report = Report::flat(key_values(&rows), body)?;
    args.common
        .output
        .show(&report, context.env, context.console)?;
    Ok(code::OK)
}
