//! `tenure operator generate-root`: generates a root token from a quorum of key shares.

use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use clap::Args;
use serde::Serialize;
use tenure_client::{
    Client, Secret,
    proto::{GenerateRootStatus, StartGenerateRootRequest},
};
use tenure_core::types::TokenId;
use zeroize::Zeroizing;

use super::{
    super::common::{CommonArgs, Context},
    key_share, pgp_key,
};
use crate::{
    failure::{Failure, code},
    output::{Report, key_values},
    secret_input::Source,
};

/// The prompt's label.
const PROMPT_LABEL: &str = "Unseal Key";
/// The label of the one-time password that encodes the token.
const OTP_LABEL: &str = "the one-time password";
/// The length of a one-time password, which must equal the length of a token.
const OTP_CHARS: usize = TokenId::ISSUED_CHARS;
const ALPHABET: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// Flags of `tenure operator generate-root`.
#[derive(Args, Clone, Debug)]
pub(crate) struct GenerateRootArgs {
    /// Key share: - for standard input, or @file. Default: prompt without echo
    #[arg(value_name = "-|@FILE")]
    key: Option<String>,

    /// Start a root token generation
    #[arg(long, conflicts_with_all = ["cancel", "status", "decode", "generate_otp", "key"])]
    init: bool,

    /// Cancel the current attempt
    #[arg(long, conflicts_with_all = ["status", "decode", "generate_otp", "key"])]
    cancel: bool,

    /// Print the progress of the current attempt
    #[arg(long, conflicts_with_all = ["decode", "generate_otp", "key"])]
    status: bool,

    /// Decode this encoded token with -otp: the token itself, - for standard input, or @file. Does
    /// not contact a server
    #[arg(long, value_name = "ENCODED", conflicts_with_all = ["generate_otp", "key"])]
    decode: Option<String>,

    /// Generate a one-time password. Does not contact a server
    #[arg(long, conflicts_with = "key")]
    generate_otp: bool,

    /// One-time password: - for standard input, or @file. With -init, the default is a password
    /// that the server generates
    #[arg(long, value_name = "-|@FILE")]
    otp: Option<String>,

    /// With -init, encrypt the token with the PGP public key in this file (binary, base64 or
    /// armored) instead of a one-time password
    #[arg(long, value_name = "FILE", requires = "init", conflicts_with = "otp")]
    pgp_key: Option<String>,

    /// Nonce that -init printed. Default: the nonce of the current attempt
    #[arg(long, value_name = "NONCE")]
    nonce: Option<String>,

    #[command(flatten)]
    common: CommonArgs,
}

/// The fields of Vault's generate-root status.
#[derive(Serialize)]
struct GenerateRootBody {
    started: bool,
    nonce: String,
    progress: u32,
    required: u32,
    complete: bool,
    otp: String,
    otp_length: u32,
    encoded_token: String,
    pgp_fingerprint: String,
}

#[derive(Serialize)]
struct TokenBody {
    token: String,
}

pub(crate) async fn run(args: GenerateRootArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    args.common.output.format(context.env)?;

    if args.generate_otp {
        let otp = new_otp()?;
        context.console.line(&otp)?;
        return Ok(code::OK);
    }

    if let Some(encoded) = &args.decode {
        let encoded = read_encoded_token(encoded, &args, context).await?;
        let otp = read_otp(&args, context).await?.unwrap_or(Secret::new(""));
        let token = decode(encoded.expose(), &otp)?;

        let table = format!("{}\n", token.as_str());
        let body = TokenBody {
            token: token.to_string(),
        };
        let report = Report::flat(table, body)?;
        args.common
            .output
            .show(&report, context.env, context.console)?;
        return Ok(code::OK);
    }

    let client = context.client(&args.common)?;
    if args.init {
        let otp = read_otp(&args, context).await?;
        let request = StartGenerateRootRequest {
            otp: otp.map_or_else(String::new, |otp| otp.expose().to_owned()),
            pgp_key: match &args.pgp_key {
                Some(file) => pgp_key::read(file)?,
                None => Vec::new(),
            },
        };

        let started = client
            .start_generate_root_with(request)
            .await
            .map_err(|error| Failure::call("initializing root generation", &error))?;
        let otp = Zeroizing::new(started.otp);
        return show_status(
            &args,
            &started.status.unwrap_or_default(),
            &otp,
            None,
            context,
        );
    }

    if args.cancel {
        let nonce = args.nonce.as_deref().unwrap_or_default();
        client
            .cancel_generate_root(nonce)
            .await
            .map_err(|error| Failure::call("canceling root token generation", &error))?;
        context
            .console
            .line("Success! Root token generation canceled (if it was started)")?;
        return Ok(code::OK);
    }

    if args.status {
        let status = status(&client).await?;
        return show_status(&args, &status, "", None, context);
    }

    submit_key_share(&args, &client, context).await
}

async fn status(client: &Client) -> Result<GenerateRootStatus, Failure> {
    let status = client.generate_root_status().await;
    status.map_err(|error| Failure::call("getting root generation status", &error))
}

async fn submit_key_share(
    args: &GenerateRootArgs,
    client: &Client,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let nonce = match &args.nonce {
        Some(nonce) => nonce.clone(),
        None => {
            let status = status(&client.without_wrapping()).await?;
            if !status.started {
                return Err(Failure::local(
                    "Error: no root generation is in progress. Start one with \"tenure \
                     operator generate-root -init\"",
                ));
            }
            key_share::require_nonce(status.nonce)?
        }
    };

    let share = key_share::read(args.key.as_deref(), PROMPT_LABEL, context).await?;
    let response = client
        .update_generate_root(&nonce, &share)
        .await
        .map_err(|error| Failure::call("posting unseal key", &error))?;

    let encoded = response.complete.then_some(response.encoded_token.as_str());
    show_status(
        args,
        &response.status.unwrap_or_default(),
        "",
        encoded,
        context,
    )
}

async fn read_encoded_token(
    argument: &str,
    args: &GenerateRootArgs,
    context: &mut Context<'_>,
) -> Result<Secret, Failure> {
    let label = "the encoded token";

    match Source::parse(argument, label)? {
        // It is useless without the one-time password, so it needs no warning.
        Source::Argument(encoded) => Ok(encoded),
        Source::Stdin if args.otp.as_deref() == Some("-") => Err(Failure::local(
            "Error: only one of -decode and -otp can be read from standard input",
        )),
        source => source.read(label, context.console).await,
    }
}

async fn read_otp(
    args: &GenerateRootArgs,
    context: &mut Context<'_>,
) -> Result<Option<Secret>, Failure> {
    match &args.otp {
        Some(source) => {
            let source = Source::parse(source, OTP_LABEL)?;
            source.read(OTP_LABEL, context.console).await.map(Some)
        }
        None if args.decode.is_some() => Err(Failure::local(
            "Error: -decode requires the one-time password in -otp",
        )),
        None => Ok(None),
    }
}

/// Generates a one-time password from the system's random source.
fn new_otp() -> Result<Zeroizing<String>, Failure> {
    let mut otp = Zeroizing::new(String::with_capacity(OTP_CHARS));
    let mut bytes = Zeroizing::new([0; 64]);
    while otp.len() < OTP_CHARS {
        aws_lc_rs::rand::fill(bytes.as_mut_slice()).map_err(|error| {
            Failure::local(format!("Error generating a one-time password: {error}"))
        })?;
        // 248 is 4 * 62. Discarding larger bytes avoids modulo bias.
        let letters = bytes
            .iter()
            .filter(|byte| **byte < 248)
            .filter_map(|byte| ALPHABET.get(usize::from(byte % 62)));
        for letter in letters.take(OTP_CHARS - otp.len()) {
            otp.push(char::from(*letter));
        }
    }
    Ok(otp)
}

/// Decodes the token by XORing it with the one-time password.
fn decode(encoded: &str, otp: &Secret) -> Result<Zeroizing<String>, Failure> {
    let decode_error =
        |reason: &str| Failure::local(format!("Error decoding the root token: {reason}"));
    let bytes = STANDARD_NO_PAD.decode(encoded.trim_end_matches('='));
    let bytes =
        Zeroizing::new(bytes.map_err(|_| decode_error("the encoded token is not valid base64"))?);
    let otp = otp.expose().as_bytes();
    if otp.len() != bytes.len() {
        return Err(decode_error("the one-time password has the wrong length"));
    }
    let token: Vec<u8> = bytes.iter().zip(otp).map(|(a, b)| a ^ b).collect();
    let token =
        String::from_utf8(token).map_err(|_| decode_error("the one-time password is incorrect"))?;
    Ok(Zeroizing::new(token))
}

fn show_status(
    args: &GenerateRootArgs,
    status: &GenerateRootStatus,
    otp: &str,
    encoded: Option<&str>,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let body = GenerateRootBody {
        started: status.started,
        nonce: status.nonce.clone(),
        progress: status.progress,
        required: status.required,
        complete: encoded.is_some(),
        otp: otp.to_owned(),
        otp_length: status.otp_length,
        encoded_token: encoded.unwrap_or_default().to_owned(),
        pgp_fingerprint: status.pgp_fingerprint.clone(),
    };

    let mut rows = vec![
        ("Nonce", body.nonce.clone()),
        ("Started", body.started.to_string()),
        ("Progress", format!("{}/{}", body.progress, body.required)),
        ("Complete", body.complete.to_string()),
    ];
    if let Some(encoded) = encoded {
        rows.push(("Encoded Token", encoded.to_owned()));
    }
    if !body.pgp_fingerprint.is_empty() {
        rows.push(("PGP Fingerprint", body.pgp_fingerprint.clone()));
    }
    if !otp.is_empty() {
        rows.push(("OTP", otp.to_owned()));
    }
    rows.push(("OTP Length", body.otp_length.to_string()));
    let rows: Vec<(String, String)> = rows
        .into_iter()
        .map(|(key, value)| (key.to_owned(), value))
        .collect();

    let report = Report::flat(key_values(&rows), body)?;
    args.common
        .output
        .show(&report, context.env, context.console)?;
    Ok(code::OK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoded_token_round_trips() {
        let (token, otp) = ("hvs.0123456789abcdefghijklmn", new_otp().unwrap());
        assert_eq!((token.len(), otp.len()), (OTP_CHARS, OTP_CHARS));
        let mixed: Vec<u8> = token.bytes().zip(otp.bytes()).map(|(a, b)| a ^ b).collect();
        let otp = Secret::new(otp.as_str());
        let encoded = STANDARD_NO_PAD.encode(&mixed);
        assert_eq!(decode(&encoded, &otp).unwrap().as_str(), token);
        assert!(decode("!", &otp).is_err());
        assert!(decode(&encoded, &Secret::new("short")).is_err());
    }
}
