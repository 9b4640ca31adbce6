//! Tests of `tenure server -dev-cluster`, which runs three local nodes as child processes.

use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process};
use tenure_tests::ports::free_address;
use tenure_tests::server_cluster::{WAIT_TIMEOUT, tenure_binary, wait_until};
use tenure_tests::{Process, Scenario};

use crate::cli::basics::CliUser;
use crate::{TestResult, run};

/// A dev cluster, as its banner describes it.
struct DevCluster {
    process: Process,
    pids: Vec<i32>,
    addresses: String,
    directory: PathBuf,
}

fn command(scenario: &Scenario, address: SocketAddr) -> TestResult<Command> {
    let mut command = tenure_tests::command(tenure_binary()?);
    command
        .args(["server", "-dev-cluster", "-dev-root-token-id=chosen"])
        .arg(format!("-dev-listen-address={address}"))
        .env("HOME", scenario.dir())
        .env("TMPDIR", scenario.dir())
        .env("VAULT_RAFT_PATH", scenario.dir().join("production"));
    Ok(command)
}

impl DevCluster {
    async fn start(scenario: &Scenario) -> TestResult<Self> {
        let command = command(scenario, free_address())?;
        let process = Process::spawn(command, &scenario.logs(), "dev-cluster")?;
        let banner = wait_until("the banner is printed", WAIT_TIMEOUT * 2, async || {
            let banner = std::fs::read_to_string(process.stdout())?;
            ensure!(banner.contains("Ctrl-C"), "{}", process.log_tail(20));
            Ok(banner)
        })
        .await?;
        let values_after = |label: &str| -> Vec<&str> {
            let values = banner.lines().filter_map(|line| line.split_once(label));
            values.map(|(_, value)| value.trim_matches('\'')).collect()
        };
        Ok(Self {
            pids: values_after(" pid ").iter().flat_map(|pid| pid.parse()).collect(),
            addresses: values_after("TENURE_ADDR=").concat(),
            directory: values_after("Logs and data: ").concat().into(),
            process,
        })
    }

    fn running_nodes(&self) -> usize {
        // A zombie has an empty command line.
        let is_running = |pid: &&i32| {
            std::fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| !line.is_empty())
        };
        self.pids.iter().filter(is_running).count()
    }
}

#[test]
#[ignore = "system: elections"]
fn it_survives_a_node_and_cleans_up_on_ctrl_c() {
    run(async |scenario| {
        let mut cluster = DevCluster::start(scenario).await?;
        assert_eq!(cluster.running_nodes(), 3);
        assert!(cluster.directory.join("node3.log").is_file());
        assert!(!scenario.dir().join("production").exists());
        let user = CliUser {
            home: scenario.dir(),
            address: cluster.addresses.clone(),
            ca: None,
            token: None,
        };
        assert_eq!(user.run_ok(&["print", "token"])?.trim(), "chosen");
        user.run_ok(&["kv", "put", "secret/app", "password=abc"])?;

        kill_process(Pid::from_raw(cluster.pids[0]).unwrap(), Signal::KILL)?;
        let password = wait_until("the other nodes serve", WAIT_TIMEOUT, async || {
            user.run_ok(&["kv", "put", "secret/other", "password=xyz"])?;
            user.run_ok(&["kv", "get", "-field=password", "secret/app"])
        });
        assert_eq!(password.await?.trim(), "abc");
        wait_until("the exit is reported", WAIT_TIMEOUT, async || {
            let log = cluster.process.log_tail(20);
            ensure!(log.contains("node1 exited"), "{log}");
            Ok(())
        })
        .await?;

        cluster.process.interrupt();
        assert!(cluster.process.wait_exit(WAIT_TIMEOUT)?.success());
        assert_eq!(cluster.running_nodes(), 0);
        assert!(!cluster.directory.exists());
        Ok(())
    });
}

#[test]
#[ignore = "system: elections"]
fn the_nodes_exit_when_the_parent_is_killed() {
    run(async |scenario| {
        let mut cluster = DevCluster::start(scenario).await?;
        assert_eq!(cluster.running_nodes(), 3);
        cluster.process.kill();
        wait_until("the nodes exit", WAIT_TIMEOUT, async || {
            ensure!(cluster.running_nodes() == 0, "still running");
            Ok(())
        })
        .await?;
        Ok(())
    });
}

#[test]
#[ignore = "system: elections"]
fn an_address_in_use_is_rejected() {
    run(async |scenario| {
        let listener = TcpListener::bind(free_address())?;
        let address = listener.local_addr()?;
        let output = command(scenario, address)?.output()?;
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1));
        assert!(error.contains(&format!("listen on {address}")), "{error}");
        listener.set_nonblocking(true)?;
        assert!(
            listener.accept().is_err(),
            "the dev cluster connected to the server that already had the address"
        );
        Ok(())
    });
}
