//! Reads, writes and check-and-set on a few secrets, and a watch that must see every version.

use std::{cell::Cell, time::Duration};

use futures_util::future::join_all;
use tenure_proto::v1;
use tokio::{task::spawn_local, time::sleep};

use super::{Load, Workload, follow::expect_from_watch};
use crate::{
    client::{Client, Reply},
    model::{Span, Write},
    world::{model, random, world},
};

pub const KEYS: [&str; 2] = ["keys/a", "keys/b"];

pub fn put_request(path: &str, value: &str) -> v1::PutSecretRequest {
    v1::PutSecretRequest {
        path: path.to_owned(),
        json: format!(r#"{{"v":{value}}}"#),
        ..Default::default()
    }
}

pub fn mount_request() -> v1::MountRequest {
    v1::MountRequest {
        path: "secret".to_owned(),
        r#type: "kv-v2".to_owned(),
        request_id: "mount".to_owned(),
        ..Default::default()
    }
}

pub fn get_request(path: &str) -> v1::GetSecretRequest {
    v1::GetSecretRequest {
        path: path.to_owned(),
        ..Default::default()
    }
}

fn parse_value(json: &str) -> u64 {
    let value = json.trim_matches(|c: char| !c.is_ascii_digit()).parse();
    value.unwrap_or_else(|_| world().fail(format_args!("no client wrote the secret {json}")))
}

pub async fn start(load: &'static Load) {
    let request = |start| v1::KvServiceWatchRequest {
        mount: "secret".to_owned(),
        path: "keys".to_owned(),
        prefix: true,
        start_revision: Some(start),
        ..Default::default()
    };
    let revision = load.revision().await;
    let follow = load.follow(revision, request, |message| {
        (message.events.iter()).for_each(|event| record_event(load, event));
        message.revision
    });
    spawn_local(async { load.is_watch_compacted.set(follow.await) });
    spawn_local(follow_one_secret(load, revision, KEYS[0]));
    load.every(Workload::Secrets, 0..=600, write_and_read);
}

/// Checks that a watch misses no version when it skips the events of other secrets.
async fn follow_one_secret(load: &Load, revision: u64, key: &str) {
    let last = Cell::new(0);
    let follow = load.follow(
        revision,
        |start| v1::KvServiceWatchRequest {
            mount: "secret".to_owned(),
            path: key.to_owned(),
            start_revision: Some(start),
            ..Default::default()
        },
        |message| {
            for event in &message.events {
                if event.operation() == v1::KvOperation::Write {
                    check_next_version(key, last.replace(event.version), event.version);
                }
            }
            message.revision
        },
    );
    follow.await;
}

fn check_next_version(key: &str, last: u64, version: u64) {
    if version != last + 1 {
        world().fail(format_args!(
            "a watch of {key} got version {version} after {last}"
        ));
    }
}

/// Makes a burst of calls, so that they contend for a secret.
async fn write_and_read(load: &Load) -> Option<()> {
    let key = random().pick(&KEYS);
    let calls = (0..random().between(1..=3)).map(async |_| {
        load.wait(0..=20).await;
        let has_written = random().chance(80) && write(load, key).await;
        let (span, version, value) = read(load.client, world().any_node(), key).await?;
        model().sequences.saw(key, span, version, value);
        has_written.then_some(())
    });
    join_all(calls).await.into_iter().flatten().next()
}

/// Returns whether the write was acknowledged.
async fn write(load: &Load, key: &str) -> bool {
    let follows = random().chance(50).then(|| model().sequences.reached(key));
    let (value, root) = (world().unique(), load.client.root());
    let mut request = put_request(key, &value.to_string());
    request.cas = follows;
    let record = |reply: &Reply<_>| {
        let sequences = &mut model().sequences;
        sequences.attempted(key, Write { value, follows }, reply.span, reply.effect());
        // The secret had reached that version before the call, so it has moved on.
        if let ("CAS_MISMATCH", Some(version)) = (reply.reason(), follows) {
            sequences.saw_at_least(key, reply.span, version + 1);
        }
    };
    let has_id = random().chance(50);
    if has_id {
        request.request_id = value.to_string();
    }
    let written = load
        .send_with_retries(&root, &request, has_id, record)
        .await;
    if let Some((response, span)) = &written {
        (model().sequences).saw(key, *span, response.version, Some(value));
    }
    written.is_some()
}

/// Returns the version and the value of a secret, if the node reports them.
pub async fn read(client: &Client, node: usize, key: &str) -> Option<(Span, u64, Option<u64>)> {
    let reply = client
        .send_to(node, &client.root(), &get_request(key))
        .await;
    observation(reply)
}

/// Returns the version and the value that a read reported, if it did.
pub fn observation(reply: Reply<v1::GetSecretResponse>) -> Option<(Span, u64, Option<u64>)> {
    match reply.result {
        Ok(response) => {
            let secret = response.secret?;
            Some((reply.span, secret.version, Some(parse_value(&secret.json))))
        }
        Err(failure) => (failure.reason == "SECRET_NOT_FOUND").then_some((reply.span, 0, None)),
    }
}

/// Like [`read`], but repeats the call until the node reports them.
pub async fn settle(client: &Client, node: usize, key: &str) -> (Span, u64, Option<u64>) {
    loop {
        match read(client, node, key).await {
            Some(seen) => return seen,
            None => sleep(Duration::from_millis(100)).await,
        }
    }
}

fn record_event(load: &Load, event: &v1::KvEvent) {
    let (key, version) = (&event.path, event.version);
    if event.operation() != v1::KvOperation::Write {
        return;
    }
    let last = (load.watched_versions.borrow_mut()).insert(key.clone(), version);
    check_next_version(key, last.unwrap_or(0), version);
    let value = (event.data.as_ref()).map(|data| parse_value(&String::from_utf8_lossy(data)));
    (model().sequences).saw(key, Span::until(world().now()), version, value);
}

/// Reads the secrets on every node.
pub async fn finish(load: &Load) {
    if !world().plan.workloads.contains(&Workload::Secrets) {
        return;
    }
    for key in KEYS {
        let reads = (0..world().plan.nodes).map(|node| settle(load.client, node, key));
        for (span, version, value) in join_all(reads).await {
            model().sequences.saw(key, span, version, value);
        }
    }
}

/// Waits until the watch has received the last version of each secret.
pub async fn wait_for_watch(load: &Load) {
    for key in KEYS {
        let last = model().sequences.reached(key);
        let has_arrived = || {
            load.is_watch_compacted.get()
                || load.watched_versions.borrow().get(key).unwrap_or(&0) >= &last
        };
        expect_from_watch(format_args!("version {last} of {key}"), has_arrived).await;
    }
}
