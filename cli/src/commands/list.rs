//! `tenure list`, `tenure scan`.

use std::collections::BTreeSet;

use clap::Args;
use tenure_client::{Client, Error};

use super::common::{CommonArgs, Context};
use crate::{
    failure::{Failure, code},
    output::{keys_report, print_warnings},
    progress::{Progress, Unit},
};

/// Keys per request.
const PAGE_ROWS: u32 = 500;
/// The maximum number of keys. All keys are held in memory for sorting.
const KEYS_MAX: usize = 100_000;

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

    #[command(flatten)]
    common: CommonArgs,
}

pub(crate) async fn run(
    depth: ListDepth,
    args: ListArgs,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    let path = args.path.trim_matches('/');
    show(depth, &client, path, &args.common, context).await
}

/// Lists `path` and prints the keys.
pub(super) async fn show(
    depth: ListDepth,
    client: &Client,
    path: &str,
    common: &CommonArgs,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let (keys, warnings) = fetch_all(depth, client, path).await?;
    // The JSON and YAML of a list are an array, which cannot hold warnings.
    print_warnings(&warnings, context.console);
    if keys.is_empty() {
        return Err(Failure::not_found(format!("No entries found at {path}")));
    }
    let report = keys_report(&keys);
    common.output.show(&report, context.env, context.console)?;
    Ok(code::OK)
}

/// Returns the keys of one page, the token of the next page, and the warnings.
async fn fetch_page(
    depth: ListDepth,
    client: &Client,
    path: &str,
    page_token: &str,
) -> Result<(Vec<String>, String, Vec<String>), Error> {
    Ok(match depth {
        ListDepth::Children => {
            let page = client.list(path, PAGE_ROWS, page_token).await?;
            (page.keys, page.next_page_token, page.warnings)
        }
        ListDepth::Recursive => {
            let page = client.scan(path, PAGE_ROWS, page_token).await?;
            (page.keys, page.next_page_token, page.warnings)
        }
    })
}

/// Returns the sorted keys and the distinct warnings of all pages.
async fn fetch_all(
    depth: ListDepth,
    client: &Client,
    path: &str,
) -> Result<(Vec<String>, Vec<String>), Failure> {
    let mut warnings = BTreeSet::new();
    let (mut keys, mut page_token) = (Vec::new(), String::new());
    let progress = Progress::start("Listing keys", Unit::Rows);
    loop {
        let page = fetch_page(depth, client, path, &page_token).await;
        let (page_keys, next_page_token, page_warnings) =
            page.map_err(|error| Failure::call("listing", &error))?;
        progress.counter().add(page_keys.len());
        keys.extend(page_keys);
        warnings.extend(page_warnings);
        if keys.len() > KEYS_MAX {
            return Err(Failure::local(format!(
                "Error: the path has more than {KEYS_MAX} keys; list a longer prefix"
            )));
        }
        page_token = next_page_token;
        if page_token.is_empty() {
            keys.sort();
            return Ok((keys, Vec::from_iter(warnings)));
        }
    }
}
