//! `tenure patch`.

use clap::Args;
use tenure_client::proto::{PatchRequest, WriteResponse};

use super::{
    common::{CommonArgs, Context},
    write,
};
use crate::{data_input, failure::Failure};

/// Flags of `tenure patch`.
#[derive(Args, Clone, Debug)]
pub(crate) struct PatchArgs {
    /// Path to patch
    #[arg(value_name = "PATH")]
    pub(super) path: String,

    /// Fields to update: key=value, key=@file or key=-, or @file or - for a JSON object. A JSON
    /// null removes a field
    #[arg(value_name = "KEY=VALUE", required_unless_present = "force")]
    pub(super) data: Vec<String>,

    /// Allow a patch without any fields
    #[arg(short, long)]
    force: bool,

    #[command(flatten)]
    common: CommonArgs,
}

pub(crate) async fn run(args: PatchArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let data = data_input::object(&data_input::fields(&args.data).await?);
    let client = context.client(&args.common)?;
    let path = args.path.trim_start_matches('/');
    let patched = write::with_request_id(path, async |request_id| {
        let request = PatchRequest {
            path: path.to_owned(),
            data: data.as_bytes().to_vec(),
            request_id,
        };
        client.patch(request).await
    })
    .await
    .map_err(|error| Failure::call("patching", &error))?;

    let response = WriteResponse {
        data: patched.data,
        warnings: patched.warnings,
        ..WriteResponse::default()
    };
    write::print_write_result(
        response,
        path,
        client.last_request_id(),
        &args.common,
        context,
    )
}
