//! The driver's operations on tokens, leases and the seal.

use serde_json::{Value, json};
use tenure_client::{Client, Secret, proto, proto_duration};

use super::{Outcome, seconds, text};

pub(super) async fn call(client: &Client, request: &Value) -> Outcome<Value> {
    let [operation, id] = ["op", "id"].map(|name| text(request, name));
    let token = Secret::new(text(request, "token"));
    let ttl = seconds(request, "ttl").and_then(proto_duration);
    let increment = seconds(request, "increment");
    // The Rust methods take the request message, so their caller chooses the request ID.
    let request_id = std::time::UNIX_EPOCH.elapsed()?.as_nanos().to_string();

    Ok(match operation.as_str() {
        "token_create" => {
            let policies = serde_json::from_value(request["policies"].clone())?;
            let auth = client
                .create_token(proto::CreateTokenRequest {
                    policies,
                    ttl,
                    request_id,
                    ..Default::default()
                })
                .await?;
            json!({"token": auth.client_token, "accessor": auth.accessor, "ttl": whole(auth.lease_duration)})
        }
        "token_lookup" => {
            let info = client.lookup_token(&token).await?;
            json!({
                "accessor": info.accessor,
                "policies": info.policies,
                "ttl": whole(info.ttl),
                "ancestor_expire_time": info.ancestor_expire_time.map(|time| time.seconds),
            })
        }
        "token_renew" => {
            json!({"ttl": whole(client.renew_token(&token, increment).await?.lease_duration)})
        }
        "token_revoke" => json!({"warnings": client.revoke_token(&token).await?}),
        "token_revoke_accessor" => {
            json!({"warnings": client.revoke_accessor(&text(request, "accessor")).await?})
        }
        "token_revoke_self" => client.revoke_self().await.map(|_| json!({}))?,
        "lease_grant" => {
            let path = text(request, "path");
            let lease = client
                .grant_lease(proto::GrantLeaseRequest {
                    path,
                    ttl,
                    request_id,
                    ..Default::default()
                })
                .await?;
            json!({"id": lease.lease_id, "ttl": whole(lease.lease_duration)})
        }
        "lease_lookup" => {
            let lease = client.lookup_lease(&id).await?;
            json!({"id": lease.lease_id, "ttl": whole(lease.ttl)})
        }
        "lease_payload" => {
            let payload = client.read_lease_payload(&id).await?.payload;
            json!({"payload": payload.map(String::from_utf8).transpose()?})
        }
        "lease_renew" => {
            json!({"ttl": whole(client.renew_lease(&id, increment).await?.lease_duration)})
        }
        "lease_revoke" => client.revoke_lease(&id).await.map(|()| json!({}))?,
        "lease_list" => json!({"ids": list_leases(client, &text(request, "prefix")).await?}),
        "seal_status" => {
            let status = client.seal_status().await?;
            json!({"initialized": status.initialized, "sealed": status.sealed})
        }
        "init" => {
            let [shares, threshold] =
                ["shares", "threshold"].map(|name| serde_json::from_value(request[name].clone()));
            let keys = client.init(shares?, threshold?).await?;
            let shares = Value::from_iter(keys.shares.iter().map(hex::encode));
            json!({"shares": shares, "root_token": keys.root_token.expose()})
        }
        "unseal" => {
            json!({"sealed": client.unseal(&hex::decode(text(request, "share"))?).await?.sealed})
        }
        "seal" => client.seal().await.map(|()| json!({}))?,
        _ => return Err(format!("unknown operation {operation:?}").into()),
    })
}

pub(super) fn lease_event(event: &proto::LeaseEvent) -> Value {
    let id = match &event.subject {
        Some(proto::lease_event::Subject::LeaseId(id)) => id,
        _ => "",
    };

    json!({"id": id, "kind": event.kind().as_str_name().trim_start_matches("LEASE_EVENT_KIND_")})
}

async fn list_leases(client: &Client, prefix: &str) -> Outcome<Vec<String>> {
    let (mut ids, mut page_token) = (Vec::new(), String::new());

    loop {
        let page = client.list_leases(prefix, 0, &page_token).await?;
        ids.extend(page.leases.into_iter().map(|lease| lease.lease_id));

        page_token = page.next_page_token;
        if page_token.is_empty() {
            return Ok(ids);
        }
    }
}

fn whole(duration: Option<proto::Duration>) -> Option<i64> {
    duration.map(|duration| duration.seconds)
}
