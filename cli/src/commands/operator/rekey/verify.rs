//! `tenure operator rekey -verify`: confirms that the key holders received the new keys.

use serde::Serialize;
use tenure_client::{Client, proto::RekeyVerificationStatus};

use super::{RekeyArgs, read_submission};
use crate::{
    commands::common::Context,
    failure::{Failure, code},
    output::{Report, key_values},
};

/// The fields of the verification status.
#[derive(Serialize)]
struct VerificationBody {
    started: bool,
    nonce: String,
    t: u32,
    n: u32,
    progress: u32,
    complete: bool,
}

/// Submits one new key share for verification.
pub(super) async fn submit_verification(
    args: &RekeyArgs,
    client: &Client,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let target = args.target.to_proto();
    let (nonce, share) = read_submission(args, client, context).await?;
    let response = client
        .verify_rekey(target, &nonce, &share)
        .await
        .map_err(|error| Failure::call("posting verification key", &error))?;
    let status = response.status.unwrap_or_default();
    show_verification(args, &status, response.complete, context)
}

/// Prints the progress of the verification.
pub(super) fn show_verification(
    args: &RekeyArgs,
    status: &RekeyVerificationStatus,
    complete: bool,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let body = VerificationBody {
        started: status.started && !complete,
        nonce: status.nonce.clone(),
        t: status.threshold,
        n: status.shares,
        progress: status.progress,
        complete,
    };

    let table = if complete {
        "Success! The new keys are verified and in effect. The old keys are no longer valid.\n"
            .to_owned()
    } else {
        key_values(&[
            ("Started".to_owned(), status.started.to_string()),
            ("New Shares".to_owned(), status.shares.to_string()),
            ("New Threshold".to_owned(), status.threshold.to_string()),
            ("Verification Nonce".to_owned(), status.nonce.clone()),
            (
                "Verification Progress".to_owned(),
                format!("{}/{}", status.progress, status.threshold),
            ),
        ])
    };

    let report = Report::flat(table, body)?;
    args.common
        .output
        .show(&report, context.env, context.console)?;
    Ok(code::OK)
}
