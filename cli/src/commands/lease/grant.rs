//! `tenure lease grant`.

use std::time::Duration;

use clap::{ArgAction, Args};
use tenure_client::proto::GrantLeaseRequest;

use super::super::common::{CommonArgs, Context, new_request_id, trim_slashes};
use crate::{
    duration,
    failure::{Failure, code},
    output::granted_report,
    secret_input::Source,
};

/// Flags of `tenure lease grant`.
#[derive(Args, Clone, Debug)]
pub(crate) struct GrantArgs {
    /// Path to create the lease under, such as db/prod
    #[arg(value_name = "PATH")]
    path: String,

    /// Payload to store with the lease, or - or @file to read it. Default: empty
    #[arg(value_name = "PAYLOAD|-|@FILE", allow_hyphen_values = true)]
    payload: Option<String>,

    /// Initial TTL, such as 90 (seconds), 20m, 1h30m or 10d. If 0 or omitted, the server's default
    /// applies
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    ttl: Option<Duration>,

    /// Whether the lease can be renewed. Default: true
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true",
          value_name = "BOOL", hide_possible_values = true, action = ArgAction::Set)]
    renewable: Option<bool>,

    #[command(flatten)]
    common: CommonArgs,
}

pub(crate) async fn run(args: GrantArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let payload = match &args.payload {
        None => Vec::new(),
        Some(source) => Source::parse(source, "The payload")?
            .read_bytes("the payload", context.console)
            .await?
            .to_vec(),
    };

    let client = context.client(&args.common)?;
    let request = GrantLeaseRequest {
        path: trim_slashes(&args.path).to_owned(),
        payload,
        ttl: args
            .ttl
            .filter(|ttl| !ttl.is_zero())
            .and_then(|ttl| tenure_client::proto::Duration::try_from(ttl).ok()),
        renewable: args.renewable,
        // The request ID makes it safe to retry after a failover.
        request_id: new_request_id(),
    };
    let granted = client
        .grant_lease(request)
        .await
        .map_err(|error| Failure::call("granting lease", &error))?;

    args.common.output.show(
        &granted_report(
            granted.lease_id,
            granted.lease_duration,
            granted.renewable,
            granted.warnings,
            client.last_request_id(),
        ),
        context.env,
        context.console,
    )?;
    Ok(code::OK)
}
