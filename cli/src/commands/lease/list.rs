//! `tenure lease list`.

use std::num::NonZeroUsize;

use clap::Args;

use super::super::common::{CommonArgs, Context, trim_slashes};
use crate::{
    failure::{Failure, code},
    output::{leases_report, print_warnings},
    progress::{Progress, Unit},
};

/// Leases per request.
const PAGE_ROWS: u32 = 500;

/// Flags of `tenure lease list`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ListArgs {
    /// Path prefix of the leases. Default: all leases
    #[arg(value_name = "PREFIX", default_value = "", hide_default_value = true)]
    prefix: String,

    /// List the leases of any token whose payload you may read with `tenure lease payload`, instead
    /// of your own
    #[arg(long)]
    readable: bool,

    /// Maximum number of leases to print
    #[arg(long, value_name = "COUNT", default_value = "10000")]
    limit: NonZeroUsize,

    #[command(flatten)]
    common: CommonArgs,
}

pub(crate) async fn run(args: ListArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;

    let mut leases = Vec::new();
    let mut page_token = String::new();
    let mut warnings = Vec::new();
    let progress = Progress::start("Listing", Unit::Scan("leases"));
    let is_truncated = loop {
        let prefix = trim_slashes(&args.prefix);
        let page = if args.readable {
            let page = client.list_readable_leases(prefix, PAGE_ROWS, &page_token);
            page.await
        } else {
            client.list_leases(prefix, PAGE_ROWS, &page_token).await
        };
        let page = page.map_err(|error| Failure::call("listing leases", &error))?;

        if page_token.is_empty() {
            warnings = page.warnings;
        }
        progress.counter().add_page(page.leases.len() as u64, None);
        leases.extend(page.leases);

        page_token = page.next_page_token;
        let over_limit = leases.len() > args.limit.get();
        if page_token.is_empty() || over_limit {
            break over_limit || !page_token.is_empty();
        }
    };
    drop(progress);

    print_warnings(&warnings, context.console);
    leases.truncate(args.limit.get());
    if leases.is_empty() {
        // As in Vault, an empty list prints a message and exits with 2.
        return Err(Failure::not_found("No leases found"));
    }

    args.common
        .output
        .show(&leases_report(&leases), context.env, context.console)?;
    if is_truncated {
        let message = format!(
            "More leases exist: the output was truncated at -limit={}",
            args.limit
        );
        context.console.error(&message);
    }

    Ok(code::OK)
}
