//! `tenure quota`: manages rate limits and lease count quotas.

use std::time::Duration;

use clap::{Args, Subcommand};
use tenure_client::proto;

use super::common::{CommonArgs, Context};
use crate::{
    duration,
    failure::{Failure, code},
    output::{lease_quotas_report, quota_config_report, rate_limits_report},
};

/// Subcommands of `tenure quota`.
#[derive(Subcommand, Debug)]
pub(crate) enum QuotaCommand {
    /// Manage rate limits, which cap each client's requests to a node
    #[command(subcommand, arg_required_else_help = true)]
    RateLimit(RateLimitCommand),
    /// Manage lease count quotas, which cap the number of leases and tokens
    #[command(subcommand, arg_required_else_help = true)]
    LeaseCount(LeaseCountCommand),
    /// Print or update the settings shared by all rate limits
    Config(ConfigArgs),
}

/// Subcommands of `tenure quota rate-limit`.
#[derive(Subcommand, Debug)]
pub(crate) enum RateLimitCommand {
    /// Create or replace a rate limit
    Write(RateLimitArgs),
    /// Print a rate limit
    Read(NameArgs),
    /// List rate limits
    List(ListArgs),
    /// Delete a rate limit
    Delete(NameArgs),
}

/// Subcommands of `tenure quota lease-count`.
#[derive(Subcommand, Debug)]
pub(crate) enum LeaseCountCommand {
    /// Create or replace a lease count quota
    Write(LeaseCountArgs),
    /// Print a lease count quota and its current count
    Read(NameArgs),
    /// List lease count quotas
    List(ListArgs),
    /// Delete a lease count quota
    Delete(NameArgs),
}

/// Flags of `tenure quota rate-limit write`.
#[derive(Args, Clone, Debug)]
pub(crate) struct RateLimitArgs {
    /// Rate limit name
    name: String,

    /// Path prefix to limit. Default: all paths
    #[arg(long, default_value = "", hide_default_value = true)]
    path: String,

    /// Maximum requests per client per interval
    #[arg(long)]
    rate: u64,

    /// Length of the interval. Default: 1s
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    interval: Option<Duration>,

    /// How long to block a client that exceeds the limit. Default: the rest of the interval
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    block_interval: Option<Duration>,

    #[command(flatten)]
    inheritance: InheritanceArgs,

    #[command(flatten)]
    common: CommonArgs,
}

/// Flags of `tenure quota lease-count write`.
#[derive(Args, Clone, Debug)]
pub(crate) struct LeaseCountArgs {
    /// Quota name
    name: String,

    /// Path prefix to limit. Default: all paths
    #[arg(long, default_value = "", hide_default_value = true)]
    path: String,

    /// Maximum number of leases and tokens
    #[arg(long)]
    max_leases: u64,

    #[command(flatten)]
    inheritance: InheritanceArgs,

    #[command(flatten)]
    common: CommonArgs,
}

/// The `-inheritable` flag of the `write` commands.
#[derive(Args, Clone, Debug)]
struct InheritanceArgs {
    /// Also cover the descendants of the namespace in -path. Default: unchanged if the path is, and
    /// otherwise true only without -path
    #[arg(long, value_name = "true|false", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    inheritable: Option<bool>,
}

/// Flags of the `read` and `delete` commands.
#[derive(Args, Clone, Debug)]
pub(crate) struct NameArgs {
    /// Quota name
    name: String,

    #[command(flatten)]
    common: CommonArgs,
}

/// Flags of the `list` commands.
#[derive(Args, Clone, Debug)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    common: CommonArgs,
}

/// Flags of `tenure quota config`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ConfigArgs {
    /// Path to exempt from rate limits; may be repeated. Replaces the current list. An empty value
    /// clears it
    #[arg(long, value_name = "PATH")]
    exempt_path: Option<Vec<String>>,

    /// Whether responses include headers with the limit and the remaining requests
    #[arg(long, value_name = "true|false")]
    headers: Option<bool>,

    #[command(flatten)]
    common: CommonArgs,
}

pub(crate) async fn run(command: QuotaCommand, context: &mut Context<'_>) -> Result<u8, Failure> {
    match command {
        QuotaCommand::RateLimit(command) => rate_limit(command, context).await,
        QuotaCommand::LeaseCount(command) => lease_count(command, context).await,
        QuotaCommand::Config(args) => config(args, context).await,
    }
}

fn failed(action: &'static str) -> impl Fn(tenure_client::Error) -> Failure {
    move |error| Failure::call(action, &error)
}

async fn rate_limit(command: RateLimitCommand, context: &mut Context<'_>) -> Result<u8, Failure> {
    let (common, single, limits) = match command {
        RateLimitCommand::Write(args) => {
            let client = context.client(&args.common)?;
            let limit = proto::RateLimit {
                name: args.name.clone(),
                path: args.path,
                inheritable: args.inheritance.inheritable,
                rate: args.rate,
                interval: args.interval.map(to_proto_duration),
                block_interval: args.block_interval.map(to_proto_duration),
            };
            client
                .write_rate_limit(limit)
                .await
                .map_err(failed("writing the rate limit"))?;

            let message = format!("Success! Set the rate limit: {}\n", args.name);
            context.console.print(&message)?;
            return Ok(code::OK);
        }
        RateLimitCommand::Delete(args) => {
            let client = context.client(&args.common)?;
            client
                .delete_rate_limit(&args.name)
                .await
                .map_err(failed("deleting the rate limit"))?;
            let message = format!("Success! Removed the rate limit: {}\n", args.name);
            context.console.print(&message)?;
            return Ok(code::OK);
        }
        RateLimitCommand::Read(args) => {
            let client = context.client(&args.common)?;
            let limit = client.read_rate_limit(&args.name).await;
            (
                args.common,
                true,
                vec![limit.map_err(failed("reading the rate limit"))?],
            )
        }
        RateLimitCommand::List(args) => {
            let client = context.client(&args.common)?;
            let limits = client.list_rate_limits().await;
            (
                args.common,
                false,
                limits.map_err(failed("listing rate limits"))?,
            )
        }
    };

    if limits.is_empty() {
        return Err(Failure::not_found("No rate limits found"));
    }

    let report = rate_limits_report(&limits, single);
    common.output.show(&report, context.env, context.console)?;
    Ok(code::OK)
}

async fn lease_count(command: LeaseCountCommand, context: &mut Context<'_>) -> Result<u8, Failure> {
    let (common, single, quotas) = match command {
        LeaseCountCommand::Write(args) => {
            let client = context.client(&args.common)?;
            let written = client.write_lease_count_quota(proto::LeaseCountQuota {
                name: args.name.clone(),
                path: args.path,
                max_leases: args.max_leases,
                inheritable: args.inheritance.inheritable,
                ..proto::LeaseCountQuota::default()
            });
            let counting = written.await.map_err(failed("writing the quota"))?;

            let mut message = format!("Success! Set the lease-count quota: {}\n", args.name);
            if counting {
                message.push_str(
                    "Existing leases and tokens are still being counted. Until that \
                     finishes, the quota is enforced against the partial count.\n",
                );
            }
            context.console.print(&message)?;
            return Ok(code::OK);
        }
        LeaseCountCommand::Delete(args) => {
            let client = context.client(&args.common)?;
            client
                .delete_lease_count(&args.name)
                .await
                .map_err(failed("deleting the quota"))?;
            let message = format!("Success! Removed the lease-count quota: {}\n", args.name);
            context.console.print(&message)?;
            return Ok(code::OK);
        }
        LeaseCountCommand::Read(args) => {
            let client = context.client(&args.common)?;
            let quota = client.read_lease_count(&args.name).await;
            (
                args.common,
                true,
                vec![quota.map_err(failed("reading the quota"))?],
            )
        }
        LeaseCountCommand::List(args) => {
            let client = context.client(&args.common)?;
            let quotas = client.list_lease_counts().await;
            (
                args.common,
                false,
                quotas.map_err(failed("listing quotas"))?,
            )
        }
    };

    if quotas.is_empty() {
        return Err(Failure::not_found("No lease-count quotas found"));
    }

    let report = lease_quotas_report(&quotas, single);
    common.output.show(&report, context.env, context.console)?;
    Ok(code::OK)
}

async fn config(args: ConfigArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    if args.exempt_path.is_none() && args.headers.is_none() {
        let config = client.read_quota_config().await;
        let report = quota_config_report(&config.map_err(failed("reading the configuration"))?);
        let output = &args.common.output;
        output.show(&report, context.env, context.console)?;
        return Ok(code::OK);
    }
    let exempt = args
        .exempt_path
        .map(|paths| paths.into_iter().filter(|path| !path.is_empty()).collect());
    client
        .write_quota_config(exempt, args.headers)
        .await
        .map_err(failed("writing the configuration"))?;
    context
        .console
        .print("Success! Updated the rate limit configuration.\n")?;
    Ok(code::OK)
}

fn to_proto_duration(duration: Duration) -> tenure_client::proto::Duration {
    tenure_client::proto::Duration {
        seconds: i64::try_from(duration.as_secs()).unwrap_or(i64::MAX),
        nanos: i32::try_from(duration.subsec_nanos()).unwrap_or(0),
    }
}
