//! `tenure token count`. Tokens are stored in the order of their hashes, so the first pages of
//! `CountTokens` are a uniform sample. Cleanup does not bias it, because it deletes no valid token.

use std::time::Duration;

use clap::Args;
use tenure_client::{Client, Error, proto::CountTokensResponse, scanned_share};
use tokio::time::{Instant, timeout_at};

use super::{
    super::{
        common::{CommonArgs, Context},
        coverage::{Coverage, DENIED},
    },
    tally::{GroupBy, Tally},
};
use crate::{
    failure::Failure,
    output::Format,
    progress::{Progress, Unit},
};

/// A sample is complete once it has more tokens than this. The console has the same limits.
const SAMPLE_TOKENS: u64 = 20_000;
/// A sample is also complete after this time, because revoked tokens can outnumber the valid ones.
const SAMPLE_TIME: Duration = Duration::from_secs(3);

pub(super) const HELP: &str = "Above 20,000 tokens, or if counting takes more than 3 seconds, the \
     result is an estimate from a uniform sample, which can miss small groups. A count outside the \
     root namespace is always exact. Batch tokens are not \
     stored, so they are not counted. The result cannot be \
     wrapped. Requires list and sudo on auth/token/accessors.";

const TOKENS_LEFT_OUT: &str = "\nBatch tokens are not stored, so they are not counted.";

/// Flags of `tenure token count`.
#[derive(Args, Clone, Debug)]
pub(crate) struct CountArgs {
    /// Also print counts per group, largest first. -by=namespace implies -recursive
    #[arg(long, value_enum, value_name = "path|role|entity|namespace")]
    by: Option<GroupBy>,

    /// Number of groups to print with -by
    #[arg(long, default_value_t = 10, requires = "by")]
    top: usize,

    /// Count every token instead of a sample. Millions of tokens take minutes
    #[arg(long)]
    exact: bool,

    /// Include all descendant namespaces. Exits with 2 if any of them could not be covered
    #[arg(long)]
    recursive: bool,

    #[command(flatten)]
    common: CommonArgs,
}

pub(crate) async fn run(args: CountArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let output = &args.common.output;
    let format = output.format(context.env)?;
    if args.common.wrap_ttl(context.env)?.is_some() {
        return Err(Failure::local(
            "Error: a token count cannot be wrapped, because the CLI adds it up from several \
             responses; use -wrap-ttl=0",
        ));
    }

    let is_recursive = args.recursive || matches!(args.by, Some(GroupBy::Namespace));
    let mut coverage = Coverage::new(is_recursive);
    let clients = coverage.clients(&args.common, context).await?;

    let tally = Tally::new(args.by, is_recursive);
    let tally = count_namespaces(tally, args.exact, &clients, &mut coverage)
        .await
        .map_err(|error| Failure::call("counting tokens", &error))?;

    let request_id = clients.first().and_then(Client::last_request_id);
    let report = tally.report(args.top, &coverage.warnings, request_id);
    output.show(&report, context.env, context.console)?;
    if format == Format::Table && output.field.is_none() {
        context.console.error(TOKENS_LEFT_OUT);
    }

    Ok(coverage.finish(context.console))
}

/// Counts the namespaces of `clients`. The server includes descendants, so they need a count of their
/// own only if all their ancestors' failed.
async fn count_namespaces(
    mut tally: Tally,
    exact: bool,
    clients: &[Client],
    coverage: &mut Coverage,
) -> Result<Tally, Error> {
    let is_recursive = tally.is_recursive;
    let mut counted: Vec<&str> = Vec::new();

    for client in clients {
        if counted
            .iter()
            .any(|ancestor| client.namespace().starts_with(ancestor))
        {
            continue;
        }

        let Some(first) = coverage.check(client, read_page(client, is_recursive, "").await)? else {
            continue;
        };
        for namespace in &first.denied_namespaces {
            coverage.add_gap(namespace, DENIED);
        }
        if !is_recursive {
            coverage.add_warnings(client, first.warnings.clone());
        }

        tally = count(tally, exact, first, async |page_token: String| {
            read_page(client, is_recursive, &page_token).await
        })
        .await?;
        counted.push(client.namespace());
    }

    tally.is_complete = coverage.is_complete();
    Ok(tally)
}

async fn read_page(
    client: &Client,
    is_recursive: bool,
    page_token: &str,
) -> Result<CountTokensResponse, Error> {
    if is_recursive {
        client.count_tokens_with_descendants(page_token).await
    } else {
        client.count_tokens(page_token).await
    }
}

/// Adds up `page` and all further pages, or without `exact`, those of a sample.
async fn count(
    mut tally: Tally,
    exact: bool,
    mut page: CountTokensResponse,
    read_page: impl AsyncFn(String) -> Result<CountTokensResponse, Error>,
) -> Result<Tally, Error> {
    let progress = Progress::start("Counting", Unit::Scan("tokens"));
    let deadline = Instant::now() + SAMPLE_TIME;

    loop {
        let share = scanned_share(&page.next_page_token);
        progress.counter().add_page(tally.add(page.groups), share);
        if page.next_page_token.is_empty() {
            return Ok(tally);
        }

        let next = read_page(page.next_page_token);
        page = match share.filter(|_| !exact) {
            None => next.await?,
            Some(share) if tally.counted() > SAMPLE_TOKENS => return Ok(tally.into_sample(share)),
            Some(share) => match timeout_at(deadline, next).await {
                Ok(page) => page?,
                Err(_) => return Ok(tally.into_sample(share)),
            },
        };
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Map, Value};
    use tenure_client::proto::TokenGroup;

    use super::*;

    /// Returns one of 256 equal pages.
    fn page(page_token: &str, tokens: u32) -> CountTokensResponse {
        let previous = page_token.get(..2);
        let page = previous.map_or(0, |hex| u8::from_str_radix(hex, 16).unwrap() + 1);

        CountTokensResponse {
            groups: vec![TokenGroup {
                count: tokens,
                ..TokenGroup::default()
            }],
            next_page_token: match page {
                u8::MAX => String::new(),
                page => format!("{page:02x}{}", "f".repeat(62)),
            },
            ..CountTokensResponse::default()
        }
    }

    /// Counts pages that have `tokens` tokens and take `page_ms` each.
    async fn count_pages(exact: bool, tokens: u32, page_ms: u64) -> Map<String, Value> {
        let tally = Tally::new(Some(GroupBy::Path), false);
        let tally = count(
            tally,
            exact,
            page("", tokens),
            async |page_token: String| {
                tokio::time::sleep(Duration::from_millis(page_ms)).await;
                Ok(page(&page_token, tokens))
            },
        );

        tally.await.unwrap().report(10, &[], None).fields
    }

    #[tokio::test(start_paused = true)]
    async fn small_table_is_counted_exactly() {
        let result = count_pages(false, 78, 1).await;

        assert_eq!(result["estimated"], false);
        assert_eq!(result["token_count"], 78 * 256);
    }

    #[tokio::test(start_paused = true)]
    async fn large_table_is_sampled_and_scaled() {
        let result = count_pages(false, 1_000, 1).await;

        assert_eq!(result["estimated"], true);
        assert_eq!(result["sample_size"], 21_000);
        assert_eq!(result["token_count"], 256_000);
        assert_eq!(result["groups"][0]["token_count"], 256_000);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_table_is_sampled_in_time() {
        for tokens in [0, 2] {
            let started = Instant::now();
            let result = count_pages(false, tokens, 2_900).await;

            assert!(started.elapsed() < Duration::from_secs(4));
            assert_eq!(result["estimated"], true);
            assert_eq!(result["token_count"], tokens * 256);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn exact_count_has_no_limits() {
        let result = count_pages(true, 1_000, 2_900).await;

        assert_eq!(result["estimated"], false);
        assert_eq!(result["token_count"], 256_000);
    }
}
