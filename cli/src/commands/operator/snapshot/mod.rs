//! `tenure operator raft snapshot` and `tenure operator expiration`.
//!
//! The CLI may be older than the cluster, so it accepts snapshots of any cluster version, and leaves
//! it to the server to reject one that it cannot restore. Commands that decode records are the
//! exception.

mod input;
#[cfg(feature = "server")]
mod offline;
mod open;
mod restore;
mod save;
mod shares;
mod verify;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde::Serialize;
use tenure_backup::{Decoder, FormatError, Summary};

use super::super::common::Context;
use crate::{
    connection::ConnectionArgs,
    console::Console,
    failure::{Failure, code},
    files::is_dash,
    output::{OutputArgs, Report, key_values, time},
};

/// Subcommands of `tenure operator raft snapshot`.
#[derive(Subcommand, Debug)]
pub(crate) enum SnapshotCommand {
    /// Save a snapshot of the running cluster to a file
    Save(SaveArgs),
    /// Replace the cluster's data and configuration with a snapshot's. Revoked credentials stay
    /// invalid. Expiration is then held until you run `tenure operator expiration resume`
    Restore(restore::RestoreArgs),
    /// Check a snapshot file's checksums and print its metadata. Does not contact a server
    Inspect(InspectArgs),
    /// Decrypt every record of a snapshot file, or check one key share against it. Does not contact
    /// a server
    #[command(after_help = verify::HELP)]
    Verify(verify::VerifyArgs),
    /// Serve a snapshot file read-only on 127.0.0.1, until interrupted. Does not contact its cluster
    Open(open::OpenArgs),
}

/// The flag that selects the seal provider for a snapshot file.
#[derive(Args, Clone, Debug)]
struct SealArgs {
    /// Server configuration file or directory with the snapshot's seal stanza. Other settings are
    /// not used. Can be repeated
    #[arg(long, value_name = "PATH")]
    config: Vec<PathBuf>,
}

/// Flags of `tenure operator raft snapshot save`.
#[derive(Args, Clone, Debug)]
pub(crate) struct SaveArgs {
    /// File to write, or - for standard output
    #[arg(value_name = "FILE")]
    file: PathBuf,

    #[command(flatten)]
    connection: ConnectionArgs,
}

/// Flags of `tenure operator raft snapshot inspect`.
#[derive(Args, Clone, Debug)]
pub(crate) struct InspectArgs {
    /// Snapshot file to inspect, or - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,

    #[command(flatten)]
    output: OutputArgs,
}

pub(crate) async fn run(
    command: SnapshotCommand,
    context: &mut Context<'_>,
) -> Result<(), Failure> {
    match command {
        SnapshotCommand::Save(args) => save::save(args, context.env).await,
        SnapshotCommand::Restore(args) => restore::run(args, context).await,
        SnapshotCommand::Inspect(args) => inspect(&args, context).await,
        SnapshotCommand::Verify(args) => verify::run(&args, context).await,
        SnapshotCommand::Open(args) => open::run(&args, context.console).await,
    }
}

/// Returns the name of a file argument in messages. `stream` is the meaning of `-`.
fn display_name(path: &Path, stream: &str) -> String {
    if is_dash(path) {
        stream.to_owned()
    } else {
        path.display().to_string()
    }
}

fn warn_if_newer(summary: &Summary, console: &mut Console) {
    if summary.is_newer() {
        console.error(&format!(
            "WARNING! The snapshot has cluster version {}, which is newer than this CLI. Only its \
             checksums were verified; upgrade the CLI to verify its records too.",
            summary.cluster_version
        ));
    }
}

fn decode_chunk(decoder: &mut Decoder, chunk: &[u8]) -> Result<(), FormatError> {
    decoder.push(chunk);
    while decoder.next_frame()?.is_some() {}
    Ok(())
}

fn invalid_snapshot(name: &str, error: &FormatError) -> Failure {
    Failure::local(format!("Error: {name}: {error}"))
}

#[derive(Serialize)]
struct InspectBody {
    cluster_id: String,
    revision: u64,
    time_ms: u64,
    version: String,
    cluster_version: u32,
    records: u64,
    bytes: u64,
    sha256: String,
}

async fn inspect(args: &InspectArgs, context: &mut Context<'_>) -> Result<(), Failure> {
    let summary = input::summarize(&args.file).await?;
    warn_if_newer(&summary, context.console);

    let body = InspectBody {
        cluster_id: hex::encode(&summary.cluster_id),
        revision: summary.revision,
        time_ms: summary.time_ms,
        version: summary.version,
        cluster_version: summary.cluster_version,
        records: summary.records,
        bytes: summary.bytes,
        sha256: hex::encode(summary.sha256),
    };

    let rows = [
        ("cluster_id", body.cluster_id.clone()),
        ("revision", body.revision.to_string()),
        ("time", format_time_ms(body.time_ms)),
        ("version", body.version.clone()),
        ("cluster_version", body.cluster_version.to_string()),
        ("records", body.records.to_string()),
        ("bytes", body.bytes.to_string()),
        ("sha256", body.sha256.clone()),
    ];
    let rows = rows.map(|(key, value)| (key.to_owned(), value));

    let report = Report::flat(key_values(&rows), body)?;
    args.output.show(&report, context.env, context.console)
}

fn format_time_ms(ms: u64) -> String {
    let nanos = i32::try_from(ms % 1_000 * 1_000_000).unwrap_or(0);
    time(&tenure_client::proto::Timestamp {
        seconds: i64::try_from(ms / 1_000).unwrap_or(i64::MAX),
        nanos,
    })
}

/// Flags of `tenure operator expiration resume`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ResumeArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// Subcommands of `tenure operator expiration`.
#[derive(Subcommand, Debug)]
pub(crate) enum ExpirationCommand {
    /// Resume expiration after a snapshot restore
    Resume(ResumeArgs),
}

pub(crate) async fn expiration(
    command: ExpirationCommand,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let ExpirationCommand::Resume(args) = command;
    let client = args.connection.client(context.env, context.console)?;
    let held_since = client
        .resume_expiration()
        .await
        .map_err(|error| Failure::call("resuming expiration", &error))?;
    let since = held_since.as_ref().map_or_else(|| "n/a".to_owned(), time);
    context.console.line(&format!(
        "Success! Resumed expiration. It was held since {since}."
    ))?;
    Ok(code::OK)
}
