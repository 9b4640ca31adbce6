//! `tenure secrets tune`, `tenure auth tune`.

use std::time::Duration;

use clap::Args;
use tenure_client::proto::{AuditKeys, Texts, TuneMountRequest, TuneTokensRequest};

use super::{
    super::{CommonArgs, Context, token_kind::TokenKind},
    Kind, options, trimmed, wire,
};
use crate::{
    duration,
    failure::{Failure, code},
};

/// The auth method that is always there: it has calls of its own.
const TOKEN: &str = "auth/token";

/// Flags of the command `tune`. What isn't given stays.
#[derive(Args, Clone, Debug)]
pub(crate) struct TuneArgs {
    /// Where it is
    #[arg(value_name = "PATH")]
    path: String,

    /// For people
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,

    /// Life of what it hands out when none is asked for; 0: the system's
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    default_lease_ttl: Option<Duration>,

    /// Longest life of what it hands out; 0: the system's
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    max_lease_ttl: Option<Duration>,

    /// Kind of the tokens that an auth method makes
    #[arg(long, value_enum, ignore_case = true)]
    token_type: Option<TokenKind>,

    /// Version of kv: 2 upgrades version 1 in place
    #[arg(long, value_name = "NUMBER")]
    version: Option<u32>,

    /// Options of its type; may be given several times
    #[arg(long, value_name = "KEY=VALUE")]
    options: Vec<String>,

    /// Field of requests whose values audit records show in clear; may be given several times, and replaces what was set
    #[arg(long, value_name = "FIELD")]
    audit_non_hmac_request_keys: Option<Vec<String>>,

    /// The same of answers
    #[arg(long, value_name = "FIELD")]
    audit_non_hmac_response_keys: Option<Vec<String>>,

    /// Set Vault's seal_wrap flag, which has no effect
    #[arg(long, value_name = "true|false", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    seal_wrap: Option<bool>,

    /// Set Vault's local flag, which has no effect
    #[arg(long, value_name = "true|false", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    local: Option<bool>,

    /// Set Vault's external_entropy_access flag, which has no effect
    #[arg(long, value_name = "true|false", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    external_entropy_access: Option<bool>,

    /// Store Vault's listing_visibility setting, which has no effect
    #[arg(long, value_name = "VISIBILITY", value_parser = ["hidden", "unauth"])]
    listing_visibility: Option<String>,

    /// Store a name in Vault's passthrough_request_headers setting, which has no effect; may be repeated
    #[arg(long, value_name = "HEADER")]
    passthrough_request_headers: Option<Vec<String>>,

    /// Store a name in Vault's allowed_response_headers setting, which has no effect; may be repeated
    #[arg(long, value_name = "HEADER")]
    allowed_response_headers: Option<Vec<String>>,

    #[command(flatten)]
    common: CommonArgs,
}

pub(super) async fn run(
    kind: Kind,
    args: TuneArgs,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    let (path, name) = (trimmed(&args.path), kind.name());
    let request = TuneMountRequest {
        path: kind.path(path),
        description: args.description,
        default_lease_ttl: wire(args.default_lease_ttl),
        max_lease_ttl: wire(args.max_lease_ttl),
        options: options(args.version, &args.options)?,
        token_type: TokenKind::wire(args.token_type),
        user_lockout_config: None,
        audit_non_hmac_request_keys: keys(args.audit_non_hmac_request_keys),
        audit_non_hmac_response_keys: keys(args.audit_non_hmac_response_keys),
        seal_wrap: args.seal_wrap,
        local: args.local,
        external_entropy_access: args.external_entropy_access,
        listing_visibility: args.listing_visibility,
        passthrough_request_headers: args
            .passthrough_request_headers
            .map(|values| Texts { values }),
        allowed_response_headers: args.allowed_response_headers.map(|values| Texts { values }),
    };
    let tuned = match request.path == TOKEN {
        true => client.tune_tokens(lifetimes(request)?).await,
        false => client.tune_mount(request).await.map(drop),
    };
    tuned.map_err(|error| Failure::call(&format!("tuning {name}"), &error))?;
    let told = format!("Success! Tuned the {name} at: {path}/");
    context.console.line(&told)?;
    Ok(code::OK)
}

fn keys(asked: Option<Vec<String>>) -> Option<AuditKeys> {
    asked.map(|keys| AuditKeys { keys })
}

/// What can be said of token/: how long its tokens live.
fn lifetimes(asked: TuneMountRequest) -> Result<TuneTokensRequest, Failure> {
    let lifetimes = TuneTokensRequest {
        default_lease_ttl: asked.default_lease_ttl,
        max_lease_ttl: asked.max_lease_ttl,
    };
    let rest = TuneMountRequest {
        default_lease_ttl: None,
        max_lease_ttl: None,
        ..asked
    };
    let nothing = TuneMountRequest {
        path: TOKEN.to_owned(),
        ..TuneMountRequest::default()
    };
    match rest == nothing {
        true => Ok(lifetimes),
        false => Err(Failure::local(
            "Error: of token/ only -default-lease-ttl and -max-lease-ttl can be tuned",
        )),
    }
}
