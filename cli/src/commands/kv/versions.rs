//! `tenure kv delete`, `tenure kv undelete`, `tenure kv destroy`.

use clap::Args;
use serde_json::json;

use super::{super::common::Context, location::PathArgs};
use crate::failure::Failure;

/// Flags of `tenure kv delete`.
#[derive(Args, Clone, Debug)]
pub(crate) struct DeleteArgs {
    /// Comma-separated versions to delete. Default: the latest
    #[arg(long, value_name = "NUMBERS", value_delimiter = ',')]
    pub(super) versions: Vec<u64>,

    #[command(flatten)]
    pub(super) path: PathArgs,
}

/// Flags of `tenure kv undelete` and `tenure kv destroy`.
#[derive(Args, Clone, Debug)]
pub(crate) struct VersionsArgs {
    /// Comma-separated version numbers
    #[arg(long, value_name = "NUMBERS", value_delimiter = ',', required = true)]
    pub(super) versions: Vec<u64>,

    #[command(flatten)]
    pub(super) path: PathArgs,
}

pub(super) async fn delete(args: DeleteArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    if !args.versions.is_empty() {
        let DeleteArgs { versions, path } = args;
        return run("delete", VersionsArgs { versions, path }, context).await;
    }
    let location = args.path.resolve(context).await?;
    let response = location.delete("data").await?;
    let path = location.path("data");
    let message = format!("Success! Data deleted (if it existed) at: {path}");
    context.success(&args.path.common, &message, &response.warnings)
}

/// Writes the version numbers to `endpoint`, which is `delete`, `undelete` or `destroy`.
pub(super) async fn run(
    endpoint: &str,
    args: VersionsArgs,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let location = args.path.resolve(context).await?;
    location.require_versioned()?;
    let response = location
        .write(endpoint, &json!({"versions": args.versions}).to_string())
        .await?;
    let message = format!("Success! Data written to: {}", location.path(endpoint));
    context.success(&args.path.common, &message, &response.warnings)
}
