//! Restores a snapshot. The active node validates the file as it arrives, stages it on all nodes,
//! verifies the staged copy and swaps it in. A standby forwards the stream. Nothing changes before
//! the final log entry, even if the caller disconnects, the file is truncated or leadership is
//! lost.

use std::{pin::Pin, time::Duration};

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use tenure_core::{
    state::{ExpirationHolds, RestoreMarks, StoredRootKeys, Txn},
    types::UnixMillis,
};
use tenure_edge::listen::Applied;
use tenure_proto::{Rpc, v1};
use tenure_raft::{
    backup::{Decoder, Part, Summary},
    node::{Restore, RestoreError},
};
use tokio::time::{Instant, timeout};
use tonic::{Code, Status};

use super::{Unpacker, forward, keyring::SealRows};
use crate::{
    error::Error,
    limits::{RESTORE_IDLE_MS, RESTORE_SWAP_MS_MAX},
    operations::timestamp,
    pipeline::{Answer, Context, Pipeline, forward::found_nobody},
    state::transaction,
};

/// The maximum number of swap attempts, if the caller's permissions keep changing concurrently.
const RIGHTS_TRIES: usize = 5;

/// An uploaded snapshot file, as a stream of chunks.
pub type File = Pin<Box<dyn Stream<Item = Result<Bytes, Status>> + Send>>;

/// Restores a snapshot, forwarding it if this node is a standby.
///
/// # Errors
/// The error to return to the caller.
pub async fn restore(
    pipeline: &Pipeline,
    options: v1::RestoreOptions,
    context: &Context,
    file: File,
) -> Result<v1::RestoreSnapshotResponse, Status> {
    let sealed = pipeline.state.keys.is_sealed();
    if !sealed && !context.forwarded && !pipeline.state.node.is_active() {
        if context.options.no_forwarding {
            return Err(Error::not_passed_on().into());
        }
        pipeline
            .instance
            .metrics
            .forwarded(v1::RestoreOptions::METHOD);
        let restored = forward::restore(&pipeline.state.node, options, context, file).await;
        // The active node audits the request, if it was reached.
        let found_nobody = restored.as_ref().is_err_and(found_nobody);
        context.audit.set_forwarded(!found_nobody);
        return restored;
    }
    restore_here(pipeline, options, context, file).await
}

/// Restores a snapshot on this node, which must be the active node.
///
/// # Errors
/// The error to return to the caller.
pub async fn restore_here(
    pipeline: &Pipeline,
    options: v1::RestoreOptions,
    context: &Context,
    file: File,
) -> Result<v1::RestoreSnapshotResponse, Status> {
    let restored = restore_unrecorded(pipeline, options, context, file).await;
    let answer = restored.map(Answer::new);
    let answer = pipeline.audit_answer(&options, context, answer).await?;
    Ok(answer.into_message()?)
}

async fn restore_unrecorded(
    pipeline: &Pipeline,
    options: v1::RestoreOptions,
    context: &Context,
    file: File,
) -> Result<v1::RestoreSnapshotResponse, Status> {
    let allowed = pipeline.carry_out(&options, context).await?;
    allowed.ok_or_else(Error::no_active_node)?;
    pipeline.audit_request(&options, context, None).await?;
    let rows = SealRows::wanted_by(&pipeline.state.keys)?;
    let mut restore = pipeline
        .state
        .node
        .begin_restore()
        .await
        .map_err(Error::from)?;
    let (summary, rows) = take(&mut restore, file, rows, context.deadline).await?;
    let opened = rows.opened_with(&pipeline.state.keys)?;
    let sealer = &pipeline.instance.sealer;
    sealer.check_snapshot_seal_type(&rows)?;
    // A snapshot from before a rekey can be decrypted too, but would make the old shares valid
    // again.
    let current = pipeline.state.keys.get().ok_or_else(Error::sealed)?;
    let is_ours = (opened.as_ref()).is_some_and(|opened| opened.has_root_of(&current));
    if !is_ours && !options.force {
        return Err(keyring_mismatch().into());
    }
    let wrapped_key = sealer.wrapped_key_for_snapshot(&rows).await?;
    let verified = restore.verify(|_| {}).await.map_err(Error::from)?;
    if verified.summary != summary {
        return Err(Error::internal("the staged snapshot does not match the uploaded one").into());
    }
    let now = UnixMillis::new(pipeline.state.node.cluster_time_ms());
    let mut txn = Txn::default();
    txn.insert_plain::<ExpirationHolds>(&(), &now)
        .map_err(Error::from)?;
    // Invalidate existing watches, whatever revision they have reached.
    txn.insert_plain::<RestoreMarks>(&(), &())
        .map_err(Error::from)?;
    if let Some(wrapped_key) = &wrapped_key {
        txn.insert_plain::<StoredRootKeys>(&(), wrapped_key)
            .map_err(Error::from)?;
    }
    let end = Instant::now() + Duration::from_millis(RESTORE_SWAP_MS_MAX);
    let mut tries = 1;
    let revision = loop {
        // The upload may have taken a long time. The caller must still be authorized at the moment
        // of the swap.
        let rights = pipeline.still_allowed(&options, context).await?;
        // The transaction emits no events, so the barrier has nothing more to encrypt.
        let keys = pipeline.state.keys.get().ok_or_else(Error::sealed)?;
        let on_top = transaction(rights, txn.clone(), &keys.barrier).map_err(Error::from)?;
        match restore.swap_in(&verified, on_top, end).await {
            Err(RestoreError::Changed) if tries < RIGHTS_TRIES => tries += 1,
            done => break done.map_err(Error::from)?,
        }
    };
    tracing::warn!(
        revision,
        snapshot_revision = summary.revision,
        records = summary.records,
        forced = options.force,
        sealed = opened.is_none(),
        remote = context.remote,
        request_id = context.trace_id,
        "a snapshot was restored; expiration is held until it is resumed"
    );
    Ok(v1::RestoreSnapshotResponse {
        revision,
        snapshot_revision: summary.revision,
        snapshot_time: Some(timestamp(UnixMillis::new(summary.time_ms))),
        records: summary.records,
    })
}

/// Stages the file and decodes it on the way, so that invalid input fails early.
async fn take(
    restore: &mut Restore,
    mut file: File,
    mut rows: SealRows,
    deadline: Instant,
) -> Result<(Summary, SealRows), Status> {
    let (mut unpacker, mut decoder) = (Unpacker::default(), Decoder::default());
    loop {
        if Instant::now() >= deadline {
            return Err(Error::deadline(Applied::No).into());
        }
        let idle = Duration::from_millis(RESTORE_IDLE_MS);
        let next = timeout(idle, file.next()).await.map_err(|_| stalled())?;
        let Some(bytes) = next else { break };
        unpacker.push(&bytes?);
        while let Some(piece) = unpacker.piece().map_err(refused)? {
            decoder.push(&piece);
            while let Some(part) = decoder.part().map_err(refused)? {
                if let Part::Records(_) = part {
                    rows.look(&part);
                }
            }
            restore.push(&piece).await.map_err(Error::from)?;
        }
    }
    unpacker.finish().map_err(refused)?;
    let summary = decoder.finish().map_err(refused)?;
    Ok((summary, rows))
}

fn refused(error: tenure_raft::backup::FormatError) -> Status {
    Error::from(error).into()
}

fn stalled() -> Status {
    let message = "the snapshot upload stalled; nothing was restored";
    Error::new(Code::DeadlineExceeded, "DEADLINE_EXCEEDED", message).into()
}

fn keyring_mismatch() -> Error {
    let message = "the snapshot was taken with different unseal keys, which would become valid again; \
         a forced restore seals the nodes whose keys cannot decrypt it";
    Error::new(Code::FailedPrecondition, "KEYRING_MISMATCH", message)
}
