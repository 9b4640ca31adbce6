//! `tenure operator raft snapshot` and `tenure operator expiration`.
//!
//! A saved snapshot gets its final name only after it is verified and synced, so a file with that
//! name is always complete. The CLI may be older than the cluster, so it accepts snapshots of any
//! cluster version, and leaves it to the server to reject one that it cannot restore.

use std::{
    fs::{self, File, OpenOptions},
    hash::{BuildHasher, Hasher, RandomState},
    io::{Read, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use clap::{Args, Subcommand};
use serde::Serialize;
use tenure_client::Client;
use tenure_client::proto::RestoreOptions;
use tenure_server::backup::{Decoder, FormatError, Summary, Unpacker};

use super::super::common::{CommonArgs, Context};
use crate::{
    connection::ConnectionArgs,
    failure::{Failure, code},
    output::{OutputArgs, Report, key_values, time},
    progress::{Progress, Unit},
};

/// The read buffer size.
const READ_BYTES: usize = 256 << 10;
/// Only the owner can read a snapshot, although it contains only ciphertext.
const FILE_MODE: u32 = 0o600;

/// Subcommands of `tenure operator raft snapshot`.
#[derive(Subcommand, Debug)]
pub(crate) enum SnapshotCommand {
    /// Save a snapshot of the running cluster to a file
    Save(SaveArgs),
    /// Replace the cluster's state with a snapshot. Expiration is then held until you run `tenure
    /// operator expiration resume`
    Restore(RestoreArgs),
    /// Verify a snapshot file and print its metadata. Does not contact a server
    Inspect(InspectArgs),
}

/// Flags of `tenure operator raft snapshot save`.
#[derive(Args, Clone, Debug)]
pub(crate) struct SaveArgs {
    /// File to write
    #[arg(value_name = "FILE")]
    file: PathBuf,

    #[command(flatten)]
    connection: ConnectionArgs,
}

/// Flags of `tenure operator raft snapshot restore`.
#[derive(Args, Clone, Debug)]
pub(crate) struct RestoreArgs {
    /// Snapshot file to restore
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
    /// Snapshot file to inspect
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
        SnapshotCommand::Save(args) => save(args, context).await,
        SnapshotCommand::Restore(args) => restore(args, context).await,
        SnapshotCommand::Inspect(args) => inspect(&args, context),
    }
}

async fn save(args: SaveArgs, context: &mut Context<'_>) -> Result<(), Failure> {
    let client = args.connection.client(context.env, context.console)?;
    let summary = save_to(&client, &args.file).await?;
    warn_if_newer(&summary, context);
    context.console.line(&format!(
        "Success! Saved {} records in {} bytes, revision {}, to {}",
        summary.records,
        summary.bytes,
        summary.revision,
        args.file.display()
    ))
}

fn warn_if_newer(summary: &Summary, context: &mut Context<'_>) {
    if summary.is_newer() {
        context.console.error(&format!(
            "WARNING! The snapshot has cluster version {}, which is newer than this CLI. Only its \
             checksums were verified; upgrade the CLI to verify its records too.",
            summary.cluster_version
        ));
    }
}

async fn save_to(client: &Client, path: &Path) -> Result<Summary, Failure> {
    let failed = |error: std::io::Error| {
        Failure::local(format!("Error writing {}: {error}", path.display()))
    };
    let request_failed = |error: &_| Failure::call("saving the snapshot", error);
    // Create the file first, so that an unwritable directory fails before the download starts.
    let mut partial = PartialFile::create(path).map_err(failed)?;
    let progress = Progress::start("Saving snapshot", Unit::Bytes);
    let mut snapshot = client
        .save_snapshot()
        .await
        .map_err(|e| request_failed(&e))?;
    let mut decoder = Decoder::accepting_newer();
    while let Some(chunk) = snapshot
        .next_chunk()
        .await
        .map_err(|e| request_failed(&e))?
    {
        let chunk = chunk.as_ref();
        decode_chunk(&mut decoder, chunk).map_err(|error| invalid_snapshot(path, &error))?;
        partial.file.write_all(chunk).map_err(failed)?;
        progress.counter().add(chunk.len());
    }
    let summary = decoder
        .finish()
        .map_err(|error| invalid_snapshot(path, &error))?;
    partial.persist(path).map_err(failed)?;
    Ok(summary)
}

fn decode_chunk(decoder: &mut Decoder, chunk: &[u8]) -> Result<(), FormatError> {
    decoder.push(chunk);
    while decoder.next_frame()?.is_some() {}
    Ok(())
}

fn invalid_snapshot(path: &Path, error: &FormatError) -> Failure {
    Failure::local(format!("Error: {}: {error}", path.display()))
}

/// A temporary file that is deleted on drop unless it was persisted, so Ctrl-C leaves nothing
/// behind.
struct PartialFile {
    file: File,
    path: Option<PathBuf>,
}

impl PartialFile {
    fn create(target: &Path) -> std::io::Result<Self> {
        let random = RandomState::new().build_hasher().finish();
        let mut name = target.as_os_str().to_owned();
        name.push(format!(".{random:016x}.partial"));
        let path = PathBuf::from(name);
        let mut options = OpenOptions::new();
        options.write(true).create_new(true).mode(FILE_MODE);
        Ok(Self {
            file: options.open(&path)?,
            path: Some(path),
        })
    }

    fn persist(mut self, target: &Path) -> std::io::Result<()> {
        self.file.sync_all()?;
        if let Some(path) = &self.path {
            fs::rename(path, target)?;
        }
        self.path = None;
        let directory = target
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty());
        File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        if let Some(path) = self.path.take() {
            // Best effort: `drop` cannot report an error.
            let _ = fs::remove_file(path);
        }
    }
}

#[derive(Serialize)]
struct RestoreBody {
    revision: u64,
    snapshot_revision: u64,
    snapshot_time: Option<String>,
    records: u64,
}

async fn restore(args: RestoreArgs, context: &mut Context<'_>) -> Result<(), Failure> {
    let client = context.client(&args.common)?;
    // Reject a corrupt or truncated file before uploading it.
    verify_file(&args.file)?;
    let path = args.file.clone();
    let progress = Progress::start("Restoring snapshot", file_progress_unit(&path));
    let counter = progress.counter().clone();
    let options = RestoreOptions {
        force: args.force,
        recover: args.recover,
    };
    let restored = client
        .restore_snapshot_with(options, move || Ok(counter.track(File::open(&path)?)))
        .await
        .map_err(|error| Failure::call("restoring the snapshot", &error))?;
    drop(progress);
    let body = RestoreBody {
        revision: restored.revision,
        snapshot_revision: restored.snapshot_revision,
        snapshot_time: restored.snapshot_time.as_ref().map(time),
        records: restored.records,
    };
    let rows = [
        ("revision", body.revision.to_string()),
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
    output.show(&report, context.env, context.console)?;
    context.console.error(
        "The snapshot is restored. Expiration is held: expired leases and tokens are not \
         cleaned up until you run `tenure operator expiration resume`. Do not run it while \
         another cluster still uses the snapshot's databases and cloud accounts, because it \
         deletes users and rotates passwords there. Revoking leases and disabling mounts \
         deletes such users even while expiration is held.",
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
    Ok(())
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

fn inspect(args: &InspectArgs, context: &mut Context<'_>) -> Result<(), Failure> {
    let summary = verify_file(&args.file)?;
    warn_if_newer(&summary, context);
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

/// Returns the unit for the progress of reading the file at `path`.
fn file_progress_unit(path: &Path) -> Unit {
    fs::metadata(path).map_or(Unit::Bytes, |metadata| Unit::BytesWithTotal(metadata.len()))
}

/// Verifies a snapshot file, saved by this CLI or by a Vault client, and returns its summary.
fn verify_file(path: &Path) -> Result<Summary, Failure> {
    let failed = |error: std::io::Error| {
        Failure::local(format!("Error reading {}: {error}", path.display()))
    };
    let progress = Progress::start("Verifying snapshot", file_progress_unit(path));
    let mut file = progress.counter().track(File::open(path).map_err(failed)?);
    let (mut unpacker, mut decoder) = (Unpacker::default(), Decoder::accepting_newer());
    let mut buffer = vec![0; READ_BYTES];
    loop {
        let length = file.read(&mut buffer).map_err(failed)?;
        let read = buffer.get(..length).unwrap_or_default();
        if read.is_empty() {
            break;
        }
        unpacker.push(read);
        while let Some(chunk) = unpacker
            .next_chunk()
            .map_err(|error| invalid_snapshot(path, &error))?
        {
            decode_chunk(&mut decoder, &chunk).map_err(|error| invalid_snapshot(path, &error))?;
        }
    }
    unpacker
        .finish()
        .map_err(|error| invalid_snapshot(path, &error))?;
    decoder
        .finish()
        .map_err(|error| invalid_snapshot(path, &error))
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
