//! The flags of `tenure operator raft recover`, which every build accepts.

#[cfg(feature = "server")]
mod offline;

use std::path::PathBuf;

use clap::Args;

#[cfg(feature = "server")]
pub(crate) use self::offline::run;

/// Flags of `tenure operator raft recover`.
#[derive(Args, Clone, Debug)]
pub(crate) struct RecoverArgs {
    /// Data directory of the server (`path` in its storage "raft" stanza)
    #[arg(value_name = "DATA_DIR")]
    data_dir: PathBuf,

    /// Delete no expired leases or unknown database users until `tenure operator expiration
    /// resume`. Always set for a non-voter, for a fenced or removed server, and after a conflict of
    /// histories
    #[arg(long)]
    hold_expiration: bool,

    /// Recover this server although other members stopped because its log contradicts theirs. The
    /// writes that only they have are lost
    #[arg(long)]
    keep_this_history: bool,

    /// Skip the confirmation prompt
    #[arg(long)]
    yes: bool,
}

#[cfg(not(feature = "server"))]
pub(crate) async fn run(
    _: RecoverArgs,
    _: &mut crate::commands::Context<'_>,
) -> Result<(), crate::failure::Failure> {
    Err(crate::commands::needs_server_build("operator raft recover"))
}
