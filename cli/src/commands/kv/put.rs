//! `tenure kv put`.

use clap::Args;

use super::{
    super::common::Context,
    location::{PathArgs, SecretLocation, print_write_response, version_body},
};
use crate::{data_input, failure::Failure};

/// Flags of `tenure kv put` and `tenure kv patch`.
#[derive(Args, Clone, Debug)]
pub(crate) struct PutArgs {
    /// Write only if this is the current version; 0 writes only if the secret does not exist
    #[arg(long, value_name = "VERSION")]
    pub(super) cas: Option<u64>,

    #[command(flatten)]
    pub(super) path: PathArgs,

    /// Fields to write: key=value, key=@file or key=-, or @file or - for a JSON object or a .env
    /// file
    #[arg(value_name = "KEY=VALUE", required = true)]
    pub(super) data: Vec<String>,
}

impl PutArgs {
    pub(super) async fn fields(&self) -> Result<String, Failure> {
        Ok(data_input::object(
            &data_input::secret_fields(&self.data).await?,
        ))
    }

    /// Looks up the mount, and returns the request body in the form that its version expects.
    pub(super) async fn prepare_put(
        &self,
        context: &mut Context<'_>,
    ) -> Result<(SecretLocation, String), Failure> {
        let fields = self.fields().await?;
        let location = self.path.resolve(context).await?;
        if self.cas.is_some() {
            location.require_versioned()?;
        }
        let body = if location.versioned {
            version_body(&fields, self.cas)
        } else {
            fields
        };
        Ok((location, body))
    }
}

pub(super) async fn put(args: PutArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let (location, body) = args.prepare_put(context).await?;
    let response = location.write("data", &body).await?;
    print_write_response(
        &args.path,
        &location,
        &response.data,
        response.warnings,
        context,
    )
}
