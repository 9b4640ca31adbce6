//! Translates `tenure secrets` and `tenure auth` commands to HTTP requests, for a dry run.
//!
//! The flag structs are destructured in full, so that a new flag is a compile error until it is
//! translated.

use serde_json::json;

use super::{
    super::{
        common::trim_slashes,
        dry_run::{
            flags::value_name,
            request::{HttpRequest, Operation},
        },
    },
    MountsCommand,
    enable::EnableArgs,
    kind::{AUTH_PREFIX, Kind},
    settings::options,
    tune::TuneArgs,
};
use crate::failure::Failure;

pub(crate) fn translate(kind: Kind, command: MountsCommand) -> Result<HttpRequest, Failure> {
    Ok(match command {
        MountsCommand::Enable(args) => translate_enable(kind, *args)?,
        MountsCommand::Tune(args) => translate_tune(kind, *args)?,
        MountsCommand::Disable(args) => {
            HttpRequest::new(Operation::Delete, endpoint(kind, &args.path))
        }
        MountsCommand::List(_) => HttpRequest::read(match kind {
            Kind::Secrets => "sys/mounts",
            Kind::Auth => "sys/auth",
        }),
        MountsCommand::Move(args) => HttpRequest::write(
            "sys/remount",
            json!({ "from": kind.path(trim_slashes(&args.from)), "to": kind.path(trim_slashes(&args.to)) }),
        ),
    })
}

/// Returns the API path that manages the mount at `path`.
fn endpoint(kind: Kind, path: &str) -> String {
    let path = kind.path(trim_slashes(path));
    if path.starts_with(AUTH_PREFIX) {
        format!("sys/{path}")
    } else {
        format!("sys/mounts/{path}")
    }
}

fn translate_enable(kind: Kind, args: EnableArgs) -> Result<HttpRequest, Failure> {
    let EnableArgs {
        kind: backend,
        path,
        description,
        default_lease_ttl,
        max_lease_ttl,
        token_type,
        case_insensitive_aliases,
        version,
        options: entries,
        audit_non_hmac_request_keys,
        audit_non_hmac_response_keys,
        seal_wrap,
        local,
        external_entropy_access,
        force_no_cache,
        listing_visibility,
        passthrough_request_headers,
        allowed_response_headers,
        common: _,
    } = args;

    let fields = json!({
        "type": backend,
        "description": Some(description).filter(|text| !text.is_empty()),
        "options": options(version, &entries)?,
        "seal_wrap": seal_wrap.then_some(true),
        "local": local.then_some(true),
        "external_entropy_access": external_entropy_access.then_some(true),
        "config": {
            "default_lease_ttl": default_lease_ttl.map(|ttl| ttl.as_secs()),
            "max_lease_ttl": max_lease_ttl.map(|ttl| ttl.as_secs()),
            "token_type": value_name(token_type),
            "audit_non_hmac_request_keys": audit_non_hmac_request_keys,
            "audit_non_hmac_response_keys": audit_non_hmac_response_keys,
            "case_insensitive_aliases": case_insensitive_aliases,
            "force_no_cache": force_no_cache.then_some(true),
            "listing_visibility": listing_visibility,
            "passthrough_request_headers": passthrough_request_headers,
            "allowed_response_headers": allowed_response_headers,
        },
    });

    Ok(HttpRequest::write(
        endpoint(kind, &path.unwrap_or(backend)),
        fields,
    ))
}

fn translate_tune(kind: Kind, args: TuneArgs) -> Result<HttpRequest, Failure> {
    let TuneArgs {
        path,
        description,
        default_lease_ttl,
        max_lease_ttl,
        token_type,
        case_insensitive_aliases,
        version,
        options: entries,
        audit_non_hmac_request_keys,
        audit_non_hmac_response_keys,
        seal_wrap,
        local,
        external_entropy_access,
        user_lockout_threshold,
        user_lockout_duration,
        user_lockout_counter_reset_duration,
        user_lockout_disable,
        listing_visibility,
        passthrough_request_headers,
        allowed_response_headers,
        common: _,
    } = args;

    let fields = json!({
        "description": description,
        "options": options(version, &entries)?,
        "default_lease_ttl": default_lease_ttl.map(|ttl| ttl.as_secs()),
        "max_lease_ttl": max_lease_ttl.map(|ttl| ttl.as_secs()),
        "token_type": value_name(token_type),
        "audit_non_hmac_request_keys": audit_non_hmac_request_keys,
        "audit_non_hmac_response_keys": audit_non_hmac_response_keys,
        "case_insensitive_aliases": case_insensitive_aliases,
        "user_lockout_config": {
            "lockout_threshold": user_lockout_threshold,
            "lockout_duration": user_lockout_duration.map(|time| time.as_secs()),
            "lockout_counter_reset_duration": user_lockout_counter_reset_duration.map(|time| time.as_secs()),
            "lockout_disable": user_lockout_disable,
        },
        "seal_wrap": seal_wrap,
        "local": local,
        "external_entropy_access": external_entropy_access,
        "listing_visibility": listing_visibility,
        "passthrough_request_headers": passthrough_request_headers,
        "allowed_response_headers": allowed_response_headers,
    });

    Ok(HttpRequest::write(endpoint(kind, &path) + "/tune", fields))
}
