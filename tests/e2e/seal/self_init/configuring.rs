//! From the initialization to a configured cluster without a root token.

use base64::{Engine, engine::general_purpose::STANDARD};

use super::*;
use crate::seal::pgp::Holder;
use crate::{ALL_NODES, run};

const DIRECTORY: &str = "directory = \"{root}/files\"";
const FILES: &str = r#"
secrets "apps" { type = "kv" }
policy "app" { policy = "path \"apps/*\" { capabilities = [\"read\"] }" }
"#;
const AUDIT: &str = "audit \"file\" \"log\" { options { file_path = \"{dir}/audit.log\" } }\n";

/// Requests that must run exactly once, or that depend on others.
const SEED_STANZA: &str = r#"
initialize "seed" {
  request "mount" {
    operation = "update"
    path      = "sys/mounts/secret"
    data      = { type = "kv", options = { version = "2" } }
  }
  request "orphan" {
    operation = "update"
    path      = "auth/token/create-orphan"
    data      = { policies = ["admin"], display_name = "orphan" }
  }
  request "child" {
    operation = "update"
    path      = "auth/token/create"
    data      = { display_name = "child-with-root-policy" }
  }
  request "store" {
    operation = "update"
    path      = "secret/data/seed"
    token = {
      eval_source = "response", eval_type = "string", initialize_name = "seed"
      response_name = "orphan", field_selector = ["auth", "client_token"]
    }
    data = { data = {
      policy = {
        eval_source = "request", eval_type = "string", initialize_name = "seed"
        request_name = "orphan", field_selector = ["data", "policies", 0]
      }
      home = { eval_source = "env", eval_type = "string", env_var = "NO_SUCH_VARIABLE" }
    } }
  }
  request "optional" {
    operation     = "update"
    path          = "nowhere/x"
    allow_failure = true
  }
  request "skipped" {
    operation = "delete"
    path      = "sys/mounts/secret"
    when      = false
  }
}
"#;
/// The number of requests that the two stanzas send.
const REQUESTS: usize = 8;

fn full_options(site: &Site, nodes: usize, recovery: &str) -> TestResult<ServerOptions> {
    fs::write(site.root.join("files/main.hcl"), FILES)?;
    let stanzas = format!("{AUDIT}{ADMIN_STANZA}{SEED_STANZA}");
    site.options(nodes, &format!("{DIRECTORY}\n{recovery}"), &stanzas)
}

/// Checks that every request took effect once, that the files are applied, and that only the root
/// token and its children are revoked.
async fn ensure_configured(cluster: &ServerCluster, index: usize) -> TestResult<Http> {
    let mut admin = log_in(cluster, index).await?;
    let tokens = ensure_no_root_token(&mut admin).await?;
    ensure!(tokens == ["token-orphan", "userpass-admin"], "{tokens:?}");
    let seed = admin.request("GET", "secret/data/seed", "").await?.must_be(200)?.json();
    ensure!(seed["data"]["data"] == json!({ "policy": "admin", "home": "" }), "{seed}");
    ensure!(seed["data"]["metadata"]["version"] == 1, "{seed}");
    admin.request("GET", "sys/policies/acl/app", "").await?.must_be(200)?;
    admin.request("GET", "sys/mounts/apps/tune", "").await?.must_be(200)?;
    Ok(admin)
}

#[test]
#[ignore = "system: elections"]
fn three_nodes_configure_themselves_and_keep_their_recovery_keys() {
    run(async |scenario| {
        let site = Site::new(scenario)?;
        let holders = [Holder::new()?, Holder::new()?];
        fs::write(site.root.join("a.asc"), &holders[0].armored)?;
        fs::write(site.root.join("b.b64"), holders[1].base64())?;
        let recovery = "recovery_pgp_keys = [\"{root}/a.asc\", \"{root}/b.b64\"]\n\
                        recovery_threshold = 2";
        site.offer_claim()?;
        let mut cluster = site.spawn(full_options(&site, 3, recovery)?).await?;
        let cluster_id = wait_ready(&cluster, &ALL_NODES).await?;
        ensure_configured(&cluster, 2).await?;

        let audit = fs::read_to_string(cluster.node(0)?.dir.join("audit.log"))?;
        let records = audit.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let by_root: Vec<_> = records
            .filter(|record| record["type"] == "request")
            .filter(|record| record["auth"]["policies"] == json!(["root"]))
            .map(|record| record["request"]["path"].clone())
            .collect();
        ensure!(by_root.contains(&json!("sys/policies/acl/app")), "{by_root:?}");
        ensure!(by_root.last() == Some(&json!("auth/token/revoke-self")), "{by_root:?}");
        let mut written = audit + &fs::read_to_string(site.root.join("claim"))?;
        for log in fs::read_dir(&site.logs)? {
            written += &fs::read_to_string(log?.path())?;
        }
        ensure!(!written.contains("hvs.") && !written.contains(PASSWORD), "a secret is written");

        // The claim has the shares for those without a token, and the cluster for those with one.
        let claim = site.claim()?;
        ensure!(claim["state"] == "initialized" && claim["cluster_id"] == *cluster_id, "{claim}");
        // A claim that is replaced with an empty one gets the shares again.
        let mut admin = log_in(&cluster, 0).await?;
        wait_for_three_voters(&mut admin).await?;
        site.offer_claim()?;
        cluster.restart(2).await?;
        let again = site.wait_for_claim_state("initialized").await?;
        ensure!(again["recovery_keys"] == claim["recovery_keys"], "{again}");
        let backup = admin.request("GET", "sys/rotate/recovery/backup", "").await?.must_be(200)?;
        let body = json!({ "secret_shares": 1, "secret_threshold": 1 }).to_string();
        let started = admin.request("POST", "sys/rekey-recovery-key/init", &body).await?;
        let nonce = started.must_be(200)?.text("/nonce")?;
        for (index, holder) in holders.iter().enumerate() {
            let entry = &claim["recovery_keys"][index];
            ensure!(entry["pgp_fingerprint"] == *holder.fingerprint(), "{entry}");
            let stored = backup.text(&format!("/data/keys_base64/{}/0", holder.fingerprint()))?;
            ensure!(entry["share_base64"] == *stored, "{backup:?}");
            let share = STANDARD.encode(holder.decrypt_share(&entry["share_base64"])?);
            let body = json!({ "key": share, "nonce": nonce }).to_string();
            let update = admin.request("POST", "sys/rekey-recovery-key/update", &body).await?;
            ensure!((update.json()["complete"] == true) == (index == 1), "{update:?}");
        }

        // After a rekey, neither place offers the outdated shares.
        let backup = admin.request("GET", "sys/rotate/recovery/backup", "").await?;
        ensure!(backup.status != 200, "{backup:?}");
        Ok(wait_until("the claim has no shares", WAIT_TIMEOUT, async || {
            ensure!(site.claim()?["recovery_keys"] == json!([]), "it has");
            Ok(())
        })
        .await?)
    });
}

#[test]
#[ignore = "system: elections"]
fn a_crash_at_any_step_ends_in_a_configured_cluster() {
    run(async |scenario| {
        let site = Site::new(scenario)?;
        let mut cluster = site.spawn(full_options(&site, 1, WAIVED)?).await?;
        cluster.node_mut(0)?.kill();
        site.offer_claim()?;
        let mut steps = vec![
            ("self_init::before_claim", 0),
            ("self_init::after_claim", 0),
            ("init::after_bootstrap", 0),
            // The claim is written again, with the cluster's ID.
            ("self_init::before_claim", 0),
            ("self_init::after_claim", 0),
            ("init::before_commit", 0),
            ("init::after_commit", 0),
            ("self_init::before_request", 0),
            ("self_init::after_request", 0),
        ];
        // Each start repeats the interrupted request, and crashes after the next one.
        steps.extend([("self_init::after_request", 1); REQUESTS - 1]);
        steps.extend([
            ("self_init::before_apply", 0),
            ("self_init::after_write", 0),
            ("self_init::before_revoke", 0),
            ("self_init::after_revoke", 0),
        ]);
        for (failpoint, skipped) in steps {
            crash_founder_at(&mut cluster, failpoint, skipped)?;
        }
        cluster.restart(0).await?;
        let cluster_id = wait_ready(&cluster, &[0]).await?;
        let mut admin = ensure_configured(&cluster, 0).await?;
        let claim = site.claim()?;
        ensure!(claim["cluster_id"] == *cluster_id, "{claim}");
        ensure!(claim["recovery_keys"] == json!([]), "{claim}");

        // A configured cluster ignores the files, even if they are invalid.
        admin.request("DELETE", "sys/policies/acl/app", "").await?.must_be(204)?;
        fs::write(site.root.join("files/main.hcl"), "{{")?;
        cluster.restart(0).await?;
        wait_ready(&cluster, &[0]).await?;
        let mut admin = log_in(&cluster, 0).await?;
        admin.request("GET", "sys/policies/acl/app", "").await?.must_be(404)?;
        Ok(())
    });
}

#[test]
#[ignore = "system: elections"]
fn another_leader_finishes_once_the_configuration_is_fixed() {
    run(async |scenario| {
        let site = Site::new(scenario)?;
        // Only a cluster can tell that the mount does not exist.
        let late = "initialize \"late\" { request \"write\" {\n operation = \"update\"\n\
                    path = { eval_source = \"file\", eval_type = \"string\", path = \"{dir}/../path\" }\n\
                    data = { data = { a = \"b\" } }\n} }\n";
        fs::write(site.root.join("path"), "misspelled/data/late")?;
        let mut options = full_options(&site, 3, WAIVED)?;
        options.extra_config += late;
        site.offer_claim()?;
        let mut cluster = site.spawn(options).await?;
        wait_for_problem(&cluster, 0, "initialize request \"late.write\" failed").await?;
        cluster.node(0)?.wait_for_log("misspelled/data/late").await?;
        let mut admin = log_in(&cluster, 0).await?;
        wait_for_three_voters(&mut admin).await?;
        admin.request("POST", "auth/token/revoke-self", "").await?.must_be(204)?;
        for index in ALL_NODES {
            let mut http = Http::connect(&cluster, index, "").await?;
            wait_until("the node is unsealed", WAIT_TIMEOUT, async || {
                ensure!(!cluster.node(index)?.status().await?.sealed, "it is sealed");
                Ok(())
            })
            .await?;
            let health =
                http.request("GET", "sys/health?standbyok=true", "").await?.must_be(503)?;
            ensure!(!health.body.contains("misspelled"), "{health:?}");
            ensure!(
                cluster.node(index)?.health("tenure.ready").await? == Health::NotServing,
                "ready"
            );
        }

        lose_volume(&mut cluster, 0)?;
        fs::write(site.root.join("path"), "secret/data/late")?;
        wait_ready(&cluster, &[1, 2]).await?;
        let mut admin = ensure_configured(&cluster, 1).await?;
        admin.request("GET", "secret/data/late", "").await?.must_be(200)?;
        cluster.restart(0).await?;
        wait_ready(&cluster, &ALL_NODES).await.map(drop)
    });
}

#[test]
#[ignore = "system: elections"]
fn invalid_input_is_found_before_the_claim_is_consumed() {
    run(async |scenario| {
        let site = Site::new(scenario)?;
        let recovery = "recovery_pgp_keys = [\"{root}/key\"]\nrecovery_threshold = 1";
        let mut options = full_options(&site, 1, recovery)?;
        options.extra_config += "initialize \"last\" { request \"x\" {\n operation = \"read\"\n\
            path = { eval_source = \"file\", eval_type = \"string\", path = \"{dir}/../path\" }\n} }\n";
        fs::write(site.root.join("path"), "sys/replication/status")?;
        fs::remove_file(site.root.join("password"))?;
        fs::write(site.root.join("files/typo.hcl"), "polcy \"a\" {}")?;
        fs::write(site.root.join("key"), "not a key")?;
        site.offer_claim()?;
        let cluster = site.spawn(options).await?;
        let key = Holder::new()?.binary;
        for (reported, logged, file, fixed) in [
            ("request \"admin.user\" is invalid", "/password", "password", PASSWORD.as_bytes()),
            ("request \"last.x\" is invalid", "is not supported", "path", b"sys/mounts"),
            ("files are invalid", "typo.hcl:1", "files/typo.hcl", b""),
            ("recovery_pgp_keys: key number 1", "key number 1", "key", &key),
        ] {
            wait_until_blocked(&cluster, reported).await?;
            cluster.node(0)?.wait_for_log(logged).await?;
            ensure!(site.claim()?.is_null(), "{reported}: the claim is consumed");
            fs::write(site.root.join(file), fixed)?;
        }
        wait_ready(&cluster, &[0]).await?;
        ensure_configured(&cluster, 0).await?;
        let problems = cluster.node(0)?.status().await?.problems;
        ensure!(!problems.iter().any(|problem| problem.kind.contains("self_init")), "{problems:?}");
        Ok(())
    });
}

#[test]
#[ignore = "system: elections"]
fn a_snapshot_of_a_pending_cluster_is_configured_when_it_is_restored() {
    run(async |scenario| {
        let site = Site::new(scenario)?;
        // The limit would reject the last request, and then the revocation of the root token.
        let limited = r#"initialize "limited" {
          request "quota" {
            operation = "update"
            path      = "sys/quotas/rate-limit/tokens"
            data      = { path = "auth/token/", rate = 1, interval = "1h" }
          }
          request "first"  { operation = "read", path = "auth/token/lookup-self" }
          request "second" { operation = "read", path = "auth/token/lookup-self" }
          request "last" {
            operation = "update"
            path      = "sys/mounts/apps"
            data      = { type = { eval_source = "file", eval_type = "string", path = "{root}/type" } }
          }
        }"#;
        fs::write(site.root.join("type"), "unknown")?;
        site.offer_claim()?;
        let stanzas = format!("{ADMIN_STANZA}{limited}");
        let cluster = site.spawn(site.options(1, WAIVED, &stanzas)?).await?;
        let failing = "\"limited.last\" failed";
        wait_for_problem(&cluster, 0, failing).await?;
        let snapshot = log_in(&cluster, 0).await?.download("/v1/sys/storage/raft/snapshot").await?;
        fs::write(site.root.join("type"), "kv")?;
        wait_ready(&cluster, &[0]).await?;

        fs::write(site.root.join("type"), "unknown")?;
        let mut admin = log_in(&cluster, 0).await?;
        admin.upload("POST", "/v1/sys/storage/raft/snapshot", &snapshot).await?.must_be(204)?;
        wait_for_problem(&cluster, 0, failing).await?;
        cluster.node(0)?.wait_health("tenure.ready", Health::NotServing).await?;
        fs::write(site.root.join("type"), "kv")?;
        wait_ready(&cluster, &[0]).await?;
        let mut admin = log_in(&cluster, 0).await?;
        admin.request("GET", "sys/mounts/apps/tune", "").await?.must_be(200)?;
        Ok(())
    });
}

#[test]
#[ignore = "system: elections"]
fn the_warnings_of_files_and_requests_are_logged() {
    run(async |scenario| {
        let site = Site::new(scenario)?;
        fs::write(site.root.join("files/main.hcl"), r#"group "a" { policies = ["misspelled"] }"#)?;
        let stanza = r#"initialize "wrapped" {
          request "root" {
            operation = "update"
            path      = "auth/token/create-orphan"
            headers   = { "X-Vault-Wrap-TTL" = ["60"] }
          }
          request "unknown" {
            operation = "update"
            path      = "auth/token/create"
            data      = { policies = ["absent"] }
          }
        }
        "#;
        site.offer_claim()?;
        let keys = format!("{DIRECTORY}\nwaive_recovery_keys = true");
        let cluster =
            site.spawn(site.options(1, &keys, &format!("{ADMIN_STANZA}{stanza}"))?).await?;
        for text in ["created an orphan root token", "returned a warning", "will not exist"] {
            cluster.node(0)?.wait_for_log(text).await?;
        }
        Ok(())
    });
}
