//! Statements in docs/tokens-and-leases.md that no other test covers, checked over HTTP.

use serde_json::{Value, json};
use tenure_tests::server_cluster::ServerOptions;

use crate::{ensure, http_client::Http, run, start};

/// Creates a token for reading a TOTP seed, and checks common questions about its TTL, renewal and
/// revocation.
#[test]
fn what_a_beginner_asks() {
    run("statements::token_ttl_renewal_and_revocation_basics", async |scenario| {
        let cluster = start(scenario, ServerOptions::new(1)?).await?;
        let root = cluster.root();
        let mut admin = Http::to(&cluster, 0, root.expose()).await?;
        let kv = r#"{"type":"kv"}"#;
        admin.ask("POST", "sys/mounts/kv", kv).await?.must_be(204)?;
        let policy =
            json!({"policy": "path \"kv/seed\" { capabilities = [\"create\", \"read\"] }"});
        let path = "sys/policies/acl/totp-server";
        let written = admin.ask("PUT", path, &policy.to_string()).await?;
        written.must_be(204)?;
        let wish = r#"{"policies":["totp-server"],"ttl":"720h"}"#;
        let mut tokens = Vec::new();
        for _ in 0..2 {
            let made = admin.ask("POST", "auth/token/create", wish).await?;
            tokens.push(made.must_be(200)?.text("/auth/client_token")?);
        }
        let mut http = Http::to(&cluster, 0, &tokens[0]).await?;
        let seed = r#"{"seed":"abc"}"#;
        http.ask("PUT", "kv/seed", seed).await?.must_be(204)?;

        // The lookup response has no lease, but the token has a TTL and is renewable.
        let token = json!({ "token": tokens[0] }).to_string();
        let shown = admin.ask("POST", "auth/token/lookup", &token).await?;
        let shown = shown.must_be(200)?.json();
        ensure(
            shown["lease_id"] == ""
                && shown["renewable"] == false
                && shown["lease_duration"] == 0
                && shown["auth"] == Value::Null,
            || shown.to_string(),
        )?;
        let data = &shown["data"];
        let left = data["ttl"].as_i64().unwrap_or_default();
        ensure(
            data["renewable"] == true && (2_591_900..=2_592_000).contains(&left),
            || shown.to_string(),
        )?;
        http.ask("POST", "auth/token/renew-self", "{}")
            .await?
            .must_be(200)?;
        let in_the_path = format!("auth/token/lookup/{}", tokens[0]);
        admin.ask("GET", &in_the_path, "").await?.must_be(404)?;

        // The root token never expires and is not renewable.
        let own = admin.ask("GET", "auth/token/lookup-self", "").await?;
        let own = own.must_be(200)?.json();
        ensure(
            own["data"]["expire_time"] == Value::Null && own["data"]["ttl"] == 0,
            || own.to_string(),
        )?;
        let refused = admin.ask("POST", "auth/token/renew-self", "{}").await?;
        let refused = refused.must_be(400)?;
        ensure(refused.body.contains("lease is not renewable"), || {
            refused.body.clone()
        })?;

        // The seed outlives the token that wrote it.
        admin
            .ask("POST", "auth/token/revoke", &token)
            .await?
            .must_be(204)?;
        http.ask("GET", "kv/seed", "").await?.must_be(403)?;
        let found = http.with(&tokens[1]).ask("GET", "kv/seed", "").await?;
        let found = found.must_be(200)?.text("/data/seed")?;
        ensure(found == "abc", || found)
    });
}

/// After a compromise, one call revokes every token and lease that came from one auth method, and
/// nothing else.
#[test]
fn what_a_login_got_ends_with_its_source() {
    let name = "statements::revoking_an_auth_path_revokes_its_tokens_and_leases";
    run(name, async |scenario| {
        let cluster = start(scenario, ServerOptions::new(1)?).await?;
        let root = cluster.root();
        let mut admin = Http::to(&cluster, 0, root.expose()).await?;
        let user = r#"{"password":"right","token_policies":"service"}"#;
        let proof = r#"{"password":"right"}"#;
        let mut all = Vec::new();
        for method in ["people", "staff"] {
            let (mount, path) = (
                format!("sys/auth/{method}"),
                format!("auth/{method}/users/ann"),
            );
            let kind = r#"{"type":"userpass"}"#;
            admin.ask("POST", &mount, kind).await?.must_be(204)?;
            admin.ask("POST", &path, user).await?.must_be(204)?;
            let login = format!("auth/{method}/login/ann");
            let mut http = Http::to(&cluster, 0, "").await?;
            let made = http.ask("POST", &login, proof).await?.must_be(200)?;
            let token = made.text("/auth/client_token")?;
            let child = http
                .with(&token)
                .ask("POST", "auth/token/create", "{}")
                .await?;
            let child = child.must_be(200)?.text("/auth/client_token")?;
            for (token, is_orphan) in [(token, true), (child, false)] {
                let own = http
                    .with(&token)
                    .ask("GET", "auth/token/lookup-self", "")
                    .await?;
                let own = own.must_be(200)?.json();
                ensure(own["data"]["orphan"] == is_orphan, || own.to_string())?;
                let granted = http.ask("PUT", "sys/leases/grant/app", r#"{"ttl":"1h"}"#);
                let lease = granted.await?.must_be(200)?.text("/lease_id")?;
                all.push((method, token, lease));
            }
        }
        let revoke = "sys/leases/revoke-prefix/auth/people";
        admin.ask("POST", revoke, "").await?.must_be(204)?;
        for (method, token, lease) in &all {
            let (own, looked) = match *method {
                "people" => (403, 400),
                _ => (200, 200),
            };
            let mut http = Http::to(&cluster, 0, token).await?;
            http.ask("GET", "auth/token/lookup-self", "")
                .await?
                .must_be(own)?;
            let lease = json!({ "lease_id": lease }).to_string();
            let found = admin.ask("PUT", "sys/leases/lookup", &lease).await?;
            found.must_be(looked)?;
        }
        Ok(())
    });
}
