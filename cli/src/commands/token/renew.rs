//! `tenure token renew`.

use std::time::Duration;

use clap::Args;

use super::{
    super::common::{CommonArgs, Context},
    argument::{AccessorArgs, token_argument},
};
use crate::{
    duration,
    failure::{Failure, code},
    output::auth_report,
};

/// Flags of `tenure token renew`.
#[derive(Args, Clone, Debug)]
pub(crate) struct RenewArgs {
    /// Token, or - or @file to read it, or with -accessor an accessor. Default: the current token
    #[arg(value_name = "TOKEN|-|@FILE|ACCESSOR")]
    pub(super) target: Option<String>,

    #[command(flatten)]
    pub(super) accessor: AccessorArgs,

    /// TTL to request, counted from now; the server may grant less. If 0 or omitted, the last
    /// increment is requested, or else the original TTL
    #[arg(short, long, value_name = "DURATION", value_parser = duration::parse)]
    pub(super) increment: Option<Duration>,

    /// Exit with 1 if the server grants less than -increment. The token is still renewed
    #[arg(long)]
    fail_if_not_fulfilled: bool,

    #[command(flatten)]
    common: CommonArgs,
}

pub(crate) async fn run(args: RenewArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let increment = args.increment.filter(|increment| !increment.is_zero());
    let required = increment.filter(|_| args.fail_if_not_fulfilled);
    if required.is_some() && args.common.wrap_ttl(context.env)?.is_some() {
        return Err(Failure::local(
            "Error: -fail-if-not-fulfilled cannot check a wrapped response; use -wrap-ttl=0",
        ));
    }

    let accessor = args.accessor.resolve(args.target.as_deref())?;
    let token = match (&args.target, accessor) {
        (Some(target), None) => Some(token_argument(target, context).await?),
        _ => None,
    };

    let client = context.client(&args.common)?;
    let response = match (accessor, &token) {
        (Some(accessor), _) => client.renew_accessor(accessor, increment).await,
        (None, Some(token)) => client.renew_token(token, increment).await,
        (None, None) => client.renew_self(increment).await,
    };
    let route = accessor.map_or("auth/token/renew", |_| "auth/token/renew-accessor");
    let auth = response
        .map_err(|error| Failure::call("renewing token", &error).for_route(route, &error))?;

    // A token that never expires has no TTL.
    if let (Some(required), Some(granted)) = (required, auth.lease_duration)
        && granted.seconds.unsigned_abs() < required.as_secs()
    {
        return Err(Failure::local(format!(
            "Error: the token was renewed for only {}, which is less than -increment",
            duration::format_seconds(granted.seconds)
        )));
    }

    args.common.output.show(
        &auth_report(auth, client.last_request_id()),
        context.env,
        context.console,
    )?;
    Ok(code::OK)
}
