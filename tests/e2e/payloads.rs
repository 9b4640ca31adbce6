//! An authorized service can read another service's lease payload by ID, in a list and in a watch,
//! through any node and protocol.

use base64::{Engine, engine::general_purpose::STANDARD};
use tenure_client::proto::{CreateTokenRequest, LeaseEventKind, WatchRequest};

use crate::http_client::Http;
use crate::streams::{events, granted, opened};
use crate::{ensure, make, run, text, three, wish};

const READER: &str = r#"
path "sys/leases/payload/db/*" { capabilities = ["read"] }
path "sys/leases/lookup/db" { capabilities = ["list"] }
path "sys/leases/watch/db" { capabilities = ["read"] }
"#;

#[test]
fn what_is_on_lease_reaches_who_may_read_it() {
    run("payloads::authorized_reader_receives_lease_payloads", async |scenario| {
        let cluster = three(scenario).await?;
        let root = cluster.client()?;
        root.write_policy("reader", READER).await.map_err(text)?;
        let (giver, _) = make(&root, wish("giver")).await?;
        let request = CreateTokenRequest {
            policies: vec!["reader".to_owned()],
            ..wish("reader")
        };
        let (reader, _) = make(&root, request).await?;
        for index in 0..3 {
            let giver = cluster.node((index + 1) % 3)?.client_of(&giver);
            let client = cluster.node(index)?.client_of(&reader);
            let request = WatchRequest {
                prefix: "db".to_owned(),
                payloads: true,
                ..WatchRequest::default()
            };
            let mut watch = opened(client.watch(request)).await?;
            let id = granted(&giver, &format!("db/{index}"), 3600).await?;
            let hidden = granted(&giver, &format!("web/{index}"), 3600).await?;

            let event = events(&mut watch, 1).await?.remove(0);
            ensure(event.kind() == LeaseEventKind::Granted, || {
                format!("{event:?}")
            })?;
            ensure(event.payload.as_deref() == Some(b"a payload"), || {
                "the watch returned the wrong payload".into()
            })?;
            let read = client.read_lease_payload(&id).await.map_err(text)?;
            ensure(read.payload.as_deref() == Some(b"a payload"), || {
                "the read returned the wrong payload".into()
            })?;
            let refused = client.read_lease_payload(&hidden).await.err();
            let reason = refused.as_ref().and_then(|error| error.reason());
            ensure(reason == Some("PERMISSION_DENIED"), || {
                format!("{refused:?}")
            })?;
            let listed = client
                .list_readable_leases("db", 0, "")
                .await
                .map_err(text)?;
            ensure(
                listed.leases.iter().any(|lease| lease.lease_id == id),
                || format!("{listed:?}"),
            )?;

            let mut http = Http::to(&cluster, index, reader.expose()).await?;
            let path = format!("sys/leases/payload/{id}");
            let shown = http.ask("GET", &path, "").await?.must_be(200)?;
            let payload = shown.text("/data/payload")?;
            ensure(payload == STANDARD.encode("a payload"), || payload)?;

            giver.revoke_lease(&id).await.map_err(text)?;
            let event = events(&mut watch, 1).await?.remove(0);
            ensure(event.kind() == LeaseEventKind::Revoked, || {
                format!("{event:?}")
            })?;
            let gone = client.read_lease_payload(&id).await.err();
            let reason = gone.as_ref().and_then(|error| error.reason());
            ensure(reason == Some("LEASE_NOT_FOUND"), || format!("{gone:?}"))?;
        }
        Ok(())
    });
}
