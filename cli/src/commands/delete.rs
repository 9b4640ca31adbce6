//! `tenure delete`.

use clap::Args;

use super::{
    common::{CommonArgs, Context},
    write::may_be_under,
};
use crate::failure::Failure;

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
    if deleted.warnings.is_empty() && may_be_under(path, "sys/namespaces/") {
        deleted.warnings.push(format!(
            "a namespace's deletion continues in the background; it is complete when `tenure read \
             {path}` finds nothing"
        ));
    }

    let message = format!("Success! Data deleted (if it existed) at: {path}");
    context.success(&args.common, &message, &deleted.warnings)
}
