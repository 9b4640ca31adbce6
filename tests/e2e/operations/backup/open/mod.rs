//! `tenure operator raft snapshot open`, and the helper that runs it.

mod access;
mod bad_input;
mod no_effects;
mod reading;

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use serde_json::Value;
use tempfile::TempDir;
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, tenure_binary};
use tenure_tests::{Process, Scenario, eventually};
use tonic::transport::{Channel, Endpoint};

use crate::http_client::Http;
use crate::{TestResult, run_with_input};

/// One run of the command, with its own `TMPDIR`. It is killed on drop.
struct OpenCommand {
    process: Process,
    dir: TempDir,
}

impl OpenCommand {
    /// Starts the command with `input` on standard input, after the shell commands in `setup`.
    fn spawn(
        scenario: &Scenario,
        setup: &str,
        file: &Path,
        flags: &[&str],
        input: &str,
    ) -> TestResult<Self> {
        let dir = tempfile::Builder::new().prefix("open-").tempdir_in(scenario.dir())?;
        fs::create_dir(dir.path().join("tmp"))?;
        fs::write(dir.path().join("input"), input)?;

        let mut command = tenure_tests::command("bash");
        command.arg("-c").arg(format!("{setup}\nexec \"$@\" <\"$0\""));
        command.arg(dir.path().join("input")).arg(tenure_binary()?);
        command.args(["operator", "raft", "snapshot", "open"]).args(flags).arg(file);
        command.env("TMPDIR", dir.path().join("tmp"));

        let name = dir.path().file_name().ok_or("no name")?.to_string_lossy().into_owned();
        let process = Process::spawn(command, &scenario.logs(), &name)?;
        Ok(Self { process, dir })
    }

    fn exported(&self, name: &str) -> Option<String> {
        let output = fs::read_to_string(self.process.stdout()).ok()?;
        let (_, rest) = output.split_once(&format!("export {name}="))?;
        Some(rest.split_once('\n')?.0.to_owned())
    }

    /// Waits for this exit code and message, and checks that no file is left behind.
    fn expect_exit(&mut self, code: i32, message: &str) -> TestResult {
        let status = self.process.wait_exit(WAIT_TIMEOUT)?;
        let errors = fs::read_to_string(self.process.stderr())?;
        ensure!(status.code() == Some(code), "{status}: {errors}");
        ensure!(errors.contains(message), "expected {message:?}: {errors}");

        let left: Vec<_> = fs::read_dir(self.dir.path().join("tmp"))?.collect();
        ensure!(left.is_empty(), "files were left behind: {left:?}: {errors}");
        Ok(())
    }

    /// Checks that the command fails without serving.
    fn expect_failure(mut self, message: &str) -> TestResult {
        self.expect_exit(1, message)?;
        ensure!(self.exported("TENURE_ADDR").is_none(), "the snapshot was served");
        Ok(())
    }
}

/// A snapshot that is being served.
pub struct OpenSnapshot {
    pub url: String,
    pub api: SocketAddr,
    /// The root token, or an empty string with `-token`.
    pub token: String,
    command: OpenCommand,
}

impl OpenSnapshot {
    /// Opens a snapshot. `input` has one key share on each line, or the token.
    pub fn start(
        scenario: &Scenario,
        file: &Path,
        flags: &[&str],
        input: &str,
    ) -> TestResult<Self> {
        let mut command = OpenCommand::spawn(scenario, "", file, flags, input)?;

        let url = eventually("the snapshot opens", WAIT_TIMEOUT, || {
            match (command.process.exited(), command.exported("TENURE_ADDR")) {
                (None, None) => Err("it is loading"),
                (_, url) => Ok(url),
            }
        });
        let url = url.ok_or_else(|| command.process.log_tail(20))?;

        let api = url.trim_start_matches("http://").parse::<SocketAddr>()?;
        let token = command.exported("TENURE_TOKEN").unwrap_or_default();
        Ok(Self { url, api, token, command })
    }

    pub async fn http(&self) -> TestResult<Http> {
        Http::plain(self.api, &self.token).await
    }

    /// Sends SIGTERM, and checks that the command succeeds and removes its files.
    pub fn stop(mut self) -> TestResult {
        self.command.process.terminate();
        self.command.expect_exit(0, "")
    }

    fn channel(&self) -> TestResult<Channel> {
        Ok(Endpoint::from_shared(self.url.clone())?.connect_lazy())
    }

    /// Runs a CLI command that must succeed, and returns its output.
    fn cli(&self, arguments: &str) -> TestResult<String> {
        let mut command = tenure_tests::command(tenure_binary()?);
        command.args(arguments.split(' ')).current_dir(self.command.dir.path());
        command.env("TENURE_ADDR", &self.url).env("TENURE_TOKEN", &self.token);

        let output = run_with_input(&mut command, "")?;
        ensure!(output.status.success(), "{arguments}: {output:?}");
        Ok(String::from_utf8(output.stdout)?)
    }
}

async fn root_http(cluster: &ServerCluster) -> TestResult<Http> {
    Http::connect(cluster, 0, cluster.root().expose()).await
}

async fn write(http: &mut Http, path: &str, body: Value) -> TestResult {
    let response = http.request("POST", path, &body.to_string()).await?;
    ensure!(response.status < 300, "{path}: {response:?}");
    Ok(())
}

/// Saves the archive that the HTTP API returns. The fixtures cover files of earlier releases.
async fn save_file(scenario: &Scenario, cluster: &ServerCluster) -> TestResult<PathBuf> {
    let archive = root_http(cluster).await?.download("/v1/sys/storage/raft/snapshot").await?;
    let file = scenario.dir().join("backup.snap");

    fs::write(&file, archive)?;
    Ok(file)
}

/// Returns a quorum of key shares, one on each line.
fn shares(cluster: &ServerCluster) -> TestResult<String> {
    Ok(cluster.keys()?.quorum().iter().map(|share| hex::encode(share) + "\n").collect())
}

/// Writes a seal stanza to a file, and returns the flag that names it.
fn config_flag(scenario: &Scenario, seal: &str) -> TestResult<String> {
    let file = scenario.dir().join("seal.hcl");

    fs::write(&file, seal)?;
    Ok(format!("-config={}", file.display()))
}
