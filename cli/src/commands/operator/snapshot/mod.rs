//! `tenure operator raft snapshot` and `tenure operator expiration`.
//!
//! The CLI may be older than the cluster, so it accepts snapshots of any cluster version, and leaves
//! it to the server to reject one that it cannot restore. Commands that decode records are the
//! exception.

mod input;
#[cfg(feature = "server")]
mod offline;
mod open;
mod save;
mod shares;
mod verify;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde::Serialize;
use tenure_backup::{Decoder, FormatError, Summary};
use tenure_client::proto::RestoreOptions;

use super::super::common::{CommonArgs, Context};
use crate::{
    connection::ConnectionArgs,
    console::Console,
    failure::{Failure, code},
    files::is_dash,
    output::{OutputArgs, Report, key_values, time},
    progress::{Progress, Unit},
};

/// Subcommands of `tenure operator raft snapshot`.
#[derive(Subcommand, Debug)]
pub(crate) enum SnapshotCommand {
    /// Save a snapshot of the running cluster to a file
    Save(SaveArgs),
    /// Replace the cluster's state with a snapshot. Expiration is then held until you run `tenure
    /// operator expiration resume`
    Restore(RestoreArgs),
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

/// Flags of `tenure operator raft snapshot restore`.
#[derive(Args, Clone, Debug)]
pub(crate) struct RestoreArgs {
    /// Snapshot file to restore, or - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Allow a snapshot that has different unseal keys. All servers then seal, and need the
    /// snapshot's unseal keys
    #[arg(long)]
    force: bool,

    /// Allow a snapshot whose seal key is lost, if recovery unseal was enabled in it. All servers
    /// then stay sealed until `tenure operator unseal -recover` completes. Requires -force
    #[arg(long, requires = "force")]
    recover: bool,

    #[command(flatten)]
    common: CommonArgs,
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
        SnapshotCommand::Restore(args) => restore(args, context).await,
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
struct RestoreBody {
    revision: u64,
    snapshot_cluster_id: String,
    snapshot_revision: u64,
    snapshot_time: Option<String>,
    records: u64,
}

async fn restore(args: RestoreArgs, context: &mut Context<'_>) -> Result<(), Failure> {
    let client = context.client(&args.common)?;

    // Reject an invalid output format and a damaged snapshot before anything is uploaded.
    args.common.output.format(context.env)?;
    let (summary, snapshot) = input::prepare_upload(&args.file).await?;

    let cluster_id = hex::encode(&summary.cluster_id);
    context.console.error(&format!(
        "The snapshot was saved by cluster {cluster_id} at {}.",
        format_time_ms(summary.time_ms)
    ));

    let unit = snapshot
        .remaining()
        .map_or(Unit::Bytes, Unit::BytesWithTotal);
    let progress = Progress::start("Restoring snapshot", unit);
    let counter = progress.counter().clone();
    let options = RestoreOptions {
        force: args.force,
        recover: args.recover,
    };
    let restored = client
        .restore_snapshot_with(options, move || Ok(counter.track(snapshot.clone())))
        .await
        .map_err(|error| Failure::call("restoring the snapshot", &error))?;
    drop(progress);

    let body = RestoreBody {
        revision: restored.revision,
        snapshot_cluster_id: cluster_id,
        snapshot_revision: restored.snapshot_revision,
        snapshot_time: restored.snapshot_time.as_ref().map(time),
        records: restored.records,
    };
    let rows = [
        ("revision", body.revision.to_string()),
        ("snapshot_cluster_id", body.snapshot_cluster_id.clone()),
        ("snapshot_revision", body.snapshot_revision.to_string()),
        (
            "snapshot_time",
            body.snapshot_time.clone().unwrap_or_default(),
        ),
        ("records", body.records.to_string()),
    ];
    let rows = rows.map(|(key, value)| (key.to_owned(), value));

    let report = Report::flat(key_values(&rows), body)?;
    let output = &args.common.output;
    let shown = output.show(&report, context.env, context.console);

    // The restore has happened even if its report cannot be printed.
    context.console.error(
        "The snapshot is restored. Expiration is held: expired leases and tokens are not \
         cleaned up until you run `tenure operator expiration resume`. Do not run it while \
         another cluster still uses the snapshot's databases and cloud accounts, because it \
         deletes users and rotates passwords there. Revoking leases, disabling mounts or \
         deleting namespaces deletes such users even while expiration is held.",
    );
    if args.recover {
        context.console.error(
            "If the nodes stay sealed, submit a quorum of the snapshot's recovery keys to one of \
             them with `tenure operator unseal -recover`. Then use a token from the snapshot: \
             other tokens no longer exist.",
        );
    } else if args.force {
        context.console.error(
            "If the snapshot uses other keys, the nodes may have sealed themselves. Check each \
             with `tenure status`, and unseal it with the snapshot's key shares. Then use a \
             token from the snapshot: other tokens no longer exist.",
        );
    }

    shown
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
