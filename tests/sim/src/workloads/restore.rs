//! Saves a snapshot during the faults, and restores it at the end. Every node must then hold exactly
//! the secrets that a read at the time of the save could have returned.

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::join_all;
use tenure_proto::v1::{self, restore_snapshot_request::Part};
use tokio::{
    task::{JoinHandle, spawn_local},
    time::sleep,
};

use super::kv;
use crate::{
    client::{Client, DEADLINE, encode},
    model::Span,
    world::{model, random, world},
};

/// A secret that is written only after the save.
const LATER: &str = "later";

/// A saved snapshot.
pub struct Saved {
    file: Vec<u8>,
    span: Span,
}

/// Saves a snapshot, starting at a random time within `period`.
pub fn save_during(client: &'static Client, period: Duration) -> JoinHandle<Saved> {
    spawn_local(async move {
        sleep(random().millis(0..=period.as_millis() as u64)).await;
        loop {
            match save(client, world().any_node()).await {
                Some(saved) => return saved,
                None => sleep(Duration::from_millis(200)).await,
            }
        }
    })
}

/// Makes one attempt to save a snapshot.
pub async fn save(client: &Client, node: usize) -> Option<Saved> {
    let (start, root, request) = (world().now(), client.root(), v1::SaveSnapshotRequest {});
    let opened = client.open::<v1::SaveSnapshotRequest>(node, &root, encode([request]));
    let (mut messages, mut file) = (opened.await.ok()?, Vec::new());
    loop {
        match messages.next(DEADLINE).await {
            Ok(message) => file.extend_from_slice(&message.data),
            Err(failure) => {
                let span = Span::new(start, world().now());
                return (failure.reason == "closed").then_some(Saved { file, span });
            }
        }
    }
}

impl Saved {
    /// Writes a secret that must not survive the restore.
    pub async fn write_later_secret(&self, client: &Client) {
        client.insist(&kv::put_request(LATER, "1")).await;
    }

    /// Repeats the restore until it succeeds.
    pub async fn restore(&self, client: &Client) {
        while !self.try_restore(client, world().any_node(), false).await {
            sleep(Duration::from_millis(200)).await;
        }
    }

    /// Makes one attempt to restore the snapshot. Returns whether it was acknowledged.
    pub async fn try_restore(&self, client: &Client, node: usize, exact: bool) -> bool {
        let chunks = self.file.chunks(64 << 10);
        let options = v1::RestoreOptions {
            exact,
            ..Default::default()
        };
        let parts = [Part::Options(options)].into_iter();
        let parts = parts.chain(chunks.map(|chunk| Part::Data(chunk.to_vec().into())));
        let requests = encode(parts.map(|part| v1::RestoreSnapshotRequest { part: Some(part) }));

        let root = client.root();
        let opened = client.open::<v1::RestoreSnapshotRequest>(node, &root, requests);
        if let Ok(mut response) = opened.await
            && response.next(DEADLINE).await.is_ok()
        {
            world().count("fault", "Restore");
            return true;
        }

        false
    }

    /// Reads the secrets on every node, and reports them as of the time of the save.
    pub async fn read_back(&self, client: &Client) {
        for key in kv::KEYS.into_iter().chain([LATER]) {
            let reads = (0..world().plan.nodes).map(|node| kv::settle(client, node, key));
            let reads = join_all(reads).await.into_iter();
            let found: BTreeSet<_> = reads.map(|(_, version, value)| (version, value)).collect();
            if found.len() > 1 {
                world().fail(format_args!(
                    "after a restore, nodes have {found:?} for {key}"
                ));
            }
            for (version, value) in found {
                model().sequences.saw(key, self.span, version, value);
            }
        }
    }
}
