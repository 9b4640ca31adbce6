//! The agent and the Rust SDK log in by certificate and by JWT, and pick up rotated files.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rcgen::{KeyPair, PKCS_ED25519, SigningKey};
use tenure_client::AuthMethod;
use tenure_tests::server_cluster::wait_until;

use super::*;
use crate::agent::{Agent, wait_for_new_content};
use crate::{TestResult, run, single_node};

/// Enables the jwt auth method with the role `app`, and writes `orders.jwt` and `search.jwt`.
async fn enable_jwt(cluster: &ServerCluster, dir: &Path) -> TestResult {
    let key = KeyPair::generate_for(&PKCS_ED25519)?;
    write(cluster, "sys/auth/jwt", json!({"type": "jwt"})).await?;
    let config =
        json!({"jwt_validation_pubkeys": [key.public_key_pem()], "jwt_supported_algs": "EdDSA"});
    write(cluster, "auth/jwt/config", config).await?;
    let role = json!({
        "role_type": "jwt", "user_claim": "sub", "bound_audiences": "tenure", "token_ttl": "1h",
        "claim_mappings": {"sub": "common_name"},
    });
    write(cluster, "auth/jwt/role/app", role).await?;
    let now = std::time::UNIX_EPOCH.elapsed()?.as_secs();
    for name in ["orders", "search"] {
        let claims = json!({"sub": name, "aud": "tenure", "iat": now, "exp": now + 3_600});
        let parts = [json!({"alg": "EdDSA"}), claims];
        let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = URL_SAFE_NO_PAD.encode(key.sign(signed.as_bytes())?);
        let jwt = format!("{signed}.{signature}\n");
        std::fs::write(dir.join(format!("{name}.jwt")), jwt)?;
    }
    Ok(())
}

/// Replaces the files `current.*` with those of `name`, one after the other.
fn install(certificates: &Certificates, name: &str) -> TestResult {
    let script = format!("for e in crt key jwt; do cp {name}.$e new; mv new current.$e; done");
    certificates.run(&script).map(drop)
}

async fn expect_name(client: &Client, name: &str) -> TestResult {
    wait_until(&format!("the token belongs to {name}"), CALL_TIMEOUT, async || {
        let meta = client.lookup_self().await?.meta;
        ensure!(meta["common_name"] == name, "{meta:?}");
        Ok(())
    })
    .await?;
    Ok(())
}

async fn check_sessions(cluster: &ServerCluster, certificates: &Certificates) -> TestResult {
    let file = |name: &str| certificates.dir.path().join(name);
    for method in [
        AuthMethod::cert_with_files("app", file("current.crt"), file("current.key")),
        AuthMethod::jwt_with_token_file("app", file("current.jwt")),
    ] {
        install(certificates, "orders")?;
        let client = cluster.client()?.with_deadline(CALL_TIMEOUT);
        let client = client.session(method).await?.client();
        install(certificates, "search")?;
        client.renew_self(None).await?;
        expect_name(&client, "orders").await?;
        client.revoke_self().await?;
        expect_name(&client, "search").await?;
        client.renew_self(None).await?;
    }
    Ok(())
}

#[test]
#[ignore = "system: real time"]
fn sessions_and_agents_log_in_with_rotated_files() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let certificates = Certificates::trusted_by(&cluster).await?;
        let dir = certificates.dir.path();
        enable_jwt(&cluster, dir).await?;
        check_sessions(&cluster, &certificates).await?;

        for (method, settings) in [
            ("cert", r#"client_cert = "@.crt" client_key = "@.key" reload_period = "100ms""#),
            ("jwt", r#"path = "@.jwt" role = "app""#),
        ] {
            install(&certificates, "orders")?;
            let sink = dir.join(format!("{method}.token"));
            let settings = settings.replace('@', &dir.join("current").to_string_lossy());
            let config = format!(
                r#"auto_auth {{
                  enable_reauth_on_new_credentials = true
                  method "{method}" {{ config = {{ {settings} }} }}
                  sink "file" {{ config = {{ path = {sink:?} }} }}
                }}"#
            );
            let agent = Agent::start(scenario, &cluster, method, &config)?;
            let mut token = String::new();
            for (count, name) in [(1, "orders"), (2, "search")] {
                if count > 1 {
                    install(&certificates, name)?;
                }
                token = wait_for_new_content(&sink, &token).await?;
                let client = cluster.client()?.with_token(Secret::new(token.as_str()));
                expect_name(&client?, name).await?;
                agent.wait_for_log("renewed auth token", count).await?;
                let is_kept = dir.join("current.jwt").exists();
                assert_eq!(is_kept, method == "cert", "a JWT is removed after its login");
            }
            agent.stop()?;
        }
        Ok(())
    });
}
