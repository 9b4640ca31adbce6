//! `tenure version-history`.

use clap::Args;
use serde::Serialize;
use serde_json::{Map, json};

use super::common::{CommonArgs, Context};
use crate::{
    failure::{Failure, code},
    output::{Report, columns, time},
};

/// Flags of `tenure version-history`.
#[derive(Args, Clone, Debug)]
pub(crate) struct VersionHistoryArgs {
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Serialize)]
struct VersionRow {
    version: String,
    first_active: String,
}

pub(crate) async fn run(
    args: VersionHistoryArgs,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    let versions = client
        .list_versions()
        .await
        .map_err(|error| Failure::call("listing versions", &error))?;

    let entries = versions.into_iter().map(|run| VersionRow {
        first_active: run.first_active.as_ref().map_or_else(String::new, time),
        version: run.version,
    });
    let entries: Vec<_> = entries.collect();
    let rows: Vec<_> = entries
        .iter()
        .map(|run| vec![run.version.clone(), run.first_active.clone()])
        .collect();

    let report = Report {
        table: columns(&["Version", "First Active"], &rows),
        fields: Map::from_iter([("versions".to_owned(), json!(entries))]),
        document: entries,
        warnings: Vec::new(),
    };
    args.common
        .output
        .show(&report, context.env, context.console)?;
    Ok(code::OK)
}
