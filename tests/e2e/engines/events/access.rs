//! Tests who may subscribe and which events they receive, also after their access changes.

use std::time::Duration;

use tenure_client::proto::CreateTokenRequest;
use tenure_tests::server_cluster::{WAIT_TIMEOUT, wait_until};
use tenure_tests::time_bound;
use tokio::time::timeout;

use super::{HANDSHAKE, POLICY, Socket, TARGET, put, set_up, token_request};
use crate::http_client::Http;
use crate::operations::audit::{audit_log_path, options_with_file_device, read_records};
use crate::{ALL_NODES, TestResult, create_token, run, single_node, stable_cluster, start};

#[test]
#[ignore = "system: real time"]
fn access_changes_apply_to_open_subscriptions_on_every_node() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let (root, token) = (cluster.client()?, set_up(&cluster).await?);
        let (revoked, _) = create_token(&root, token_request(3600)).await?;
        put(&cluster, "app/before").await?;
        let (mut sockets, mut revoked_sockets) = (Vec::new(), Vec::new());
        for node in ALL_NODES {
            sockets.push(Socket::open(&cluster, node, &token).await?);
            revoked_sockets.push(Socket::open(&cluster, node, &revoked).await?);
        }
        root.revoke_token(&revoked).await?;
        put(&cluster, "other/a").await?;
        put(&cluster, "app/a").await?;
        for socket in revoked_sockets {
            socket.expect_close(1008, "INVALID_TOKEN").await?;
        }
        for socket in &mut sockets {
            socket.expect_event("app/a").await?;
        }

        // Each write directly follows the policy change, before a periodic check could notice it.
        for (allowed, denied) in [("other", "app"), ("app", "other")].repeat(3) {
            root.write_policy("subscriber", &POLICY.replace("app", allowed)).await?;
            put(&cluster, &format!("{denied}/a")).await?;
            put(&cluster, &format!("{allowed}/a")).await?;
            for socket in &mut sockets {
                socket.expect_event(&format!("{allowed}/a")).await?;
            }
        }

        // No secret changes from here on, so only the loss of access can close the sockets.
        root.delete_policy("subscriber").await?;
        for socket in sockets {
            let closed = socket.expect_close(1008, "PERMISSION_DENIED");
            timeout(time_bound(Duration::from_secs(2)), closed).await??;
        }
        root.write_policy("subscriber", POLICY).await?;
        let (expiring, _) = create_token(&root, token_request(5)).await?;
        Socket::open(&cluster, 0, &expiring).await?.expect_close(1008, "INVALID_TOKEN").await
    });
}

#[test]
#[ignore = "system: real time"]
fn invalid_handshakes_are_rejected() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let (root, token) = (cluster.client()?, set_up(&cluster).await?);
        let limited = CreateTokenRequest { num_uses: Some(5), ..token_request(3600) };
        let (limited, _) = create_token(&root, limited).await?;
        let token = token.expose();
        let valid = format!("{HANDSHAKE}x-vault-token: {token}\r\n");
        let with = |header: &str| format!("{valid}{header}\r\n");
        let without_token = |header: &str| format!("{HANDSHAKE}{header}\r\n");
        for (target, headers, status) in [
            (TARGET.to_owned(), HANDSHAKE.to_owned(), 403),
            (format!("{TARGET}&token={token}"), HANDSHAKE.to_owned(), 403),
            (TARGET.to_owned(), without_token(&format!("cookie: token={token}")), 403),
            (TARGET.to_owned(), without_token(&format!("sec-websocket-protocol: {token}")), 403),
            (TARGET.to_owned(), valid.replace(token, limited.expose()), 403),
            (TARGET.to_owned(), with("origin: https://other.test"), 403),
            (TARGET.to_owned(), with("origin: null"), 403),
            (TARGET.to_owned(), with("x-vault-wrap-ttl: 60"), 400),
            (TARGET.to_owned(), with("x-vault-namespace: team"), 403),
            (TARGET.to_owned(), format!("x-vault-token: {token}\r\n"), 400),
            (TARGET.to_owned(), valid.replace("version: 13", "version: 8"), 400),
            (TARGET.replace("kv*", "*"), valid.clone(), 403),
            (TARGET.replace("kv*", "kv-v3/*"), valid.clone(), 400),
            (TARGET.replace("true", "false"), valid.clone(), 400),
            (format!("{TARGET}&filter=a"), valid.clone(), 400),
        ] {
            let mut http = Http::connect(&cluster, 0, "").await?;
            let response = http.send("GET", &target, &headers, "").await?;
            ensure!(response.status == status, "{target} {headers}: {response:?}");
            // The connection has not been upgraded.
            http.request("GET", "sys/health", "").await?.must_be(200)?;
        }
        let bearer = without_token(&format!("authorization: Bearer {token}"));
        for headers in [with("origin: https://a"), bearer] {
            let request = format!("GET {TARGET} HTTP/1.1\r\nhost: a\r\n{headers}\r\n");
            let mut http = Http::connect(&cluster, 0, "").await?;
            http.send_raw(request.as_bytes(), true).await?.must_be(101)?;
        }
        Ok(())
    });
}

#[test]
#[ignore = "system: real time"]
fn opening_and_closing_are_audited() {
    run(async |scenario| {
        let cluster = start(scenario, options_with_file_device(1)?).await?;
        let (token, log) = (set_up(&cluster).await?, audit_log_path(&cluster, 0)?);
        let expect_records = async |expected: &[&str]| {
            let mut records = read_records(&log)?;
            records.retain(|one| one["request"]["path"] == "sys/events/subscribe/kv*");
            let types: Vec<_> = records.iter().filter_map(|one| one["type"].as_str()).collect();
            ensure!(types == expected, "{records:?}");
            for record in &records {
                let request = &record["request"];
                let is_linked = request["id"] == records[0]["request"]["id"];
                ensure!(is_linked && request["operation"] == "read", "{record}");
                ensure!(!record.to_string().contains(token.expose()), "{record}");
            }
            TestResult::Ok(())
        };
        let socket = Socket::open(&cluster, 0, &token).await?;
        expect_records(&["request", "response"]).await?;
        drop(socket);
        let is_closed = async || expect_records(&["request", "response", "response"]).await;
        Ok(wait_until("the close is audited", WAIT_TIMEOUT, is_closed).await?)
    });
}
