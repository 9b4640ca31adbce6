//! A single node on `storage "file"`. Its guide tests the growth to three nodes.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::time::Duration;

use serde_json::json;
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, WAIT_TIMEOUT, wait_until};

use crate::http_client::Http;
use crate::seal::auto_unseal::{init_auto_unsealed, static_seal_options};
use crate::{TestResult, report_skipped, run};

/// Becoming active takes a commit, which then takes longer than the next request.
const SLOW_SYNC: Duration = Duration::from_millis(200);

async fn start(scenario: &Scenario) -> TestResult<ServerCluster> {
    let mut options = ServerOptions::new(1)?;
    options.file_storage = true;

    Ok(ServerCluster::start(scenario.dir(), &scenario.logs(), options).await?)
}

#[test]
fn it_has_no_peer_port_and_advertises_no_address() {
    run(async |scenario| {
        let cluster = start(scenario).await?;
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;

        ensure!(TcpStream::connect(cluster.node(0)?.peer).is_err(), "the peer port is open");

        for (path, field, expected) in [
            ("sys/leader", "/leader_address", ""),
            ("sys/leader", "/leader_cluster_address", ""),
            ("sys/storage/raft/configuration", "/data/config/servers/0/address", ""),
            ("identity/oidc/.well-known/openid-configuration", "/issuer", "/v1/identity/oidc"),
        ] {
            let found = http.request("GET", path, "").await?.text(field)?;
            ensure!(found == expected, "{path}: {field} is {found}");
        }

        for (path, body) in [
            ("sys/storage/raft/join-token", json!({})),
            ("sys/storage/raft/join", json!({ "leader_api_addr": cluster.node(0)?.url() })),
        ] {
            let error = http.request("POST", path, &body.to_string()).await?.text("/errors/0")?;
            ensure!(error.contains("without a peer port"), "{path}: {error}");
        }

        Ok(())
    });
}

#[test]
fn only_raft_storage_makes_the_directory_private() {
    run(async |scenario| {
        let mut cluster = start(scenario).await?;
        let data = cluster.node(0)?.data.clone();

        for (file_storage, before, after) in [
            (true, 0o755, 0o755),
            (true, 0o770, 0o1770),
            (true, 0o777, 0o1777),
            (true, 0o1777, 0o1777),
            (false, 0o1777, 0o1777),
            (false, 0o755, 0o700),
        ] {
            fs::set_permissions(&data, fs::Permissions::from_mode(before))?;
            cluster.options.file_storage = file_storage;

            cluster.restart(0).await?;

            let mode = fs::metadata(&data)?.permissions().mode() & 0o7777;
            ensure!(mode == after, "file storage {file_storage}: {before:o} became {mode:o}");
        }

        Ok(())
    });
}

#[test]
#[ignore = "system: real time"]
fn a_leader_that_is_not_active_yet_does_not_redirect() {
    run(async |scenario| {
        let mut options = ServerOptions::new(1)?.with_stable_leader();
        options.slow_hardware = true;
        let mut cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        let keys = cluster.init(1, 1).await?;

        let unseal = json!({ "key": hex::encode(&keys.shares[0]) }).to_string();
        let headers = format!(
            "x-vault-token: {}\r\nx-vault-no-request-forwarding: true\r\n",
            keys.root.expose()
        );

        cluster.hardware(0)?.set_sync_delay(SLOW_SYNC);

        // The unseal and the status respond only once the node is active.
        let mut operator = Http::connect(&cluster, 0, "").await?;
        let mut http = Http::connect(&cluster, 0, "").await?;
        let unsealed =
            tokio::spawn(async move { operator.request("PUT", "sys/unseal", &unseal).await });
        cluster.node(0)?.wait_for_log("this node is unsealed").await?;

        http.send("PUT", "/v1/cubbyhole/a", &headers, r#"{"k":"v"}"#).await?.must_be(204)?;
        unsealed.await??.must_be(200).map(drop)
    });
}

#[test]
#[ignore = "system: real time"]
fn a_single_node_is_active_when_its_unseal_returns() {
    run(async |scenario| {
        let mut options = ServerOptions::new(1)?.with_stable_leader();
        options.slow_hardware = true;
        let mut cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        let keys = cluster.init(1, 1).await?;
        cluster.hardware(0)?.set_sync_delay(SLOW_SYNC);

        let mut http = Http::connect(&cluster, 0, "").await?;
        let unseal = json!({ "key": hex::encode(&keys.shares[0]) }).to_string();
        http.request("PUT", "sys/unseal", &unseal).await?.must_be(200)?;

        http.request("GET", "sys/health", "").await?.must_be(200).map(drop)
    });
}

#[test]
#[ignore = "system: real time"]
fn it_is_active_when_it_reports_an_auto_unseal() {
    run(async |scenario| {
        let mut options = static_seal_options(scenario.dir(), 1)?.with_stable_leader();
        options.file_storage = true;
        options.slow_hardware = true;
        let mut cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        init_auto_unsealed(&mut cluster).await?;
        cluster.hardware(0)?.set_sync_delay(SLOW_SYNC);
        let mut http = Http::connect(&cluster, 0, "").await?;

        cluster.root_at(0)?.seal().await?;
        wait_until("the node has unsealed itself", WAIT_TIMEOUT, async || {
            ensure!(!cluster.node(0)?.status().await?.sealed, "it is sealed");
            TestResult::Ok(())
        })
        .await?;

        http.request("GET", "sys/health", "").await?.must_be(200).map(drop)
    });
}

#[test]
fn scripts_of_other_users_can_see_that_it_is_initialized() {
    run(async |scenario| {
        let mut options = ServerOptions::new(1)?;
        options.file_storage = true;
        let mut cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        let core = cluster.node(0)?.data.join("core");
        let ensure_marked = || {
            ensure!(fs::metadata(&core)?.mode() & 0o777 == 0o755, "the directory is private");
            for name in ["_keyring", "_seal-config"] {
                let file = fs::metadata(core.join(name))?;
                ensure!(file.len() > 0 && file.mode() & 0o777 == 0o644, "{name}: {file:?}");
            }
            TestResult::Ok(())
        };
        ensure!(!core.exists(), "an uninitialized node is marked");

        cluster.init(1, 1).await?;
        ensure_marked()?;

        // An earlier release left no markers. The node adds them while it is still sealed.
        cluster.node_mut(0)?.kill();
        fs::remove_dir_all(&core)?;
        cluster.launch(0)?;
        cluster.node_mut(0)?.wait_up().await?;
        ensure_marked()?;

        fs::remove_dir_all(&core)?;
        fs::write(&core, "a core dump")?;
        cluster.restart(0).await?;
        cluster.node(0)?.wait_for_log("failed to mark the data directory").await?;

        Ok(())
    });
}

#[test]
#[ignore = "system: other users"]
fn an_entry_of_another_user_is_never_used() {
    run(async |scenario| {
        if !rustix::process::geteuid().is_root() {
            report_skipped("only root can create the files of another user");
            return Ok(());
        }

        let mut options = ServerOptions::new(1)?;
        options.file_storage = true;
        let mut cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        let data = cluster.node(0)?.data.clone();
        let plant = |name: &str| {
            fs::create_dir(data.join(name))?;
            chown(data.join(name), Some(4321), None)
        };

        // The entry appears between the start and the initialization.
        fs::set_permissions(&data, fs::Permissions::from_mode(0o1770))?;
        for name in ["state", "core"] {
            plant(name)?;
            ensure!(cluster.init(1, 1).await.is_err(), "the node used {name}");
            cluster.node(0)?.wait_for_log(&format!("{name} belongs to user 4321")).await?;
            fs::remove_dir(data.join(name))?;
        }
        cluster.init(1, 1).await?;

        fs::remove_dir_all(data.join("core"))?;
        plant("core")?;
        let error = cluster.restart(0).await.err().ok_or("the node started")?;
        ensure!(error.contains("core belongs to user 4321"), "{error}");

        Ok(())
    });
}

#[test]
fn a_member_of_a_larger_cluster_does_not_start() {
    run(async |scenario| {
        let options = ServerOptions::new(2)?;
        let mut cluster = ServerCluster::start(scenario.dir(), &scenario.logs(), options).await?;
        cluster.options.file_storage = true;

        for index in 0..2 {
            let error = cluster.restart(index).await.err().ok_or("the node started")?;
            ensure!(error.contains("a cluster with other members"), "{error}");
        }

        Ok(())
    });
}
