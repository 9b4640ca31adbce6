//! `tenure version`.

use clap::Args;

use super::common::Context;
use crate::failure::{Failure, code};

/// Flags of `tenure version`: none.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct VersionArgs {}

pub(crate) fn run(_args: &VersionArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let version = concat!("Tenure v", env!("CARGO_PKG_VERSION"));
    let build = if cfg!(feature = "server") {
        ""
    } else {
        " (client build)"
    };

    context.console.line(&format!("{version}{build}"))?;
    Ok(code::OK)
}
