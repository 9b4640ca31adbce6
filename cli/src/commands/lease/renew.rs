//! `tenure lease renew`.

use std::time::Duration;

use clap::Args;

use super::super::common::{CommonArgs, Context, trim_slashes};
use crate::{
    duration,
    failure::{Failure, code},
    output::granted_report,
};

/// Flags of `tenure lease renew`.
#[derive(Args, Clone, Debug)]
pub(crate) struct RenewArgs {
    /// Lease ID
    #[arg(value_name = "ID")]
    pub(super) id: String,

    /// TTL to request, counted from now; the server may grant less. If 0 or omitted, the last
    /// increment is requested, or else the role's TTL or the original TTL
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub(super) increment: Option<Duration>,

    #[command(flatten)]
    common: CommonArgs,
}

pub(crate) async fn run(args: RenewArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let increment = args.increment.filter(|increment| !increment.is_zero());
    let client = context.client(&args.common)?;
    let renewed = client
        .renew_lease(trim_slashes(&args.id), increment)
        .await
        .map_err(|error| {
            Failure::call("renewing lease", &error).for_route("sys/leases/renew", &error)
        })?;
    args.common.output.show(
        &granted_report(
            renewed.lease_id,
            renewed.lease_duration,
            renewed.renewable,
            renewed.warnings,
            client.last_request_id(),
        ),
        context.env,
        context.console,
    )?;
    Ok(code::OK)
}
