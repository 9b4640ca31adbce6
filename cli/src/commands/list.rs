//! `tenure list`, `tenure scan`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use tenure_client::{Client, Error, proto::ListResponse};
use tenure_edge::config::parse_bool;

use super::common::{CommonArgs, Context};
use crate::{
    env::Env,
    failure::{Failure, code},
    output::{detailed_keys_report, keys_report, print_warnings},
    progress::{Progress, Unit},
};

/// Keys per request.
pub(super) const PAGE_ROWS: u32 = 500;
/// The maximum number of keys. All keys are held in memory for sorting.
pub(super) const KEYS_MAX: usize = 100_000;

/// The depth of a listing.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ListDepth {
    /// Only the direct children of the path.
    Children,
    /// All secrets under the path, recursively.
    Recursive,
}

/// Flags of `tenure list` and `tenure scan`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ListArgs {
    /// Path to list, such as secret/metadata/
    #[arg(value_name = "PATH")]
    pub(super) path: String,

    /// Also print the details that the server returns for each key, such as an issuer's name.
    /// Environment: TENURE_DETAILED or VAULT_DETAILED
    #[arg(long, value_name = "true|false", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    detailed: Option<bool>,

    #[command(flatten)]
    common: CommonArgs,
}

pub(crate) async fn run(
    depth: ListDepth,
    args: ListArgs,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let detailed = is_detailed(args.detailed, context.env)?;
    let client = context.client(&args.common)?;
    let path = args.path.trim_matches('/');
    show(depth, detailed, &client, path, &args.common, context).await
}

/// Returns the value of `-detailed`, or else that of its variable.
pub(super) fn is_detailed(flag: Option<bool>, env: &Env) -> Result<bool, Failure> {
    match flag {
        Some(detailed) => Ok(detailed),
        None => Ok(env.parsed("DETAILED", parse_bool)?.unwrap_or_default()),
    }
}

/// Lists `path` and prints the keys.
pub(super) async fn show(
    depth: ListDepth,
    detailed: bool,
    client: &Client,
    path: &str,
    common: &CommonArgs,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let Listing {
        keys,
        key_info,
        warnings,
    } = match fetch_all(depth, client, path).await {
        Err(failure) if failure.is_no_value() => return context.empty_list(common, failure),
        listing => listing?,
    };

    // The JSON and YAML of a list are an array, which cannot hold warnings.
    print_warnings(&Vec::from_iter(warnings), context.console);
    if keys.is_empty() {
        let failure = Failure::not_found(format!("No entries found at {path}"));
        return context.empty_list(common, failure.no_value_at(path));
    }

    let output = &common.output;
    let env = context.env;
    let console = &mut *context.console;
    if detailed {
        output.show(&detailed_keys_report(&keys, &key_info), env, console)?;
    } else {
        output.show(&keys_report(&keys), env, console)?;
    }
    Ok(code::OK)
}

/// The content of all pages.
#[derive(Default)]
struct Listing {
    keys: Vec<String>,
    /// A JSON object for each key that has details.
    key_info: BTreeMap<String, String>,
    warnings: BTreeSet<String>,
}

/// Returns one page.
async fn fetch_page(
    depth: ListDepth,
    client: &Client,
    path: &str,
    page_token: &str,
) -> Result<ListResponse, Error> {
    Ok(match depth {
        ListDepth::Children => client.list(path, PAGE_ROWS, page_token).await?,
        ListDepth::Recursive => {
            let page = client.scan(path, PAGE_ROWS, page_token).await?;
            ListResponse {
                keys: page.keys,
                next_page_token: page.next_page_token,
                warnings: page.warnings,
                ..ListResponse::default()
            }
        }
    })
}

/// Returns all pages, with the keys sorted.
async fn fetch_all(depth: ListDepth, client: &Client, path: &str) -> Result<Listing, Failure> {
    let mut listing = Listing::default();
    let mut page_token = String::new();
    let progress = Progress::start("Listing keys", Unit::Rows);
    loop {
        let page = fetch_page(depth, client, path, &page_token)
            .await
            .map_err(|error| Failure::call("listing", &error).for_read(path, &error))?;

        progress.counter().add(page.keys.len());
        listing.keys.extend(page.keys);
        listing.key_info.extend(page.key_info);
        listing.warnings.extend(page.warnings);
        if listing.keys.len() > KEYS_MAX {
            return Err(Failure::local(format!(
                "Error: the path has more than {KEYS_MAX} keys; list a longer prefix"
            )));
        }

        page_token = page.next_page_token;
        if page_token.is_empty() {
            listing.keys.sort();
            return Ok(listing);
        }
    }
}
