//! `tenure delete`.

use clap::Args;

use super::common::{CommonArgs, Context};
use crate::{failure::Failure, namespace};

/// Flags of `tenure delete`.
#[derive(Args, Clone, Debug)]
pub(crate) struct DeleteArgs {
    /// Path to delete
    #[arg(value_name = "PATH")]
    pub(super) path: String,

    #[command(flatten)]
    common: CommonArgs,
}

pub(crate) async fn run(args: DeleteArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    let path = args.path.trim_start_matches('/');
    let mut deleted = client
        .delete(path)
        .await
        .map_err(|error| Failure::call("deleting", &error))?;

    // The server's own warnings report a missing namespace, or a deletion that is waiting.
    let (_, local) = namespace::split_built_in(path);
    if deleted.warnings.is_empty() && local.starts_with("sys/namespaces/") {
        let flag = namespace::flag(client.namespace());
        deleted.warnings.push(format!(
            "a namespace's deletion continues in the background; it is complete when `tenure read{flag} \
             {path}` finds nothing"
        ));
    }

    let message = format!("Success! Data deleted (if it existed) at: {path}");
    context.success(&args.common, &message, &deleted.warnings)
}
