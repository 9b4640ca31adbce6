//! Tests of `tenure agent` as a separate process next to a cluster.

mod ancestor_login;
pub mod auth;
pub mod cache;
mod grants;
mod grpc_web;
mod inject;
mod mfa;
mod page;
mod recovery;
mod renewal;
mod spiffe;
mod template;
mod tutorial;
mod watch;

use std::path::Path;
use std::process::{Command, ExitStatus};

use tenure_tests::Process;
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, tenure_binary, wait_until};

use crate::TestResult;

/// A running agent.
pub struct Agent {
    process: Process,
}

impl Agent {
    /// Starts an agent with `config`, plus a `vault` stanza for the cluster.
    pub fn start(
        scenario: &Scenario,
        cluster: &ServerCluster,
        name: &str,
        config: &str,
    ) -> TestResult<Self> {
        Self::start_with(scenario, cluster, name, config, |_| {})
    }

    /// Like [`Self::start`], but `customize` can add flags and environment variables.
    pub fn start_with(
        scenario: &Scenario,
        cluster: &ServerCluster,
        name: &str,
        config: &str,
        customize: impl FnOnce(&mut Command),
    ) -> TestResult<Self> {
        let path = scenario.dir().join(format!("{name}.hcl"));
        let stanza = cluster_stanza(cluster, scenario.dir())?;
        std::fs::write(&path, format!("{config}\n{stanza}"))?;
        let mut command = tenure_tests::command(tenure_binary()?);
        command
            .arg("agent")
            .arg(format!("-config={}", path.display()))
            .arg("-log-level=debug")
            .current_dir(scenario.dir());
        customize(&mut command);
        let process = Process::spawn(command, &scenario.logs(), name)?;
        Ok(Self { process })
    }

    /// Returns the agent's process.
    pub fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// Returns the agent's log so far.
    pub fn log(&self) -> TestResult<String> {
        Ok(std::fs::read_to_string(self.process.stderr())?)
    }

    /// Waits until the log contains `message` at least `times` times.
    pub async fn wait_for_log(&self, message: &str, times: usize) -> TestResult {
        wait_until(&format!("the agent logs {message:?}"), WAIT_TIMEOUT, async || {
            let log = self.log()?;
            ensure!(log.matches(message).count() >= times, "{log}");
            Ok(())
        })
        .await?;
        Ok(())
    }

    /// Waits for the agent to exit.
    pub fn wait_exit(&mut self) -> TestResult<ExitStatus> {
        Ok(self.process.wait_exit(WAIT_TIMEOUT)?)
    }

    /// Sends SIGTERM and checks that the agent exits cleanly.
    pub fn stop(mut self) -> TestResult {
        self.process.terminate();
        let exit = self.process.wait_exit(WAIT_TIMEOUT)?;
        ensure!(exit.success(), "the agent exited with {exit}\n{}", self.process.log_tail(20));
        Ok(())
    }
}

/// Returns the `vault` stanza for a cluster, and writes its CA certificate to `directory`.
pub fn cluster_stanza(cluster: &ServerCluster, directory: &Path) -> TestResult<String> {
    let ca_path = directory.join("agent-ca.pem");
    std::fs::write(&ca_path, cluster.ca.pem())?;
    let addresses: Vec<_> = cluster.nodes.iter().map(|node| node.url()).collect();
    let (addresses, ca_path) = (addresses.join(","), ca_path.display());
    Ok(format!("vault {{\n  address = \"{addresses}\"\n  ca_cert = \"{ca_path}\"\n}}\n"))
}

/// Waits until a file is non-empty and differs from `old`, and returns its contents.
pub async fn wait_for_new_content(path: &Path, old: &str) -> TestResult<String> {
    Ok(wait_until(&format!("{} is written", path.display()), WAIT_TIMEOUT, async || {
        let found = std::fs::read_to_string(path)?;
        if found.is_empty() || found == old {
            Err(failure!("the file is empty or unchanged ({} bytes)", found.len()))
        } else {
            Ok(found)
        }
    })
    .await?)
}
