//! `tenure lease count`.

use clap::{Args, ValueEnum};
use tenure_client::proto::CountLeasesBy;

use super::super::common::{CommonArgs, Context, trim_slashes};
use crate::{
    failure::{Failure, code},
    output::{lease_count_report, print_warnings},
    progress,
};

/// Flags of `tenure lease count`.
#[derive(Args, Clone, Debug)]
pub(crate) struct CountArgs {
    /// Path prefix of the leases. Default: all leases
    #[arg(value_name = "PREFIX", default_value = "", hide_default_value = true)]
    prefix: String,

    /// Also print counts per group, largest first
    #[arg(long, value_enum, value_name = "token|path|role")]
    by: Option<GroupBy>,

    /// Number of groups to print with -by
    #[arg(long, default_value_t = 10, requires = "by")]
    top: usize,

    #[command(flatten)]
    common: CommonArgs,
}

/// The grouping of lease counts.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum GroupBy {
    /// The token that owns the lease
    Token,
    /// The next path segment after the prefix
    Path,
    /// The role that created the owning token
    Role,
}

pub(crate) async fn run(args: CountArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    let group_by = match args.by {
        None => CountLeasesBy::Unspecified,
        Some(GroupBy::Token) => CountLeasesBy::Token,
        Some(GroupBy::Path) => CountLeasesBy::Path,
        Some(GroupBy::Role) => CountLeasesBy::Role,
    };

    let mut total = progress::wait(
        "Counting leases",
        client.count_leases_with_response(trim_slashes(&args.prefix), group_by),
    )
    .await
    .map_err(|error| Failure::call("counting leases", &error))?;
    total.groups.truncate(args.top);

    print_warnings(&total.warnings, context.console);
    args.common.output.show(
        &lease_count_report(total.count, &total.groups, client.last_request_id()),
        context.env,
        context.console,
    )?;
    Ok(code::OK)
}
