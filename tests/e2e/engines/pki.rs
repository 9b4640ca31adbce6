//! Issuing certificates on a cluster. The examples in docs/secrets/pki.md cover a single node.

use std::{
    collections::BTreeSet,
    fs::{read, read_dir},
    path::PathBuf,
};

use serde_json::json;
use tenure_tests::server_cluster::{WAIT_TIMEOUT, wait_until};

use crate::{http_client::Http, other_nodes_of, run, single_node, stable_cluster};

#[test]
fn standby_issues_unstored_certificates_itself() {
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        let (active, root) = (cluster.wait_active().await?, cluster.root());
        let [standby, _] = other_nodes_of(active);
        let mut http = Http::connect(&cluster, standby, root.expose()).await?;
        // P-384 is used in the compute pool, and P-256 inline.
        let ca = |name: &str, bits: u32| json!({"common_name": name, "issuer_name": name, "key_type": "ec", "key_bits": bits});
        let role = |no_store: bool| json!({"key_type": "ec", "ttl": "1h", "no_store": no_store});
        for (path, body, status) in [
            ("sys/mounts/pki", json!({"type": "pki"}), 204),
            ("pki/root/generate/internal", ca("fast", 256), 200),
            ("pki/root/generate/internal", ca("slow", 384), 200),
            ("pki/roles/stored", role(false), 200),
            ("pki/roles/unstored", role(true), 200),
        ] {
            http.request("POST", path, &body.to_string()).await?.must_be(status)?;
        }

        // A standby decides from its local state whether to forward. A read makes it catch up.
        http.request("GET", "pki/roles/unstored", "").await?.must_be(200)?;

        // With this header, a standby redirects what it cannot serve itself.
        let headers =
            format!("x-vault-token: {}\r\nx-vault-no-request-forwarding: true\r\n", root.expose());
        let body = r#"{"common_name":"localhost"}"#;
        for issuer in ["fast", "slow"] {
            for (role, status) in [("unstored", 200), ("stored", 307)] {
                let path = format!("/v1/pki/issuer/{issuer}/issue/{role}");
                http.send("POST", &path, &headers, body).await?.must_be(status)?;
            }
        }
        let stored = http.request("POST", "pki/issuer/slow/issue/stored", body).await?;
        let serial = stored.must_be(200)?.text("/data/serial_number")?;
        let listed = http.request("LIST", "pki/certs/detailed", "").await?.must_be(200)?;
        let details = listed.json()["data"]["key_info"].take();
        let is_complete = details.as_object().is_some_and(|all| all.len() == 3);
        ensure!(is_complete && details[&serial]["issuer"] == "CN=slow", "{}", listed.body);

        // Anyone may list the issuers, and a page has details only for its own keys.
        let page = http.send("LIST", "/v1/pki/issuers?limit=1", "", "").await?.must_be(200)?;
        let (id, details) = (page.text("/data/keys/0")?, page.json()["data"]["key_info"].take());
        let is_only = details.as_object().is_some_and(|all| all.keys().eq([&id]));
        ensure!(is_only, "{}", page.body);
        Ok(())
    });
}

/// The pool's thread runs only on an idle core, so this test waits neither for its keys nor its exit.
#[test]
fn only_leaf_keys_start_the_rsa_key_pool_and_a_seal_discards_it() {
    run(async |scenario| {
        let mut cluster = single_node(scenario).await?;
        let threads = format!("/proc/{}/task", cluster.node_mut(0)?.process()?.pid());
        let pool_threads = || -> Vec<PathBuf> {
            let tasks = read_dir(&threads).into_iter().flatten().flatten().map(|task| task.path());
            let is_pool =
                |task: &PathBuf| read(task.join("comm")).is_ok_and(|c| c == b"key-pool\n");
            tasks.filter(is_pool).collect()
        };

        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        http.write("sys/mounts/pki", json!({"type": "pki"})).await?;
        http.write("pki/root/generate/internal", json!({"common_name": "root"})).await?;
        http.write("pki/roles/web", json!({"ttl": "1h"})).await?;
        ensure!(pool_threads().is_empty(), "a CA's key started the pool");

        let mut keys = BTreeSet::new();
        let mut seen_threads = BTreeSet::new();
        for pools in 1..=2 {
            for _ in 0..2 {
                let name = r#"{"common_name":"localhost"}"#;
                let issued = http.request("POST", "pki/issue/web", name).await?.must_be(200)?;
                ensure!(keys.insert(issued.text("/data/private_key")?), "a key was issued twice");
            }

            wait_until("a new thread fills the pool", WAIT_TIMEOUT, async || {
                seen_threads.extend(pool_threads());
                (seen_threads.len() == pools).ok_or_else(|| format!("{seen_threads:?}"))
            })
            .await?;

            cluster.root_at(0)?.seal().await?;
            cluster.unseal(0).await?;
            cluster.wait_active().await?;
        }
        Ok(())
    });
}
