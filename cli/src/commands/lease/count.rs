//! `tenure lease count`.

use std::cmp::Reverse;

use clap::{Args, ValueEnum};
use tenure_client::{Client, proto::CountLeasesBy};

use super::super::{
    common::{CommonArgs, Context, trim_slashes},
    coverage::Coverage,
};
use crate::{
    failure::Failure,
    output::{Format, lease_count_report, print_warnings},
    progress::{Progress, Unit},
};

const TOKENS_LEFT_OUT: &str = "\nThis count leaves out tokens. To count them, use \
     `tenure token count`.";

const TOKENS_NOT_GROUPED: &str = "\nLogins have no owning token or token role, so their group is \
     blank. To group them, use `tenure token count` with -by=role or -by=entity.";

/// Flags of `tenure lease count`.
#[derive(Args, Clone, Debug)]
pub(crate) struct CountArgs {
    /// Path prefix of the leases. Default: all leases except those of tokens, which are under auth/
    #[arg(value_name = "PREFIX", default_value = "", hide_default_value = true)]
    prefix: String,

    /// Also print counts per group, largest first
    #[arg(long, value_enum, value_name = "token|path|role")]
    by: Option<GroupBy>,

    /// Number of groups to print with -by
    #[arg(long, default_value_t = 10, requires = "by")]
    top: usize,

    /// Include all descendant namespaces. Exits with 2 if any of them could not be covered
    #[arg(long)]
    recursive: bool,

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
    /// The token role that created the owning token. For login roles, use `token count`
    Role,
}

pub(crate) async fn run(args: CountArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let mut coverage = Coverage::new(args.recursive);
    let clients = coverage.clients(&args.common, context).await?;

    let group_by = match args.by {
        None => CountLeasesBy::Unspecified,
        Some(GroupBy::Token) => CountLeasesBy::Token,
        Some(GroupBy::Path) => CountLeasesBy::Path,
        Some(GroupBy::Role) => CountLeasesBy::Role,
    };

    let prefix = trim_slashes(&args.prefix);
    let progress = Progress::start("Counting", Unit::Scan("leases"));
    let mut count = 0;
    let mut groups = Vec::new();

    for client in &clients {
        let result = client
            .count_leases_with_progress(prefix, group_by, |found| {
                progress.counter().add_page(found, None);
            })
            .await;
        let Some(total) = coverage
            .check(client, result)
            .map_err(|error| Failure::call("counting leases", &error))?
        else {
            continue;
        };

        coverage.add_lease_warnings(client, total.warnings, total.own_leases_only);
        count += total.count;
        groups.extend(
            total
                .groups
                .into_iter()
                .take(args.top)
                .map(|group| (client.namespace(), group)),
        );
    }
    drop(progress);

    groups.sort_by_key(|(_, group)| Reverse(group.count));
    groups.truncate(args.top);

    let request_id = clients.first().and_then(Client::last_request_id);
    print_warnings(&coverage.warnings, context.console);
    args.common.output.show(
        &lease_count_report(
            count,
            &groups,
            args.recursive,
            coverage.is_complete(),
            request_id,
        ),
        context.env,
        context.console,
    )?;

    let output = &args.common.output;
    if output.format(context.env)? == Format::Table && output.field.is_none() {
        if prefix.is_empty() {
            context.console.error(TOKENS_LEFT_OUT);
        } else if prefix.split('/').next() == Some("auth")
            && matches!(args.by, Some(GroupBy::Token | GroupBy::Role))
            && groups.iter().any(|(_, group)| group.key.is_empty())
        {
            context.console.error(TOKENS_NOT_GROUPED);
        }
    }

    Ok(coverage.finish(context.console))
}
