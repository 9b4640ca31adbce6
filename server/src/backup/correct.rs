//! Runs the steps of [`tenure_core::restore`] on the active node, and stages their corrections.
//!
//! Tokens and leases are compared while writes continue, because there can be millions. Their
//! renewals wait only during the last step, which covers the rows that changed just before it.
//!
//! **Invariant:** when [`correct`] returns, all writes are paused, and the corrections cover every
//! write before the pause.

use std::{mem, net::IpAddr, sync::Arc};

use bytes::Bytes;
use tenure_core::{
    request_error::RequestError,
    restore::{self, Correction, Corrections, OperatorAccess, Report, States},
    state::{ReadError, Store, View},
    token::{self, ErrorKind, Revocations},
};
use tenure_platform::{
    blocking::{self, BlockingSender, spawn_blocking},
    limit, pause_point, reached,
};
use tenure_proto::v1;
use tenure_raft::{limits::RESTORE_CHUNK_BYTES, node::Restore, txn::Record};
use tokio::time::Instant;

use super::staged::StagedSnapshot;
use crate::{
    error::Error,
    limits::RESTORE_CORRECTION_CHUNKS_QUEUED,
    pipeline::Context,
    random::SystemRandom,
    state::{State, Unsealed},
};

/// The size of a correction's revisions and framing, at most.
const CORRECTION_OVERHEAD_BYTES: usize = 40;

const ABANDONED: RequestError = RequestError::new(
    ErrorKind::Unavailable,
    "RESTORE_LOST",
    "the restore was abandoned",
);

/// Compares the snapshot with the live state, and stages the corrections. `keys` are the snapshot's.
/// Also returns when the pause in writes began.
///
/// # Errors
/// The restore cannot be corrected, or leadership changed.
pub(super) async fn correct(
    state: &State,
    context: &Context,
    restore: &mut Restore,
    (cluster_id, store): ([u8; 16], StagedSnapshot),
    keys: Unsealed,
) -> Result<(v1::RestoreReport, Instant), Error> {
    let deadline = context.deadline;
    let caller = context.token()?.clone();

    restore.watch_writes(restore::credential_ranges())?;
    restore.take_changed_keys(deadline).await?;
    let live = state.pin_local(deadline).await?.state;
    let snapshot = spawn_blocking(move || {
        restore::check_history(cluster_id, &store, &live)?;
        let revocations = Revocations::load(&store).map_err(ReadError::from)?;
        Ok(Snapshot {
            store,
            keys,
            revocations,
        })
    });

    let mut steps = Steps {
        state,
        snapshot: Arc::new(finish(snapshot.await)?),
        remote: context.address(),
        deadline,
        report: Report::default(),
    };

    let token = caller.clone();
    let root_tokens = steps
        .run(restore, move |states, out| {
            restore::correct_credentials(states, out)?;
            restore::find_root_tokens(states, &token)
        })
        .await?;

    // The gate limits the keys that it records between two calls.
    let mut changed = restore.take_changed_keys(deadline).await?;
    restore.prepare().await?;

    // Catch up before the pause, so that little is left for it.
    changed.append(&mut restore.take_changed_keys(deadline).await?);
    steps
        .run(restore, move |states, out| {
            restore::correct_changed(states, &changed, out)
        })
        .await?;

    let paused_at = Instant::now();
    restore.pause_writes(restore::is_compared)?;
    let mut changed = restore.take_changed_keys(deadline).await?;
    steps
        .run(restore, |states, out| {
            restore::correct_access(states, out)?;
            tenure_backends::correct_mounts(states, out)
        })
        .await?;

    restore.pause_writes(|_| true)?;
    changed.append(&mut restore.take_changed_keys(deadline).await?);
    if !changed.is_empty() {
        reached("restore caught up with concurrent writes");
    }
    let access = steps
        .run(restore, move |states, out| {
            restore::correct_changed(states, &changed, out)?;
            restore::keep_operator(states, &caller, &root_tokens, out)
        })
        .await?;

    Ok((to_proto(steps.report, access), paused_at))
}

/// A snapshot, with what the rules need to read it.
struct Snapshot {
    store: StagedSnapshot,
    keys: Unsealed,
    revocations: Revocations,
}

/// What the steps of one restore share.
struct Steps<'a> {
    state: &'a State,
    snapshot: Arc<Snapshot>,
    remote: Option<IpAddr>,
    deadline: Instant,
    report: Report,
}

impl Steps<'_> {
    /// Runs `rules` on a blocking thread against the latest applied state, and stages their
    /// corrections as they arrive.
    async fn run<T: Send + 'static>(
        &mut self,
        restore: &mut Restore,
        rules: impl FnOnce(States<'_>, &mut Corrections<'_>) -> Result<T, RequestError> + Send + 'static,
    ) -> Result<T, Error> {
        let pinned = self.state.pin_local(self.deadline).await?;
        let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
        let ttl = self.state.ttl.load_full();
        let snapshot = Arc::clone(&self.snapshot);
        let remote = self.remote;
        let mut report = mem::take(&mut self.report);
        let (sender, mut chunks) = blocking::channel(RESTORE_CORRECTION_CHUNKS_QUEUED);

        let planning = spawn_blocking(move || {
            let live_view = View::root(&pinned.state, &keys.barrier);
            let snapshot_view = View::root(&snapshot.store, &snapshot.keys.barrier);
            let live = pinned.context(&live_view, &keys, &ttl, &(), remote);
            let snapshot = token::Context {
                view: &snapshot_view,
                revocations: &snapshot.revocations,
                cache: &snapshot.keys.cache,
                ..live
            };

            let mut chunker = Chunker::new(sender);
            let mut out = Corrections {
                sink: &mut |correction| chunker.push(correction),
                revision: pinned.state.revision(),
                random: &mut SystemRandom,
                report: &mut report,
            };
            let result = rules(States { snapshot, live }, &mut out)?;

            chunker.flush()?;
            Ok((result, report))
        });

        while let Some(chunk) = chunks.recv().await {
            restore.correct(chunk).await?;
            reached("restore staged corrections");
        }

        let (result, report) = finish(planning.await)?;
        self.report = report;
        pause_point("restore finished a step").await;
        Ok(result)
    }
}

/// Returns the result of work on a blocking thread.
fn finish<T>(joined: Result<Result<T, RequestError>, tokio::task::JoinError>) -> Result<T, Error> {
    let result = joined.map_err(|_| Error::internal("failed to compare the snapshot"))?;

    result.map_err(|error| match Error::from(error) {
        error if error.reason == "STORAGE" => restore::needs_exact(
            "the snapshot cannot be compared with the current state, because a record is \
             unreadable (see the server log)",
        )
        .into(),
        error => error,
    })
}

type Chunk = Vec<(Bytes, Option<Record>)>;

/// Groups corrections into chunks that fit in a transaction.
struct Chunker {
    sender: BlockingSender<Chunk>,
    chunk: Chunk,
    bytes: usize,
}

impl Chunker {
    fn new(sender: BlockingSender<Chunk>) -> Self {
        Self {
            sender,
            chunk: Chunk::new(),
            bytes: 0,
        }
    }

    fn push(&mut self, Correction { key, record }: Correction) -> Result<(), RequestError> {
        let value_bytes = record.as_ref().map_or(0, |record| record.value.len());
        let bytes = key.len() + value_bytes + CORRECTION_OVERHEAD_BYTES;
        if self.bytes + bytes > limit!(RESTORE_CHUNK_BYTES) {
            self.flush()?;
        }

        let record = record.map(|record| Record {
            value: record.value,
            create_revision: record.create_revision,
            mod_revision: record.mod_revision,
        });
        self.chunk.push((key, record));
        self.bytes += bytes;
        Ok(())
    }

    fn flush(&mut self) -> Result<(), RequestError> {
        if self.chunk.is_empty() {
            return Ok(());
        }

        self.bytes = 0;
        let sent = self.sender.send(mem::take(&mut self.chunk), None);
        sent.map_err(|_| ABANDONED)
    }
}

fn to_proto(report: Report, access: OperatorAccess) -> v1::RestoreReport {
    let returned = report.returned.into_iter().map(|(kind, path)| {
        let kind = kind.as_str().to_owned();
        v1::ReturnedObject { kind, path }
    });

    v1::RestoreReport {
        tokens: report.tokens,
        leases: report.leases,
        secret_ids: report.secret_ids,
        passwords: report.passwords,
        mfa_secrets: report.mfa_secrets,
        disabled_entities: report.disabled_entities.len() as u64,
        certificates: report.certificates,
        returned: returned.collect(),
        returned_count: report.returned_count,
        caller_token_valid: access.is_caller_valid,
        root_token_valid: access.has_root_token,
        auth_methods: access.auth_methods,
    }
}
