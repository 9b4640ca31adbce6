//! `tenure operator raft snapshot verify`. The client build supports only `-share`.

#[cfg(feature = "server")]
mod records;
mod share;

use std::path::PathBuf;

use clap::Args;

#[cfg(feature = "server")]
use self::records::verify_records;
use super::SealArgs;
use crate::{commands::common::Context, failure::Failure, output::OutputArgs};

/// The text after the flags in the help.
pub(super) const HELP: &str = "\
Key shares are read from hidden prompts or, without a terminal, from standard input, one on each
line. Use the unseal or recovery keys from the time the snapshot was saved. With auto-unseal,
decrypting needs -config, unless recovery unseal was enabled.";

/// Flags of `tenure operator raft snapshot verify`.
#[derive(Args, Clone, Debug)]
pub(crate) struct VerifyArgs {
    /// Snapshot file to verify, or - for standard input if no key share is needed
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Check only that your key share belongs to the snapshot. Needs no quorum, and decrypts nothing
    #[arg(long, conflicts_with_all = ["config", "quorum"])]
    share: bool,

    #[command(flatten)]
    seal: SealArgs,

    /// Check a quorum of recovery keys even if -config unseals the snapshot
    #[arg(long)]
    quorum: bool,

    #[command(flatten)]
    output: OutputArgs,
}

pub(super) async fn run(args: &VerifyArgs, context: &mut Context<'_>) -> Result<(), Failure> {
    // Reject an invalid format before anyone enters a share.
    args.output.format(context.env)?;

    if args.share {
        share::verify_share(args, context).await
    } else {
        verify_records(args, context).await
    }
}

#[cfg(not(feature = "server"))]
async fn verify_records(_: &VerifyArgs, _: &mut Context<'_>) -> Result<(), Failure> {
    let failure = crate::commands::needs_server_build("operator raft snapshot verify");
    Err(failure.with_note("This build can check a key share, with -share."))
}
