//! `tenure kv put`, `tenure kv patch`.

use clap::Args;

use super::{super::Context, PathArgs, print_write_response, version_body};
use crate::{data_input, failure::Failure};

/// Flags of `tenure kv put` and `tenure kv patch`.
#[derive(Args, Clone, Debug)]
pub(crate) struct PutArgs {
    /// Write only if this is the current version; 0 writes only if the secret does not exist
    #[arg(long, value_name = "VERSION")]
    cas: Option<u64>,

    #[command(flatten)]
    path: PathArgs,

    /// Fields to write: key=value, key=@file or key=-, or @file or - for a JSON object
    #[arg(value_name = "KEY=VALUE", allow_hyphen_values = true, required = true)]
    data: Vec<String>,
}

impl PutArgs {
    async fn fields(&self) -> Result<String, Failure> {
        data_input::object(&data_input::fields(&self.data).await?)
    }
}

pub(super) async fn put(args: PutArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let fields = args.fields().await?;
    let location = args.path.resolve(context).await?;
    if args.cas.is_some() {
        location.require_versioned()?;
    }
    let body = match location.versioned {
        true => version_body(&fields, args.cas),
        false => fields,
    };
    let response = location.write("data", &body).await?;
    print_write_response(
        &args.path,
        &location,
        &response.data,
        response.warnings,
        context,
    )
}

pub(super) async fn patch(args: PutArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let body = version_body(&args.fields().await?, args.cas);
    let location = args.path.resolve(context).await?;
    location.require_versioned()?;
    let response = location.patch("data", &body).await?;
    print_write_response(
        &args.path,
        &location,
        &response.data,
        response.warnings,
        context,
    )
}
