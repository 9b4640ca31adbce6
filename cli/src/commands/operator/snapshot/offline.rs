//! Unseals a snapshot file without a server. The first pass over the file verifies its checksums and
//! collects its seal, so a damaged file is rejected before anyone enters a share.

use std::{
    io,
    path::{Path, PathBuf},
};

use tenure_backup::{BackupFrame, Decoder, Summary};
use tenure_core::barrier::shamir::Share;
use tenure_edge::{config::Environment, process::harden};
use tenure_server::{
    backup::{SealRecords, SnapshotKeys, SnapshotSeal, UnsealError},
    config::SealStanzas,
};
use tokio::{sync::oneshot, task::spawn_blocking};

use super::{
    SealArgs, format_time_ms,
    input::{Reader, with_input},
    shares::{ShareReader, check_stdin_is_free},
};
use crate::{
    console::Console,
    failure::{Failure, code},
    files::FileCursor,
    progress::{self, Progress, Unit},
};

/// When to read a quorum of key shares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Quorum {
    /// Only if no seal provider unseals the snapshot.
    IfNeeded,
    /// Also after a seal provider has unsealed it.
    Required,
}

/// A complete snapshot of a supported cluster version.
pub(super) struct SnapshotFile {
    pub(super) summary: Summary,
    pub(super) seal: SnapshotSeal,
    /// The start of the file, which may be an archive.
    pub(super) cursor: FileCursor,
    path: PathBuf,
}

impl SnapshotFile {
    /// Verifies the file's checksums, and reads its seal.
    pub(super) async fn read(path: &Path) -> Result<Self, Failure> {
        let (summary, cursor, records) = with_input(path, |file, reader| {
            let mut records = SealRecords::default();
            let (summary, cursor) = reader.read_and_retain(file, Decoder::default(), |frame| {
                records.collect_from(&frame);
                Ok(())
            })?;

            Ok((summary, cursor, records))
        })
        .await?;

        let seal = SnapshotSeal::new(records).map_err(unseal_failed(summary.time_ms))?;

        Ok(Self {
            summary,
            seal,
            cursor,
            path: path.to_owned(),
        })
    }

    /// Fails if the snapshot was read from standard input.
    pub(super) fn check_stdin_is_free(&self) -> Result<(), Failure> {
        check_stdin_is_free(&self.path)
    }

    /// Decrypts the snapshot's keys with the configured seal provider, or else with key shares.
    pub(super) async fn unseal(
        &self,
        args: &SealArgs,
        quorum: Quorum,
        console: &mut Console,
    ) -> Result<SnapshotKeys, Failure> {
        let failed = unseal_failed(self.summary.time_ms);
        let config = load_config(args, console)?;
        harden();

        let Some(stanzas) = self.seal.select_provider(config.as_ref()).map_err(failed)? else {
            let shares = self.read_quorum(console).await?;
            return self.seal.unseal_with_shares(&shares).map_err(failed);
        };

        let unsealing = self.seal.unseal_with_provider(stanzas);
        let keys = progress::wait("Unsealing snapshot", unsealing)
            .await
            .map_err(failed)?;
        if quorum == Quorum::IfNeeded {
            return Ok(keys);
        }

        let shares = self.read_quorum(console).await?;
        self.seal.prove_quorum(keys, &shares).map_err(failed)
    }

    async fn read_quorum(&self, console: &mut Console) -> Result<Vec<Share>, Failure> {
        self.check_stdin_is_free()?;

        let reader = ShareReader {
            digests: self.seal.digests(),
            time_ms: self.summary.time_ms,
        };
        reader.read(self.seal.config().threshold, console).await
    }

    /// Reads the file again on another thread, and passes each frame to `visit`. Fails if the file
    /// has changed. Dropping the future stops the thread at the next frame.
    pub(super) async fn fold<S: Send + 'static>(
        &self,
        label: &'static str,
        mut state: S,
        visit: fn(&mut S, BackupFrame) -> Result<(), Failure>,
    ) -> Result<S, Failure> {
        let cursor = self.cursor.clone();
        let unit = cursor.remaining().map_or(Unit::Bytes, Unit::BytesWithTotal);
        let progress = Progress::start(label, unit);
        let reader = Reader::new(&self.path, &progress);

        let (sender, receiver) = oneshot::channel();
        spawn_blocking(move || {
            let read = reader.read(cursor, Decoder::default(), io::sink(), |frame| {
                if sender.is_closed() {
                    return Err(Failure::quiet(code::INTERRUPTED));
                }
                visit(&mut state, frame)
            });
            let result = read.map(|summary| (summary, state));
            let _ = sender.send(result);
        });

        let (summary, state) = receiver
            .await
            .map_err(|_| Failure::local("Error: reading the snapshot was interrupted"))??;
        if summary.sha256 != self.summary.sha256 {
            return Err(Failure::local(
                "Error: the snapshot file changed while it was being read",
            ));
        }

        Ok(state)
    }
}

fn load_config(args: &SealArgs, console: &mut Console) -> Result<Option<SealStanzas>, Failure> {
    if args.config.is_empty() {
        return Ok(None);
    }

    let (stanzas, warnings) = SealStanzas::load(&args.config, &Environment::from_process())
        .map_err(|error| Failure::local(format!("Error in -config: {error}")))?;
    for warning in warnings {
        console.error(&format!("WARNING! {warning}"));
    }

    Ok(Some(stanzas))
}

fn unseal_failed(time_ms: u64) -> impl Fn(UnsealError) -> Failure + Copy {
    move |error| {
        let time = format_time_ms(time_ms);
        Failure::local(format!("Error unsealing the snapshot of {time}: {error}"))
    }
}
