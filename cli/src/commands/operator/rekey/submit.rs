//! Submits a current key share to a rekey, and prints the new keys if it is the last one. It never
//! puts new keys into effect before it has delivered them.

use std::fmt::Write;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::Serialize;
use tenure_client::{
    Client,
    proto::{RekeyStatus, UpdateRekeyResponse},
};

use super::{RekeyArgs, read_submission, show_status};
use crate::{
    commands::common::Context,
    console::{Console, delivery::deliver},
    failure::{Failure, code},
    output::{Format, Report},
};

/// The fields that contain the new keys.
const KEY_FIELDS: &[&str] = &["keys", "keys_base64"];

/// The fields of a completed rekey.
#[derive(Serialize)]
struct KeysBody {
    nonce: String,
    complete: bool,
    keys: Vec<String>,
    keys_base64: Vec<String>,
    verification_required: bool,
    verification_nonce: String,
    pgp_fingerprints: Vec<String>,
    backup: bool,
}

pub(super) async fn submit_key_share(
    args: &RekeyArgs,
    client: &Client,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let target = args.target.to_proto();
    let output = &args.common.output;
    let (nonce, share) = read_submission(args, client, context).await?;

    let response = client
        .prepare_rekey(target, &nonce, &share)
        .await
        .map_err(|error| Failure::call("posting rekey key", &error))?;
    let status = response.status.clone().unwrap_or_default();
    if !response.complete {
        return show_status(args, &status, context);
    }
    warn_if_in_doubt(&response, context.console);

    let report = keys_report(&response.shares, &status)?;
    if response.shares.is_empty() {
        output.show(&report, context.env, context.console)?;
        return Ok(code::OK);
    }
    if status.verification_required {
        output.show_with_keys(&report, KEY_FIELDS, context.env, context.console)?;
        return Ok(code::OK);
    }

    let text = output.render_with_keys(&report, KEY_FIELDS, context.env, context.console)?;
    deliver(&text).await.map_err(|error| {
        let failure = Failure::local(format!(
            "Error writing the new keys to standard output: {error}"
        ));
        failure.with_note(&delivery_remedy(response.prepared, &nonce))
    })?;

    if response.prepared {
        let activated = client.update_rekey(target, &nonce, &share).await;
        let activated = activated.map_err(|error| {
            Failure::call("putting the new keys into effect", &error).with_note(&format!(
                "Keep both the old and the new keys until one set has unsealed a server. To try \
                 again, repeat this command with -nonce={nonce}, without overwriting its output."
            ))
        })?;
        warn_if_in_doubt(&activated, context.console);
    }

    if output.field.is_none() && output.format(context.env)? == Format::Table {
        // The rekey has succeeded even if this cannot be printed.
        let _ = context.console.line(&format!(
            "\nThe {} new keys are in effect, with a threshold of {}. The old keys are no\nlonger \
             valid. The new keys are shown only once.",
            status.shares, status.threshold
        ));
    }

    Ok(code::OK)
}

/// Returns how to continue after a failed delivery. The keys are not merely prepared if the request
/// repeated a completed rekey.
fn delivery_remedy(is_prepared: bool, nonce: &str) -> String {
    if is_prepared {
        "The new keys are not in effect, and the old keys remain valid. Repeat this command with \
         the same key and another output, or cancel the rekey with -cancel."
            .to_owned()
    } else {
        format!(
            "The new keys are already in effect. To print them again, repeat this command at once \
             with the same key, -nonce={nonce} and another output."
        )
    }
}

fn warn_if_in_doubt(response: &UpdateRekeyResponse, console: &mut Console) {
    if response.in_doubt {
        console.error(
            "WARNING! The active node failed during the rekey, so the new keys may or may \
             not be in effect.\nKeep both the old and the new keys until one set has \
             unsealed a server.",
        );
    }
}

fn keys_report(shares: &[Vec<u8>], status: &RekeyStatus) -> Result<Report<KeysBody>, Failure> {
    let body = KeysBody {
        nonce: status.nonce.clone(),
        complete: true,
        keys: shares.iter().map(hex::encode).collect(),
        keys_base64: shares.iter().map(|key| STANDARD.encode(key)).collect(),
        verification_required: status.verification_required,
        verification_nonce: status.verification_nonce.clone(),
        pgp_fingerprints: status.pgp_fingerprints.clone(),
        backup: status.backup,
    };

    Report::flat(keys_text(&body, status.threshold), body)
}

fn keys_text(body: &KeysBody, threshold: u32) -> String {
    let mut text = String::new();
    let shares = body.keys.len();
    if shares == 0 {
        return "Success! Replaced the root key. The seal provider protects the new key.\n"
            .to_owned();
    }

    for (index, key) in body.keys_base64.iter().enumerate() {
        // Writing to a `String` cannot fail.
        let _ = write!(text, "Key {}", index + 1);
        let _ = match body.pgp_fingerprints.get(index) {
            Some(fingerprint) => writeln!(text, " fingerprint: {fingerprint}; value: {key}"),
            None => writeln!(text, ": {key}"),
        };
    }

    if body.verification_required {
        let _ = write!(
            text,
            "\nVerification Nonce: {}\n\nThe {shares} new keys are not in effect yet. \
             Verify {threshold} of them with\n\"tenure operator rekey -verify\". Until then, \
             the old keys remain valid. If you\nlose the new keys, start the rekey again.\n",
            body.verification_nonce
        );
    }

    text
}
