//! Reads, writes and check-and-set on a few secrets, and a watch that must see every version.

use std::{cell::Cell, time::Duration};

use futures_util::future::join_all;
use tenure_proto::v1;
use tokio::{task::spawn_local, time::sleep};

use super::{Load, Workload, expect_from_watch};
use crate::{
    client::{Client, Reply, encode},
    model::{Span, Write},
    world::{model, random, world},
};

pub const KEYS: [&str; 2] = ["keys/a", "keys/b"];

thread_local! {
    /// The last version of each key that the watch has received.
    static WATCHED: [Cell<u64>; KEYS.len()] = Default::default();
}

pub fn put_request(path: &str, value: &str) -> v1::PutSecretRequest {
    v1::PutSecretRequest {
        path: path.to_owned(),
        json: format!(r#"{{"v":{value}}}"#),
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
    let revision = load
        .client
        .insist(&v1::ListLeasesRequest::default())
        .await
        .revision;
    spawn_local(watch(load.client, revision));
    load.every(0..=600, move || async move {
        // Calls come in bursts, so that they contend for a secret.
        let key = random().pick(&KEYS);
        join_all((0..random().between(1..=3)).map(async |_| {
            load.wait(0..=20).await;
            if random().chance(80) {
                write(load, key).await;
            }
            if let Some((span, version, value)) = read(load.client, world().any_node(), key).await {
                model().sequences.saw(key, span, version, value);
            }
        }))
        .await;
    });
}

async fn write(load: &Load, key: &str) {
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
    let written = if random().chance(50) {
        request.request_id = value.to_string();
        load.send_with_retries(&root, &request, record).await
    } else {
        let reply = load.client.send(&root, &request).await;
        record(&reply);
        reply.result.ok().map(|response| (response, reply.span))
    };
    if let Some((response, span)) = written {
        (model().sequences).saw(key, span, response.version, Some(value));
    }
}

/// Returns the version and the value of a secret, if the node reports them.
pub async fn read(client: &Client, node: usize, key: &str) -> Option<(Span, u64, Option<u64>)> {
    let reply = client
        .send_to(node, &client.root(), &get_request(key))
        .await;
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

/// Follows the secrets from after `revision`, on one node after another, until a restore.
async fn watch(client: &Client, mut revision: u64) {
    loop {
        let request = v1::KvServiceWatchRequest {
            mount: "secret".to_owned(),
            path: "keys".to_owned(),
            prefix: true,
            start_revision: Some(revision + 1),
            ..Default::default()
        };
        let (node, root) = (world().any_node(), client.root());
        let opened = client.open::<v1::KvServiceWatchRequest>(node, &root, encode([request]));
        match opened.await {
            Ok(mut messages) => {
                while let Ok(message) = messages.next(random().millis(500..=4_000)).await {
                    if message.revision < revision {
                        world().fail(format_args!("a watch of secrets went back from {revision}"));
                    }
                    revision = message.revision;
                    message.events.iter().for_each(record_event);
                }
            }
            Err(failure) if failure.reason == "COMPACTED" => return,
            Err(_) => {}
        }
        sleep(random().millis(0..=500)).await;
    }
}

fn record_event(event: &v1::KvEvent) {
    let (key, version) = (&event.path, event.version);
    let index = KEYS.iter().position(|one| one == key);
    let (Some(index), v1::KvOperation::Write) = (index, event.operation()) else {
        return;
    };
    let last = WATCHED.with(|watched| watched[index].replace(version));
    if version != last + 1 {
        world().fail(format_args!(
            "a watch of {key} got version {version} after {last}"
        ));
    }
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
pub async fn wait_for_watch() {
    for (index, key) in KEYS.into_iter().enumerate() {
        let last = model().sequences.reached(key);
        let has_arrived = || WATCHED.with(|watched| watched[index].get()) >= last;
        expect_from_watch(format_args!("version {last} of {key}"), has_arrived).await;
    }
}
