//! `tenure secrets enable`, `tenure auth enable`.

use std::time::Duration;

use clap::Args;
use tenure_client::proto::{MountConfig, MountRequest};

use super::{
    super::{CommonArgs, Context, new_request_id, token_kind::TokenKind},
    Kind, options, trimmed, wire,
};
use crate::{
    duration,
    failure::{Failure, code},
};

/// Flags of the command `enable`.
#[derive(Args, Clone, Debug)]
pub(crate) struct EnableArgs {
    /// What to enable: kv or kv-v2 of secrets engines, userpass, kubernetes or github of auth methods
    #[arg(value_name = "TYPE")]
    kind: String,

    /// Where. Not given: at the name of its type
    #[arg(long, value_name = "PATH")]
    path: Option<String>,

    /// For people
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    description: String,

    /// Life of what it hands out when none is asked for. Not given: the system's
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    default_lease_ttl: Option<Duration>,

    /// Longest life of what it hands out. Not given: the system's
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    max_lease_ttl: Option<Duration>,

    /// Kind of the tokens that an auth method makes. Not given: default-service
    #[arg(long, value_enum, ignore_case = true)]
    token_type: Option<TokenKind>,

    /// Version of kv: 1 or 2
    #[arg(long, value_name = "NUMBER")]
    version: Option<u32>,

    /// Options of its type; may be given several times
    #[arg(long, value_name = "KEY=VALUE")]
    options: Vec<String>,

    /// Field of requests whose values audit records show in clear; may be given several times
    #[arg(long, value_name = "FIELD")]
    audit_non_hmac_request_keys: Vec<String>,

    /// The same of answers
    #[arg(long, value_name = "FIELD")]
    audit_non_hmac_response_keys: Vec<String>,

    /// Store Vault's seal_wrap flag, which has no effect
    #[arg(long)]
    seal_wrap: bool,

    /// Store Vault's local flag, which has no effect
    #[arg(long)]
    local: bool,

    /// Store Vault's external_entropy_access flag, which has no effect
    #[arg(long)]
    external_entropy_access: bool,

    /// Store Vault's force_no_cache flag, which has no effect
    #[arg(long)]
    force_no_cache: bool,

    /// Store Vault's listing_visibility setting, which has no effect
    #[arg(long, value_name = "VISIBILITY", value_parser = ["hidden", "unauth"])]
    listing_visibility: Option<String>,

    /// Store a name in Vault's passthrough_request_headers setting, which has no effect; may be repeated
    #[arg(long, value_name = "HEADER")]
    passthrough_request_headers: Vec<String>,

    /// Store a name in Vault's allowed_response_headers setting, which has no effect; may be repeated
    #[arg(long, value_name = "HEADER")]
    allowed_response_headers: Vec<String>,

    #[command(flatten)]
    common: CommonArgs,
}

pub(super) async fn run(
    kind: Kind,
    args: EnableArgs,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    let path = trimmed(args.path.as_deref().unwrap_or(&args.kind));
    client
        .mount(MountRequest {
            path: kind.path(path),
            r#type: args.kind.clone(),
            description: args.description,
            config: Some(MountConfig {
                default_lease_ttl: wire(args.default_lease_ttl),
                max_lease_ttl: wire(args.max_lease_ttl),
                token_type: TokenKind::wire(args.token_type),
            }),
            options: options(args.version, &args.options)?,
            request_id: new_request_id(),
            audit_non_hmac_request_keys: args.audit_non_hmac_request_keys,
            audit_non_hmac_response_keys: args.audit_non_hmac_response_keys,
            seal_wrap: args.seal_wrap,
            local: args.local,
            external_entropy_access: args.external_entropy_access,
            force_no_cache: args.force_no_cache,
            passthrough_request_headers: args.passthrough_request_headers,
            allowed_response_headers: args.allowed_response_headers,
            listing_visibility: args.listing_visibility.unwrap_or_default(),
        })
        .await
        .map_err(|error| Failure::call(&format!("enabling {}", kind.name()), &error))?;
    let (the, name) = match kind {
        Kind::Secrets => ("the ", kind.name()),
        Kind::Auth => ("", kind.name()),
    };
    let told = format!("Success! Enabled {the}{} {name} at: {path}/", args.kind);
    context.console.line(&told)?;
    Ok(code::OK)
}
