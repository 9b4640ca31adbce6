//! `tenure lease lookup`.

use clap::Args;

use super::super::common::{CommonArgs, Context, trim_slashes};
use crate::{
    failure::{Failure, code},
    output::lease_report,
};

/// Flags of `tenure lease lookup`.
#[derive(Args, Clone, Debug)]
pub(crate) struct LookupArgs {
    /// Lease ID
    #[arg(value_name = "ID")]
    pub(super) id: String,

    /// Print only the raw payload. Only the token that owns the lease receives it
    #[arg(long, conflicts_with_all = ["format", "field"])]
    payload: bool,

    #[command(flatten)]
    common: CommonArgs,
}

pub(crate) async fn run(args: LookupArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    let lease = client
        .lookup_lease(trim_slashes(&args.id))
        .await
        .map_err(|error| Failure::call("looking up lease", &error))?;

    if args.payload {
        let payload = lease.payload.ok_or_else(|| {
            Failure::local(
                "Error: the lease belongs to another token; use `tenure lease payload` if \
                 you have permission to read it",
            )
        })?;
        context.console.bytes(&payload)?;
        return Ok(code::OK);
    }

    args.common.output.show(
        &lease_report(&lease, client.last_request_id()),
        context.env,
        context.console,
    )?;
    Ok(code::OK)
}
