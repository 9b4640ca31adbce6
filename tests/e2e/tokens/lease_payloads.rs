//! An authorized service can read another service's lease payload by ID, in a list and in a watch,
//! through any node and protocol.

use base64::{Engine, engine::general_purpose::STANDARD};
use tenure_client::proto::{CreateTokenRequest, LeaseEventKind, WatchRequest};

use crate::http_client::Http;
use crate::streams::{grant_lease, open_watch, read_events};
use crate::{create_token, run, stable_cluster, token_request};

const READER: &str = r#"
path "sys/leases/payload/db/*" { capabilities = ["read"] }
path "sys/leases/lookup/db" { capabilities = ["list"] }
path "sys/leases/watch/db" { capabilities = ["read"] }
"#;

#[test]
fn authorized_reader_receives_lease_payloads() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let root = cluster.client()?;
        root.write_policy("reader", READER).await?;
        let (owner, _) = create_token(&root, token_request("giver")).await?;
        let request =
            CreateTokenRequest { policies: vec!["reader".to_owned()], ..token_request("reader") };
        let (reader, _) = create_token(&root, request).await?;
        for index in 0..3 {
            let owner = cluster.node((index + 1) % 3)?.client_with_token(&owner);
            let client = cluster.node(index)?.client_with_token(&reader);
            let request =
                WatchRequest { prefix: "db".to_owned(), payloads: true, ..WatchRequest::default() };
            let mut watch = open_watch(client.watch(request)).await?;
            let id = grant_lease(&owner, &format!("db/{index}"), 3600).await?;
            let hidden = grant_lease(&owner, &format!("web/{index}"), 3600).await?;

            let event = read_events(&mut watch, 1).await?.remove(0);
            ensure!(event.kind() == LeaseEventKind::Granted, "{event:?}");
            ensure!(
                event.payload.as_deref() == Some(b"a payload"),
                "the watch returned the wrong payload"
            );
            let read = client.read_lease_payload(&id).await?;
            ensure!(
                read.payload.as_deref() == Some(b"a payload"),
                "the read returned the wrong payload"
            );
            let rejection = client.read_lease_payload(&hidden).await.err();
            let reason = rejection.as_ref().and_then(|error| error.reason());
            ensure!(reason == Some("PERMISSION_DENIED"), "{rejection:?}");
            let listed = client.list_readable_leases("db", 0, "").await?;
            ensure!(listed.leases.iter().any(|lease| lease.lease_id == id), "{listed:?}");

            let mut http = Http::connect(&cluster, index, reader.expose()).await?;
            let path = format!("sys/leases/payload/{id}");
            let response = http.request("GET", &path, "").await?.must_be(200)?;
            let payload = response.text("/data/payload")?;
            ensure!(payload == STANDARD.encode("a payload"), "{payload}");

            owner.revoke_lease(&id).await?;
            let event = read_events(&mut watch, 1).await?.remove(0);
            ensure!(event.kind() == LeaseEventKind::Revoked, "{event:?}");
            let gone = client.read_lease_payload(&id).await.err();
            let reason = gone.as_ref().and_then(|error| error.reason());
            ensure!(reason == Some("LEASE_NOT_FOUND"), "{gone:?}");
        }
        Ok(())
    });
}
