//! Snapshot save and restore on real nodes (guarantee G23 in GUARANTEES.md). A restore is atomic on
//! every node, and revives no credential unless it is exact. Damaged snapshots and those under other
//! keys are rejected, and an interrupted restore has no effect.

mod broken;
mod corrected;
mod exact;
mod held;
mod interfaces;
pub mod open;
mod scheduled;
pub mod seals;
pub mod verify;

use std::collections::BTreeMap;
use std::io::Cursor;

use tenure_client::proto::{MountRequest, RestoreOptions, RestoreSnapshotResponse, WriteRequest};
use tenure_client::{Client, Error};
use tenure_server::backup::{BackupFrame, Decoder, Unpacker};
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};

use crate::TestResult;

/// A snapshot record: its value, create revision and last modification revision.
type Record = (Vec<u8>, u64, u64);

/// Key of the record that pauses expiration. A restore writes it.
const EXPIRATION_HOLD_KEY: [u8; 2] = [2, 4];
/// Key of the record that marks when the state was restored.
const RESTORE_MARKER_KEY: [u8; 2] = [2, 64];
/// Key prefix of the records of earlier histories. A restore adds one.
const RESTORE_ORIGIN_PREFIX: [u8; 2] = [2, 110];
/// Key of the version history, which a node writes in the background once it is active.
const VERSION_HISTORY_KEY: [u8; 2] = [2, 70];

/// Saves a snapshot.
pub async fn save(client: &Client) -> TestResult<Vec<u8>> {
    let mut snapshot = client.save_snapshot().await?;
    let mut file = Vec::new();
    while let Some(chunk) = snapshot.next_chunk().await? {
        file.extend_from_slice(chunk.as_ref());
    }
    Ok(file)
}

/// Restores a snapshot.
pub async fn restore(
    client: &Client,
    file: &[u8],
    force: bool,
) -> Result<RestoreSnapshotResponse, Error> {
    let file = file.to_vec();
    let open = move || Ok(Cursor::new(file.clone()));
    client.restore_snapshot(force, open).await
}

/// Restores a snapshot unchanged.
pub async fn restore_exact(
    client: &Client,
    file: &[u8],
    force: bool,
) -> Result<RestoreSnapshotResponse, Error> {
    let file = file.to_vec();
    let options = RestoreOptions { force, exact: true, ..RestoreOptions::default() };
    client.restore_snapshot_with(options, move || Ok(Cursor::new(file.clone()))).await
}

/// Restarts and unseals the first node, with a failpoint.
async fn restart_with_failpoint(cluster: &mut ServerCluster, failpoint: &str) -> TestResult {
    let variable = ("FAILPOINTS".to_owned(), failpoint.to_owned());
    cluster.node_mut(0)?.environment.push(variable);
    cluster.restart(0).await?;
    Ok(cluster.unseal(0).await?)
}

/// Waits until the first node builds the new state of a restore.
async fn wait_for_draft(cluster: &ServerCluster) -> TestResult {
    let incoming = cluster.node(0)?.data.join("incoming");
    let has_draft = async || {
        let mut entries = incoming.read_dir().map_err(|error| error.to_string())?;
        entries.next().map(drop).ok_or("it is empty".to_owned())
    };
    Ok(wait_until("the new state is being built", WAIT_TIMEOUT, has_draft).await?)
}

/// Decodes a raw or archived snapshot, omitting the records that a restore or an activation writes.
pub fn snapshot_records(file: &[u8]) -> TestResult<BTreeMap<Vec<u8>, Record>> {
    let (mut unpacker, mut decoder) = (Unpacker::default(), Decoder::default());
    unpacker.push(file);
    while let Some(chunk) = unpacker.next_chunk()? {
        decoder.push(&chunk);
    }
    unpacker.finish()?;
    let mut found = BTreeMap::new();
    while let Some(part) = decoder.next_frame()? {
        let BackupFrame::Records(records) = part else {
            continue;
        };
        for row in records {
            let record = (row.value.to_vec(), row.create_revision, row.mod_revision);
            found.insert(row.key.to_vec(), record);
        }
    }
    decoder.finish()?;
    found.remove(EXPIRATION_HOLD_KEY.as_slice());
    found.remove(RESTORE_MARKER_KEY.as_slice());
    found.remove(VERSION_HISTORY_KEY.as_slice());
    found.retain(|key, _| !key.starts_with(&RESTORE_ORIGIN_PREFIX));
    Ok(found)
}

/// Returns the current state, by saving a snapshot.
async fn read_state(client: &Client) -> TestResult<BTreeMap<Vec<u8>, Record>> {
    snapshot_records(&save(client).await?)
}

/// Writes a secret to the cubbyhole of the client's token.
async fn put_cubbyhole(client: &Client, path: &str, value: &str) -> TestResult {
    let request = WriteRequest {
        path: format!("cubbyhole/{path}"),
        data: format!(r#"{{"value":"{value}"}}"#).into_bytes(),
        ..WriteRequest::default()
    };
    client.write(request).await?;
    Ok(())
}

/// Creates a mount and writes `count` secrets of 256 KiB to it.
pub async fn write_large_secrets(client: &Client, count: usize) -> TestResult {
    let request = MountRequest {
        path: "large".to_owned(),
        r#type: "kv".to_owned(),
        ..MountRequest::default()
    };
    client.mount(request).await?;
    let value = "x".repeat(256 << 10);
    for n in 0..count {
        let request = WriteRequest {
            path: format!("large/{n}"),
            data: format!(r#"{{"value":"{value}"}}"#).into_bytes(),
            ..WriteRequest::default()
        };
        client.write(request).await?;
    }
    Ok(())
}

/// Reads a secret from the cubbyhole of the client's token.
async fn get_cubbyhole(client: &Client, path: &str) -> TestResult<String> {
    let path = format!("cubbyhole/{path}");
    let found = client.read(&path, b"").await?;
    Ok(String::from_utf8(found.data)?)
}
