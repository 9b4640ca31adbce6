//! Restores a snapshot. The active node validates the file as it arrives, stages it on all nodes,
//! verifies and [corrects](super::correct) the staged copy, and then activates it in place of the
//! current state. A standby forwards the stream. Nothing changes before the final log entry, even if
//! the caller disconnects, the file is truncated or leadership is lost.

use std::{pin::Pin, time::Duration};

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use tenure_core::{
    cluster_version::RAISE_COMMAND,
    event,
    restore::{needs_exact, record_origin},
    state::{ExpirationHolds, RestoreMarks, StoredRootKey, StoredRootKeys, Txn},
    types::UnixMillis,
};
use tenure_edge::listen::Applied;
use tenure_proto::{Rpc, v1};
use tenure_raft::{
    backup::{BackupFrame, Decoder, Summary},
    node::{Restore, RestoreError, VerifiedBackup},
};
use tokio::time::{Instant, timeout};
use tonic::{Code, Status};

use super::{
    Unpacker, correct::correct, forward, keyring::SealRecords, seal_revisions::SealRevisions,
    staged::StagedSnapshot,
};
use crate::{
    error::Error,
    limits::{RESTORE_IDLE_MS, RESTORE_SWAP_MS_MAX},
    operations::timestamp,
    pipeline::{CallResponse, Context, Execution, Pipeline, forward::is_no_active_node},
    state::{StateView, Unsealed, transaction},
};

/// The maximum number of attempts to activate the staged snapshot. An attempt is repeated if the
/// caller's permissions changed concurrently.
const ACTIVATION_ATTEMPTS_MAX: usize = 5;
/// What to do after a restore that has enabled or disabled recovery unseal, or reverted its keys.
const RECOVERY_UNSEAL_ADVICE: &str = "unless it should be enabled, run `tenure operator \
     recovery-unseal disable` after the restore, even if the status shows it as disabled";

/// An uploaded snapshot file, as a stream of chunks.
pub type SnapshotUpload = Pin<Box<dyn Stream<Item = Result<Bytes, Status>> + Send>>;

/// Restores a snapshot, forwarding it if this node is a standby.
///
/// # Errors
/// The error to return to the caller.
pub async fn restore(
    pipeline: &Pipeline,
    options: v1::RestoreOptions,
    context: &Context,
    file: SnapshotUpload,
) -> Result<v1::RestoreSnapshotResponse, Status> {
    pipeline.state.check_not_frozen()?;

    let is_serving = pipeline.state.check_serving().is_ok();
    if is_serving && !context.forwarded && !pipeline.state.node.is_active() {
        if context.options.no_forwarding {
            return Err(Error::forwarding_disabled().into());
        }
        if !options.exact && pipeline.state.node.leader_runs_older_release() {
            return Err(older_active_node().into());
        }
        pipeline
            .instance
            .metrics
            .record_forwarded(v1::RestoreOptions::METHOD);
        let restored = forward::restore(&pipeline.state.node, options, context, file).await;
        // The active node audits the request, if it was reached.
        let was_not_delivered = restored.as_ref().is_err_and(is_no_active_node);
        context.audit.set_forwarded(!was_not_delivered);
        return restored;
    }
    restore_locally(pipeline, options, context, file).await
}

/// Restores a snapshot on this node, which must be the active node.
///
/// # Errors
/// The error to return to the caller.
pub async fn restore_locally(
    pipeline: &Pipeline,
    options: v1::RestoreOptions,
    context: &Context,
    file: SnapshotUpload,
) -> Result<v1::RestoreSnapshotResponse, Status> {
    let response = restore_unaudited(pipeline, options, context, file)
        .await
        .map(CallResponse::new);
    let response = pipeline.audit_response(&options, context, response).await?;
    Ok(response.into_message()?)
}

async fn restore_unaudited(
    pipeline: &Pipeline,
    options: v1::RestoreOptions,
    context: &Context,
    file: SnapshotUpload,
) -> Result<v1::RestoreSnapshotResponse, Status> {
    if let Execution::Forward = pipeline.execute(&options, context).await? {
        return Err(Error::no_active_node().into());
    }
    pipeline.audit_request(&options, context, None).await?;

    let seal_records = SealRecords::for_keys(&pipeline.state.keys)?;
    let node = &pipeline.state.node;
    let mut restore = node.begin_restore().await.map_err(Error::from)?;
    let (summary, seal_records) = stage(&mut restore, file, seal_records, context.deadline).await?;

    let seal = SealRevisions::read(node)?;
    let keys = check_keys(pipeline, options, &seal_records)?;
    let sealer = &pipeline.instance.sealer;
    let wrapped_key = if options.recover {
        sealer.wrapped_key_for_recovery(&seal_records).await?
    } else {
        sealer.wrapped_key_for_snapshot(&seal_records).await?
    };

    let verified = restore.verify(|_| {}).await.map_err(Error::from)?;
    if verified.summary != summary {
        return Err(Error::internal("the staged snapshot does not match the uploaded one").into());
    }

    let live = StateView(node.view().map_err(Error::from)?);
    let snapshot = StagedSnapshot::new(&verified, live.0.cluster_version());
    let cluster_id = <[u8; 16]>::try_from(summary.cluster_id.as_ref()).ok();
    let mut txn = activation_txn(pipeline, &summary, wrapped_key.as_ref())?;
    if let Some(cluster_id) = cluster_id {
        record_origin(&mut txn, cluster_id, &snapshot, &live).map_err(Error::from)?;
    }
    drop(live);

    let seals_nodes = keys.snapshot.is_none();
    let (mode, corrected) = match cluster_id.filter(|id| Some(*id) == node.cluster_id()) {
        None => (v1::RestoreMode::OtherCluster, None),
        Some(_) if options.exact => (v1::RestoreMode::Exact, None),
        Some(id) => {
            let keys = keys.snapshot.ok_or_else(unreadable_snapshot)?;
            let state = &pipeline.state;
            let corrected = correct(state, context, &mut restore, (id, snapshot), keys).await?;
            (v1::RestoreMode::Corrected, Some(corrected))
        }
    };
    if corrected.is_none() {
        restore.prepare().await.map_err(Error::from)?;
    }
    let (report, paused_at) = corrected.unzip();
    let paused_at = paused_at.unwrap_or_else(Instant::now);

    let revision = activate(
        pipeline,
        options,
        context,
        &mut restore,
        &verified,
        &seal,
        txn,
    )
    .await?;

    tracing::warn!(
        revision,
        snapshot_revision = summary.revision,
        records = summary.records,
        mode = mode.as_str_name(),
        pause_ms = paused_at.elapsed().as_millis(),
        forced = options.force,
        sealed = seals_nodes,
        remote = context.remote,
        request_id = context.trace_id,
        "a snapshot was restored; expiration is held until it is resumed"
    );
    if let Some(report) = &report {
        log_report(report);
    }
    if !keys.has_same_recovery_unseal {
        tracing::warn!(
            "the restore replaced the recovery unseal setting; {RECOVERY_UNSEAL_ADVICE}"
        );
    }

    Ok(v1::RestoreSnapshotResponse {
        revision,
        snapshot_revision: summary.revision,
        snapshot_time: Some(timestamp(UnixMillis::new(summary.time_ms))),
        records: summary.records,
        mode: mode.into(),
        report,
    })
}

/// Logs the report without its names, for callers of the HTTP API, whose response has no body.
fn log_report(report: &v1::RestoreReport) {
    tracing::info!(
        tokens = report.tokens,
        leases = report.leases,
        secret_ids = report.secret_ids,
        passwords = report.passwords,
        mfa_secrets = report.mfa_secrets,
        disabled_entities = report.disabled_entities,
        certificates = report.certificates,
        returned = report.returned_count,
        "the restore kept credentials invalid that were revoked or replaced since the snapshot"
    );
}

/// Stages the file and decodes it on the way, so that invalid input fails early.
async fn stage(
    restore: &mut Restore,
    mut file: SnapshotUpload,
    mut seal_records: SealRecords,
    deadline: Instant,
) -> Result<(Summary, SealRecords), Status> {
    let mut unpacker = Unpacker::default();
    let mut decoder = Decoder::default();
    loop {
        if Instant::now() >= deadline {
            return Err(Error::deadline(Applied::No).into());
        }

        let idle_timeout = Duration::from_millis(RESTORE_IDLE_MS);
        let next = timeout(idle_timeout, file.next())
            .await
            .map_err(|_| stalled())?;
        let Some(bytes) = next else { break };

        unpacker.push(&bytes?);
        while let Some(chunk) = unpacker.next_chunk().map_err(format_error)? {
            decoder.push(&chunk);
            while let Some(frame) = decoder.next_frame().map_err(format_error)? {
                if let BackupFrame::Records(_) = frame {
                    seal_records.collect_from(&frame);
                }
            }
            restore.push(&chunk).await.map_err(Error::from)?;
        }
    }

    unpacker.finish().map_err(format_error)?;
    let summary = decoder.finish().map_err(format_error)?;
    Ok((summary, seal_records))
}

/// The keys of the cluster and of a snapshot that may be restored.
struct RestoreKeys {
    /// `None` if this node cannot decrypt the snapshot's keyring.
    snapshot: Option<Unsealed>,
    has_same_recovery_unseal: bool,
}

/// Rejects a snapshot whose seal or keys differ from the cluster's, unless `options` allows that.
fn check_keys(
    pipeline: &Pipeline,
    options: v1::RestoreOptions,
    seal_records: &SealRecords,
) -> Result<RestoreKeys, Error> {
    let snapshot_keys = seal_records.unseal_with(&pipeline.state.keys)?;
    let sealer = &pipeline.instance.sealer;
    if !options.recover {
        sealer.check_snapshot_seal_type(seal_records)?;
    }

    let has_same_recovery_unseal = {
        let state = StateView(pipeline.state.node.view()?);
        seal_records.has_same_recovery_unseal(&state)?
    };
    if !has_same_recovery_unseal && !options.force {
        return Err(recovery_unseal_mismatch());
    }

    // Being able to decrypt the snapshot is not enough. One from before a rekey can be decrypted
    // too, but restoring it would make the old shares valid again, so it requires `force`.
    let current = pipeline.state.keys.get().ok_or_else(Error::sealed)?;
    let has_same_root_key = snapshot_keys
        .as_ref()
        .is_some_and(|snapshot_keys| snapshot_keys.has_same_root_key(&current));
    if !has_same_root_key && !options.force {
        return Err(keyring_mismatch());
    }

    Ok(RestoreKeys {
        snapshot: snapshot_keys,
        has_same_recovery_unseal,
    })
}

/// Returns the writes that are applied on top of the snapshot when it is activated.
fn activation_txn(
    pipeline: &Pipeline,
    summary: &Summary,
    wrapped_key: Option<&StoredRootKey>,
) -> Result<Txn, Error> {
    let now = UnixMillis::new(pipeline.state.node.cluster_time_ms());
    // Pause lease expiration until an operator resumes it.
    let mut txn = Txn::default();
    txn.insert_plain::<ExpirationHolds>(&(), &now)?;

    // Write a record that marks the restore. It invalidates existing watches, whatever revision
    // they have reached.
    txn.insert_plain::<RestoreMarks>(&(), &())?;

    event::resume_recording(&mut txn, summary.cluster_version);

    if let Some(wrapped_key) = wrapped_key {
        txn.insert_plain::<StoredRootKeys>(&(), wrapped_key)?;
    }

    Ok(txn)
}

/// Replaces the current state with the staged snapshot, and returns the new revision.
async fn activate(
    pipeline: &Pipeline,
    options: v1::RestoreOptions,
    context: &Context,
    restore: &mut Restore,
    verified: &VerifiedBackup,
    seal: &SealRevisions,
    txn: Txn,
) -> Result<u64, Error> {
    let deadline = Instant::now() + Duration::from_millis(RESTORE_SWAP_MS_MAX);
    let mut attempts = 1;
    loop {
        // The upload may have taken a long time. The caller must still be authorized at the moment
        // when the snapshot is activated.
        let mut reads = pipeline.check_still_allowed(&options, context).await?;
        seal.require_unchanged(&pipeline.state.node, &mut reads)?;
        // The transaction emits no events, so the barrier has nothing more to encrypt.
        let keys = pipeline.state.keys.get().ok_or_else(Error::sealed)?;
        let extra_txn = transaction(reads, txn.clone(), &keys.barrier)?;
        match restore.activate(verified, extra_txn, deadline).await {
            Err(RestoreError::Changed) if attempts < ACTIVATION_ATTEMPTS_MAX => attempts += 1,
            done => return done.map_err(Error::from),
        }
    }
}

fn format_error(error: tenure_raft::backup::FormatError) -> Status {
    Error::from(error).into()
}

fn stalled() -> Status {
    let message = "the snapshot upload stalled; nothing was restored";
    Error::new(Code::DeadlineExceeded, "DEADLINE_EXCEEDED", message).into()
}

fn older_active_node() -> Error {
    let problem = format!(
        "the active node may run an older release, whose restore revives revoked credentials: retry \
         if an election is in progress, or upgrade every node, then run `{RAISE_COMMAND}`"
    );
    needs_exact(&problem).into()
}

fn unreadable_snapshot() -> Error {
    needs_exact("the cluster's keys cannot decrypt the snapshot to find its revoked credentials")
        .into()
}

fn keyring_mismatch() -> Error {
    let message = "the snapshot was taken with different unseal keys, which would become valid again; \
         a forced restore seals the nodes whose keys cannot decrypt it";
    Error::new(Code::FailedPrecondition, "KEYRING_MISMATCH", message)
}

fn recovery_unseal_mismatch() -> Error {
    let message = format!(
        "the snapshot has another recovery unseal setting or other keys, which a forced restore \
         brings back; {RECOVERY_UNSEAL_ADVICE}"
    );
    Error::new(Code::FailedPrecondition, "KEYRING_MISMATCH", message)
}
