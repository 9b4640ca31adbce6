//! The flags of `tenure operator raft snapshot open`, which every build accepts.

#[cfg(feature = "server")]
mod serve;

use std::path::PathBuf;

use clap::Args;

#[cfg(feature = "server")]
pub(crate) use self::serve::run;
use super::SealArgs;

/// Flags of `tenure operator raft snapshot open`.
#[derive(Args, Clone, Debug)]
pub(crate) struct OpenArgs {
    /// Snapshot file to open
    #[arg(value_name = "FILE")]
    file: PathBuf,

    #[command(flatten)]
    seal: SealArgs,

    /// Accept this token from the snapshot instead of creating a root token: - for standard input,
    /// or @file. With -config, no key shares are then needed
    #[arg(long, value_name = "TOKEN")]
    token: Option<String>,

    /// Append audit records to this file
    #[arg(long, value_name = "PATH")]
    audit_file: Option<PathBuf>,
}

#[cfg(not(feature = "server"))]
pub(crate) async fn run(
    _: &OpenArgs,
    _: &mut crate::console::Console,
) -> Result<(), crate::failure::Failure> {
    Err(crate::commands::needs_server_build(
        "operator raft snapshot open",
    ))
}
