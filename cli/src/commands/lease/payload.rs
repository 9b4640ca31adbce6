//! `tenure lease payload`.

use clap::Args;

use super::super::common::{CommonArgs, Context, trim_slashes};
use crate::{
    failure::{Failure, code},
    output::lease_report,
};

/// Flags of `tenure lease payload`.
#[derive(Args, Clone, Debug)]
pub(crate) struct PayloadArgs {
    /// Lease ID
    #[arg(value_name = "ID")]
    pub(super) id: String,

    #[command(flatten)]
    common: CommonArgs,
}

/// Help text.
pub(super) const HELP: &str = "Requires the read capability on sys/leases/payload/ID, whichever token owns the lease. \
     Prints only the raw payload. With -format or -field, prints the lease with its payload \
     in base64.";

pub(crate) async fn run(args: PayloadArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    let lease = client
        .read_lease_payload(trim_slashes(&args.id))
        .await
        .map_err(|error| Failure::call("reading the lease's payload", &error))?;
    let output = &args.common.output;
    if output.format.is_none() && output.field.is_none() {
        context.console.bytes(&lease.payload.unwrap_or_default())?;
        return Ok(code::OK);
    }
    let report = lease_report(&lease, client.last_request_id());
    output.show(&report, context.env, context.console)?;
    Ok(code::OK)
}
