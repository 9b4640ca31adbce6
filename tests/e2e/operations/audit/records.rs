//! What the audit log records, on which node and how often, and that it contains no secrets.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::os::unix::fs::PermissionsExt;

use serde_json::Value;
use tenure_client::Secret;
use tenure_client::proto::LeaseRenewal;
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};

use super::{
    audit_log_path, options_with_file_device, read_records, reload_audit_config, request_path,
};
use crate::http_client::Http;
use crate::security::secrecy::Canaries;
use crate::streams::{grant_lease, open_watch, watch};
use crate::{TestResult, create_token, run, start, token_request};

const CALLS: usize = 20;

/// Counts each node's records by path, operation and type.
fn count_records(cluster: &ServerCluster) -> TestResult<BTreeMap<(String, String), Vec<usize>>> {
    let mut counts = BTreeMap::new();
    for index in 0..3 {
        for record in read_records(&audit_log_path(cluster, index)?)? {
            let operation = record["request"]["operation"].as_str().unwrap_or_default();
            let label = format!("{operation} {}", record["type"].as_str().unwrap_or_default());
            let per_node = counts
                .entry((request_path(&record).to_owned(), label))
                .or_insert_with(|| vec![0; 3]);
            per_node[index] += 1;
        }
    }
    Ok(counts)
}

/// When a client calls a standby, the active node records the writes and the standby records the
/// reads. Each call is recorded once, with the policy rule that allowed it. Stream messages,
/// snapshots and denials are recorded too. No secret value, token or accessor appears in the logs.
///
/// Fails if a standby also records the calls that it forwards.
#[test]
fn every_call_is_recorded_once_where_it_executes() {
    run(async |scenario| {
        let mut cluster = start(scenario, options_with_file_device(3)?).await?;
        let standby = cluster.standby().await?;
        let active = cluster.wait_active().await?;
        let root = cluster.root_at(standby)?;
        let (token, accessor) = create_token(&root, token_request("audited")).await?;
        let mut http = Http::connect(&cluster, standby, token.expose()).await?;
        for call in 0..CALLS {
            let path = format!("cubbyhole/call-{call}");
            let body = r#"{"password":"QZJXKvalueVWPTGH","pin":6172839450}"#;
            http.request("PUT", &path, body).await?.must_be(204)?;
            http.request("GET", &path, "").await?.must_be(200)?;
        }
        http.request("GET", "secret/denied", "").await?.must_be(403)?;
        let wrong = "QZJXKtokenVWPTGH";
        http.with_token(wrong).request("GET", "cubbyhole/wrong", "").await?.must_be(403)?;
        let pin = r#"{"pin":6172839450}"#;
        http.request("PUT", "cubbyhole/wrong", pin).await?.must_be(403)?;
        let with_token = format!("secret/{}", token.expose());
        http.with_token(token.expose()).request("GET", &with_token, "").await?.must_be(403)?;
        http.request("GET", "no/../path", "").await?.must_be(400)?;
        exercise_streams(&cluster, standby, &token).await?;
        let mut snapshot = root.save_snapshot().await?;
        while snapshot.next_chunk().await?.is_some() {}

        let record_counts = wait_until("the closed watch is recorded", WAIT_TIMEOUT, async || {
            let record_counts = count_records(&cluster)?;
            let watched = ("sys/leases/watch/audited".to_owned(), "read response".to_owned());
            if record_counts.get(&watched).is_some_and(|nodes| nodes[standby] == 2) {
                Ok(record_counts)
            } else {
                Err(failure!("{record_counts:?}"))
            }
        })
        .await?;
        let only_on_node =
            |index: usize| (0..3).map(|at| usize::from(at == index)).collect::<Vec<_>>();
        let ensure_recorded_once = |path: &str, operation: &str, index| {
            for kind in ["request", "response"] {
                let found = record_counts.get(&(path.to_owned(), format!("{operation} {kind}")));
                ensure!(
                    found == Some(&only_on_node(index)),
                    "{operation} {path}, {kind}: {found:?}; active {active}, standby {standby}"
                );
            }
            TestResult::Ok(())
        };
        for call in 0..CALLS {
            let path = format!("cubbyhole/call-{call}");
            ensure_recorded_once(&path, "create", active)?;
            ensure_recorded_once(&path, "read", standby)?;
        }
        ensure_recorded_once("secret/denied", "read", standby)?;
        ensure_recorded_once("cubbyhole/wrong", "read", standby)?;
        ensure_recorded_once("cubbyhole/wrong", "update", active)?;
        ensure_recorded_once("no/../path", "read", standby)?;
        ensure_recorded_once("sys/storage/raft/snapshot", "read", standby)?;
        // Each of the two stream messages has its own record.
        let renewals =
            record_counts.get(&("sys/leases/renew".to_owned(), "update request".to_owned()));
        ensure!(renewals.is_some_and(|nodes| nodes[active] == 2), "{renewals:?}");
        let unsealed = record_counts.get(&("sys/unseal".to_owned(), "update response".to_owned()));
        ensure!(unsealed.is_some_and(|nodes| nodes.iter().all(|count| *count > 0)), "{unsealed:?}");
        check_policy_results(&cluster, active, standby)?;

        let mut canaries = vec![
            ("a value", b"QZJXK".to_vec()),
            ("a number", b"6172839450".to_vec()),
            ("an accessor", accessor.into_bytes()),
        ];
        for token in [&token, &cluster.root()] {
            canaries.push(("a token", token.expose().as_bytes().to_vec()));
        }
        let canaries = Canaries::new(&canaries);
        for index in 0..3 {
            let log = audit_log_path(&cluster, index)?;
            ensure!(
                canaries.scan(&log)? > 1_000,
                "too little of the log was scanned for the check to be meaningful"
            );
            let mode = fs::metadata(&log)?.permissions().mode();
            ensure!(mode & 0o7777 == 0o600, "{mode:o}");
        }
        Ok(())
    });
}

/// Opens and closes a watch, and sends two renewals on a keep-alive stream.
async fn exercise_streams(cluster: &ServerCluster, index: usize, token: &Secret) -> TestResult {
    let client = cluster.node(index)?.client_with_token(token);
    let lease_id = grant_lease(&client, "audited/lease", 600).await?;
    let mut keep_alive = client.keep_alive();
    for _ in 0..2 {
        let renewal = LeaseRenewal { lease_id: lease_id.clone(), increment: None };
        keep_alive.renew(vec![renewal]).await?;
    }
    open_watch(watch(&client, "audited", None)).await.map(drop)
}

/// Checks that each record names the rule and policy that allowed the call, or shows that it was
/// denied.
fn check_policy_results(cluster: &ServerCluster, active: usize, standby: usize) -> TestResult {
    let find = |index, path: &str| -> TestResult<Value> {
        let mut found = read_records(&audit_log_path(cluster, index)?)?.into_iter();
        let found = found.find(|record| request_path(record) == path);
        found.ok_or_else(|| failure!("{path} isn't recorded"))
    };
    let written = find(active, "cubbyhole/call-0")?;
    let results = &written["auth"]["policy_results"];
    ensure!(
        results["allowed"] == true
            && results["rule"]["path"] == "cubbyhole/*"
            && results["granting_policies"][0]["name"] == "default",
        "{results}"
    );
    let hashed = written["request"]["data"]["pin"].as_str();
    ensure!(hashed.is_some_and(|pin| pin.starts_with("hmac-sha256:")), "{written}");
    let denied = find(standby, "secret/denied")?;
    ensure!(denied["auth"]["policy_results"]["allowed"] == false, "{denied}");
    Ok(())
}

/// Rotating the log file under load loses and duplicates no record. Fails if SIGHUP leaves the old
/// file open.
#[test]
#[ignore = "system: heavy load"]
fn no_record_is_lost_when_files_rotate() {
    run(async |scenario| {
        let mut cluster = start(scenario, options_with_file_device(1)?).await?;
        let log = audit_log_path(&cluster, 0)?;
        let root = cluster.root();
        let mut seen = Vec::new();
        for round in 0..5 {
            let mut http = Http::connect(&cluster, 0, root.expose()).await?;
            let old = log.with_extension(round.to_string());
            let mut write = async |calls: Range<u32>| {
                for call in calls {
                    let path = format!("cubbyhole/{round}-{call}");
                    http.request("PUT", &path, r#"{"a":1}"#).await?.must_be(204)?;
                }
                TestResult::Ok(())
            };

            write(0..20).await?;
            fs::rename(&log, &old)?;

            let node = cluster.node_mut(0)?;
            tokio::try_join!(async { TestResult::Ok(node.reload().await?) }, write(20..40))?;
            ensure!(log.exists(), "the node did not create a new log file");

            seen.extend(read_records(&old)?);
        }
        seen.extend(read_records(&log)?);
        for round in 0..5 {
            for call in 0..40 {
                let path = format!("cubbyhole/{round}-{call}");
                let lines = seen.iter().filter(|record| request_path(record) == path);
                let kinds: Vec<_> = lines.map(|record| record["type"].clone()).collect();
                ensure!(kinds == ["request", "response"], "{path}: {kinds:?}");
            }
        }
        Ok(())
    });
}

/// Devices are added and removed by reloading the configuration.
#[test]
fn devices_come_and_go_with_the_configuration() {
    run(async |scenario| {
        let mut cluster = start(scenario, options_with_file_device(1)?).await?;
        let root = cluster.root_at(0)?;
        let names = async || {
            let devices = root.list_audit_devices().await?;
            TestResult::Ok(devices.into_iter().map(|device| device.path).collect::<Vec<_>>())
        };
        ensure!(names().await? == ["file"], "unexpected devices");
        let two = "audit \"stdout\" \"out\" {}\naudit \"file\" \"other\" {\n  options {\n    file_path = \
                   \"{dir}/other.log\"\n  }\n}\n";
        reload_audit_config(&mut cluster, 0, two).await?;
        let enabled = names().await?;
        ensure!(enabled == ["other", "out"], "{enabled:?}");

        let other = cluster.node(0)?.dir.join("other.log");
        let stdout_log = cluster.node_mut(0)?.process()?.stdout().to_owned();
        // The response waits for only one device to write the record, so the other may lag briefly.
        Ok(wait_until("both devices have records", WAIT_TIMEOUT, async || {
            let counts = [read_records(&other)?.len(), read_records(&stdout_log)?.len()];
            ensure!(!counts.contains(&0), "{counts:?}");
            Ok(())
        })
        .await?)
    });
}

#[test]
fn a_lease_id_in_the_url_is_recorded_like_one_in_the_body() {
    run(async |scenario| {
        let cluster = start(scenario, options_with_file_device(1)?).await?;
        let grant =
            tenure_proto::v1::GrantLeaseRequest { path: "jobs".into(), ..Default::default() };
        let id = cluster.root_at(0)?.grant_lease(grant).await?.lease_id;
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;

        let in_body = format!(r#"{{"lease_id":"{id}"}}"#);
        http.request("PUT", "sys/leases/renew", &in_body).await?;
        http.request("PUT", &format!("sys/renew/{id}"), r#"{"increment":60}"#).await?;
        http.request("PUT", &format!("sys/leases/revoke/{id}"), "").await?.must_be(204)?;

        let records = read_records(&audit_log_path(&cluster, 0)?)?;
        let responses = records.iter().filter(|record| record["type"] == "response");
        let ids: Vec<_> =
            responses.filter_map(|record| record["request"]["data"]["lease_id"].as_str()).collect();

        ensure!(ids.len() == 3, "{ids:?}");
        ensure!(ids.iter().all(|hashed| *hashed == ids[0]), "{ids:?}");
        Ok(())
    });
}
