//! `tenure secrets enable`, `tenure auth enable`.

use std::time::Duration;

use clap::Args;
use tenure_client::proto::{MountConfig, MountRequest};

use super::{
    super::{
        common::{CommonArgs, Context, new_request_id, trim_slashes},
        token_kind::TokenKind,
    },
    kind::Kind,
    settings::{options, to_proto_duration},
};
use crate::{
    duration,
    failure::{Failure, code},
};

/// Flags of `enable`.
#[derive(Args, Clone, Debug)]
pub(crate) struct EnableArgs {
    /// Type to enable. Secrets engines: aws, database, kubernetes, kv, kv-v2, pki, spiffe, ssh, totp,
    /// transit. Auth methods: approle, aws, cert, github, jwt, kubernetes, ldap, oidc, userpass
    #[arg(value_name = "TYPE")]
    pub(super) kind: String,

    /// Mount path. Default: the type
    #[arg(long, value_name = "PATH")]
    pub(super) path: Option<String>,

    /// Description of the mount
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    pub(super) description: String,

    /// Default TTL of the mount's leases and tokens. Default: the system default
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub(super) default_lease_ttl: Option<Duration>,

    /// Maximum TTL of the mount's leases and tokens. Default: the system maximum
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub(super) max_lease_ttl: Option<Duration>,

    /// Type of token that an auth method issues. Default: default-service
    #[arg(long, value_enum, ignore_case = true)]
    pub(super) token_type: Option<TokenKind>,

    /// Match an auth method's entity aliases in any case, as Vault does. Default: true only for ldap
    #[arg(long, value_name = "true|false", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(super) case_insensitive_aliases: Option<bool>,

    /// Version of the kv engine: 1 or 2
    #[arg(long, value_name = "NUMBER")]
    pub(super) version: Option<u32>,

    /// Mount option; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    pub(super) options: Vec<String>,

    /// Request field to write to audit logs without hashing; may be repeated
    #[arg(long, value_name = "FIELD")]
    pub(super) audit_non_hmac_request_keys: Vec<String>,

    /// Response field to write to audit logs without hashing; may be repeated
    #[arg(long, value_name = "FIELD")]
    pub(super) audit_non_hmac_response_keys: Vec<String>,

    /// Store Vault's seal_wrap flag, which has no effect
    #[arg(long)]
    pub(super) seal_wrap: bool,

    /// Store Vault's local flag, which has no effect
    #[arg(long)]
    pub(super) local: bool,

    /// Store Vault's external_entropy_access flag, which has no effect
    #[arg(long)]
    pub(super) external_entropy_access: bool,

    /// Store Vault's force_no_cache flag, which has no effect
    #[arg(long)]
    pub(super) force_no_cache: bool,

    /// Set whether the mount is listed without a token, as on the console's sign-in page
    #[arg(long, value_name = "VISIBILITY", value_parser = ["hidden", "unauth"])]
    pub(super) listing_visibility: Option<String>,

    /// Store a name in Vault's passthrough_request_headers setting, which has no effect; may be repeated
    #[arg(long, value_name = "HEADER")]
    pub(super) passthrough_request_headers: Vec<String>,

    /// Store a name in Vault's allowed_response_headers setting, which has no effect; may be repeated
    #[arg(long, value_name = "HEADER")]
    pub(super) allowed_response_headers: Vec<String>,

    #[command(flatten)]
    pub(super) common: CommonArgs,
}

pub(super) async fn run(
    kind: Kind,
    args: EnableArgs,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    let path = trim_slashes(args.path.as_deref().unwrap_or(&args.kind));

    client
        .mount(MountRequest {
            path: kind.path(path),
            r#type: args.kind.clone(),
            description: args.description,
            config: Some(MountConfig {
                default_lease_ttl: to_proto_duration(args.default_lease_ttl),
                max_lease_ttl: to_proto_duration(args.max_lease_ttl),
                token_type: TokenKind::to_proto(args.token_type),
            }),
            options: options(args.version, &args.options)?,
            request_id: new_request_id(),
            audit_non_hmac_request_keys: args.audit_non_hmac_request_keys,
            audit_non_hmac_response_keys: args.audit_non_hmac_response_keys,
            case_insensitive_aliases: args.case_insensitive_aliases == Some(true),
            case_sensitive_aliases: args.case_insensitive_aliases == Some(false),
            seal_wrap: args.seal_wrap,
            local: args.local,
            external_entropy_access: args.external_entropy_access,
            force_no_cache: args.force_no_cache,
            passthrough_request_headers: args.passthrough_request_headers,
            allowed_response_headers: args.allowed_response_headers,
            listing_visibility: args.listing_visibility.unwrap_or_default(),
        })
        .await
        .map_err(|error| {
            Failure::call(&format!("enabling {}", kind.name()), &error)
                .for_route(kind.route(), &error)
        })?;

    let (the, name) = match kind {
        Kind::Secrets => ("the ", kind.name()),
        Kind::Auth => ("", kind.name()),
    };
    let message = format!("Success! Enabled {the}{} {name} at: {path}/", args.kind);
    context.console.line(&message)?;
    Ok(code::OK)
}
