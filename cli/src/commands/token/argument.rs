//! Reads the token or accessor that a command acts on.

use clap::Args;
use tenure_client::Secret;

use super::super::common::Context;
use crate::{failure::Failure, secret_input::Source};

/// Reads the token from a positional argument, which may be `-` or `@file`.
pub(super) async fn token_argument(
    argument: &str,
    context: &mut Context<'_>,
) -> Result<Secret, Failure> {
    Source::parse(argument, "Token")?
        .read("Token", context.console)
        .await
}

/// The `-accessor` flag. In Vault it marks the positional argument as an accessor, but many guides
/// write `-accessor=<accessor>`, so both forms are accepted.
#[derive(Args, Clone, Debug)]
pub(crate) struct AccessorArgs {
    /// Treat the argument as an accessor. -accessor=ACCESSOR also works
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true",
          value_name = "ACCESSOR")]
    accessor: Option<String>,
}

impl AccessorArgs {
    /// Returns the accessor from either form, or `None` if the flag is not set.
    pub(super) fn resolve<'a>(
        &'a self,
        argument: Option<&'a str>,
    ) -> Result<Option<&'a str>, Failure> {
        let accessor = match (self.accessor.as_deref(), argument) {
            (None | Some("false"), _) => return Ok(None),
            (Some("true"), argument) => argument,
            (accessor, None) => accessor,
            (Some(_), Some(_)) => {
                return Err(Failure::local(
                    "Error: specify only one accessor: -accessor=ACCESSOR or -accessor ACCESSOR",
                ));
            }
        };
        let accessor = accessor.filter(|accessor| !accessor.is_empty());
        accessor
            .ok_or_else(|| Failure::local("Error: -accessor requires an accessor"))
            .map(Some)
    }
}
