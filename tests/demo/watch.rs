//! Demonstrates a watch: a changed secret is pushed to a client on a standby.

use std::time::Instant;

use tenure_client::proto::{KvServiceWatchRequest, MountRequest, PutSecretRequest};
use tenure_client::{Client, KvWatch};
use tenure_tests::server_cluster::{Outcome, ServerCluster};

use crate::stage::{Stage, detail};

pub async fn push_change(stage: &mut Stage, cluster: &mut ServerCluster) -> Outcome<()> {
    let standby = cluster.standby().await?;
    stage.step(&format!(
        "Watch a secret on server {}, and change it",
        standby + 1
    ));
    let root = cluster.client()?;
    let mounted = root.mount(MountRequest {
        path: "secret".to_owned(),
        r#type: "kv".to_owned(),
        options: [("version".to_owned(), "2".to_owned())].into(),
        ..MountRequest::default()
    });
    mounted.await.map_err(|error| error.to_string())?;
    put(&root, "blue").await?;

    let mut watch = cluster.root_at(standby)?.kv_watch(KvServiceWatchRequest {
        mount: "secret".to_owned(),
        path: "app".to_owned(),
        ..KvServiceWatchRequest::default()
    });
    let current = expect_value(&mut watch, "blue").await?;
    detail(format!(
        "the watch starts with the current state: {current}"
    ));
    let started = Instant::now();
    put(&root, "green").await?;
    let pushed = expect_value(&mut watch, "green").await?;
    detail(format!(
        "a client writes secret/app, and {} ms later the server has pushed {pushed}",
        started.elapsed().as_millis()
    ));
    Ok(())
}

async fn put(client: &Client, color: &str) -> Outcome<()> {
    let written = client.put_secret(PutSecretRequest {
        mount: "secret".to_owned(),
        path: "app".to_owned(),
        data: [("color".to_owned(), color.to_owned())].into(),
        ..PutSecretRequest::default()
    });
    written.await.map(drop).map_err(|error| error.to_string())
}

/// Waits for the next event, checks its value, and describes it.
async fn expect_value(watch: &mut KvWatch, color: &str) -> Outcome<String> {
    loop {
        let message = watch.next().await.map_err(|error| error.to_string())?;
        let Some(event) = message.events.first() else {
            continue;
        };
        let data = String::from_utf8_lossy(event.data());
        return if data.contains(color) {
            Ok(format!("version {}, {data}", event.version))
        } else {
            Err(format!("the watch delivered {data:?} instead of {color}"))
        };
    }
}
