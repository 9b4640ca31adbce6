//! The commands that read a cluster also read an open snapshot, as of its time.

use std::fs;

use serde_json::json;
use tenure_tests::server_cluster::{WAIT_TIMEOUT, wait_until};

use super::{OpenSnapshot, config_flag, root_http, save_file, shares, write};
use crate::upgrade::fixture::Fixture;
use crate::{run, single_node};

#[test]
fn commands_read_the_state_at_the_snapshots_time() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let mut live = root_http(&cluster).await?;
        write(&mut live, "sys/mounts/secret", json!({"type": "kv-v2"})).await?;
        write(&mut live, "sys/mounts/limited", json!({"type": "kv"})).await?;
        write(&mut live, "sys/quotas/rate-limit/low", json!({"path": "limited/", "rate": 1}))
            .await?;
        write(&mut live, "secret/config", json!({"delete_version_after": "3s"})).await?;
        write(&mut live, "secret/data/app", json!({"data": {"password": "one"}})).await?;

        let file = save_file(scenario, &cluster).await?;
        let audit_file = scenario.dir().join("open-audit.log");
        let flag = format!("-audit-file={}", audit_file.display());
        let open = OpenSnapshot::start(scenario, &file, &[&flag], &shares(&cluster)?)?;

        let status = open.cli("status")?;
        ensure!(status.contains("Snapshot Time"), "{status}");
        ensure!(open.cli("policy read service")?.contains("sys/leases"), "wrong policy");
        open.cli("export exported")?;
        open.cli("access who secret/app")?;

        let mut http = open.http().await?;
        for _ in 0..5 {
            http.request("GET", "limited/absent", "").await?.must_be(404)?;
        }

        wait_until("the cluster deletes the version", WAIT_TIMEOUT, async || {
            live.request("GET", "secret/data/app", "").await?.must_be(404)
        })
        .await?;
        let password = open.cli("kv get -field=password secret/app")?;
        ensure!(password.trim() == "one", "{password}");

        drop(http);
        open.stop()?;
        let records = fs::read_to_string(audit_file)?;
        ensure!(records.contains("secret/data/app"), "the read was not audited");
        Ok(())
    });
}

#[test]
fn snapshots_of_every_release_open() {
    run(async |scenario| {
        for fixture in Fixture::all() {
            scenario.log(&fixture.name);
            let file = scenario.dir().join("fixture.snap");
            fs::write(&file, fixture.snapshot())?;

            let (flag, key, path) = match fixture.manifest["seal"].as_str() {
                Some(seal) => (Some(config_flag(scenario, seal)?), "recovery_key", "kv/app"),
                None => (None, "unseal_key", "kv1/team/app"),
            };
            let share = fixture.manifest[key].as_str().ok_or("no key")?;
            let open = OpenSnapshot::start(scenario, &file, flag.as_deref().as_slice(), share)?;

            let mut http = open.http().await?;
            let secret = http.request("GET", path, "").await?;
            ensure!(secret.text("/data/password")? == "one", "{secret:?}");

            // A snapshot below the minimum cluster version is served without a raise.
            http.request("GET", "sys/health", "").await?.must_be(200)?;
            let raise =
                http.request("POST", "sys/cluster-version/raise", "").await?.must_be(400)?;
            ensure!(raise.body.contains("read-only snapshot"), "{raise:?}");

            drop(http);
            open.stop()?;
            ensure!(fs::read(&file)? == fixture.snapshot(), "the file has changed");
        }

        Ok(())
    });
}
