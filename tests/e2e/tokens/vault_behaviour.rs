//! Vault's documented token and lease behaviour that no other test covers, checked over HTTP.

use serde_json::{Value, json};
use tenure_tests::server_cluster::ServerOptions;

use crate::{http_client::Http, run, start};

/// Creates a token for reading a TOTP seed, and checks the documented behaviour of its TTL, renewal
/// and revocation.
#[test]
fn token_ttl_renewal_and_revocation_basics() {
    run(async |scenario| {
        let cluster = start(scenario, ServerOptions::new(1)?).await?;
        let root = cluster.root();
        let mut admin = Http::connect(&cluster, 0, root.expose()).await?;
        let kv = r#"{"type":"kv"}"#;
        admin.request("POST", "sys/mounts/kv", kv).await?.must_be(204)?;
        let policy =
            json!({"policy": "path \"kv/seed\" { capabilities = [\"create\", \"read\"] }"});
        let path = "sys/policies/acl/totp-server";
        let written = admin.request("PUT", path, &policy.to_string()).await?;
        written.must_be(204)?;
        let request_body = r#"{"policies":["totp-server"],"ttl":"720h"}"#;
        let mut tokens = Vec::new();
        for _ in 0..2 {
            let created = admin.request("POST", "auth/token/create", request_body).await?;
            tokens.push(created.must_be(200)?.text("/auth/client_token")?);
        }
        let mut http = Http::connect(&cluster, 0, &tokens[0]).await?;
        let seed = r#"{"seed":"abc"}"#;
        http.request("PUT", "kv/seed", seed).await?.must_be(204)?;

        // The lookup response has no lease, but the token has a TTL and is renewable.
        let token = json!({ "token": tokens[0] }).to_string();
        let response = admin.request("POST", "auth/token/lookup", &token).await?;
        let response = response.must_be(200)?.json();
        ensure!(
            response["lease_id"] == ""
                && response["renewable"] == false
                && response["lease_duration"] == 0
                && response["auth"] == Value::Null,
            "{response}"
        );
        let data = &response["data"];
        let ttl = data["ttl"].as_i64().unwrap_or_default();
        ensure!(data["renewable"] == true && (2_591_900..=2_592_000).contains(&ttl), "{response}");
        http.request("POST", "auth/token/renew-self", "{}").await?.must_be(200)?;
        let token_in_path = format!("auth/token/lookup/{}", tokens[0]);
        admin.request("GET", &token_in_path, "").await?.must_be(404)?;

        // The root token never expires and is not renewable.
        let root_info = admin.request("GET", "auth/token/lookup-self", "").await?;
        let root_info = root_info.must_be(200)?.json();
        ensure!(
            root_info["data"]["expire_time"] == Value::Null && root_info["data"]["ttl"] == 0,
            "{root_info}"
        );
        let rejected = admin.request("POST", "auth/token/renew-self", "{}").await?;
        let rejected = rejected.must_be(400)?;
        ensure!(rejected.body.contains("lease is not renewable"), "{}", rejected.body);

        // The seed outlives the token that wrote it.
        admin.request("POST", "auth/token/revoke", &token).await?.must_be(204)?;
        http.request("GET", "kv/seed", "").await?.must_be(403)?;
        let found = http.with_token(&tokens[1]).request("GET", "kv/seed", "").await?;
        let found = found.must_be(200)?.text("/data/seed")?;
        ensure!(found == "abc", "{found}");
        Ok(())
    });
}

/// After a compromise, one call revokes every token and lease that came from one auth method, and
/// nothing else.
#[test]
fn revoking_an_auth_path_revokes_its_tokens_and_leases() {
    run(async |scenario| {
        let cluster = start(scenario, ServerOptions::new(1)?).await?;
        let root = cluster.root();
        let mut admin = Http::connect(&cluster, 0, root.expose()).await?;
        let user = r#"{"password":"right","token_policies":"service"}"#;
        let credentials = r#"{"password":"right"}"#;
        let mut issued = Vec::new();
        for method in ["people", "staff"] {
            let (mount, path) = (format!("sys/auth/{method}"), format!("auth/{method}/users/ann"));
            let kind = r#"{"type":"userpass"}"#;
            admin.request("POST", &mount, kind).await?.must_be(204)?;
            admin.request("POST", &path, user).await?.must_be(204)?;
            let login = format!("auth/{method}/login/ann");
            let mut http = Http::connect(&cluster, 0, "").await?;
            let created = http.request("POST", &login, credentials).await?.must_be(200)?;
            let token = created.text("/auth/client_token")?;
            let child = http.with_token(&token).request("POST", "auth/token/create", "{}").await?;
            let child = child.must_be(200)?.text("/auth/client_token")?;
            for (token, is_orphan) in [(token, true), (child, false)] {
                let own =
                    http.with_token(&token).request("GET", "auth/token/lookup-self", "").await?;
                let own = own.must_be(200)?.json();
                ensure!(own["data"]["orphan"] == is_orphan, "{own}");
                let granted = http.request("PUT", "sys/leases/grant/app", r#"{"ttl":"1h"}"#);
                let lease = granted.await?.must_be(200)?.text("/lease_id")?;
                issued.push((method, token, lease));
            }
        }
        let revoke = "sys/leases/revoke-prefix/auth/people";
        admin.request("POST", revoke, "").await?.must_be(204)?;
        for (method, token, lease) in &issued {
            let (own, lease_status) = match *method {
                "people" => (403, 400),
                _ => (200, 200),
            };
            let mut http = Http::connect(&cluster, 0, token).await?;
            http.request("GET", "auth/token/lookup-self", "").await?.must_be(own)?;
            let lease = json!({ "lease_id": lease }).to_string();
            let found = admin.request("PUT", "sys/leases/lookup", &lease).await?;
            found.must_be(lease_status)?;
        }
        Ok(())
    });
}
