//! `tenure operator raft snapshot verify`, on fixtures and on the snapshots of real nodes.

mod bad_input;
mod keys;

use std::fs;
use std::path::PathBuf;
use std::process::Output;

use serde_json::Value;
use tenure_backup::{BackupFrame, Decoder, Encoder};
use tenure_proto::internal::BackupRecord;
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{ServerCluster, tenure_binary};

use super::save;
use crate::upgrade::fixture::Fixture;
use crate::{TestResult, run, run_with_input};

/// The flag that selects the file of [`Drill::configure`].
const CONFIG: &str = "-config=seal.hcl";

/// A directory in which the command runs on one snapshot. A new drill replaces the previous one's.
struct Drill {
    dir: PathBuf,
    /// Environment variables, as `NAME=VALUE`.
    variables: Vec<String>,
}

impl Drill {
    fn new(scenario: &Scenario, snapshot: &[u8]) -> TestResult<Self> {
        let dir = scenario.dir().join("drill");
        fs::create_dir_all(&dir)?;
        fs::write(dir.join("backup.snap"), snapshot)?;

        Ok(Self { dir, variables: Vec::new() })
    }

    fn configure(&self, config: &str) -> TestResult {
        fs::write(self.dir.join("seal.hcl"), config)?;
        Ok(())
    }

    /// Runs a Bash script in which `verify` is the command.
    fn shell(&self, script: &str, input: &str) -> TestResult<Output> {
        let function = r#"verify() { "$0" operator raft snapshot verify "$@"; }"#;

        let mut command = tenure_tests::command("bash");
        command.arg("-c").arg(format!("{function}; {script}")).arg(tenure_binary()?);
        command.current_dir(&self.dir).env("TMPDIR", &self.dir);
        command.envs(self.variables.iter().filter_map(|variable| variable.split_once('=')));

        run_with_input(&mut command, input)
    }

    /// Runs the command, and checks that it prints no share.
    fn verify(&self, flags: &[&str], shares: &[Vec<u8>]) -> TestResult<Output> {
        let lines: Vec<String> = shares.iter().map(hex::encode).collect();
        let script = format!("verify -format=json {} backup.snap", flags.join(" "));
        let output = self.shell(&script, &lines.join("\n"))?;

        let printed = format!("{output:?}");
        ensure!(!lines.iter().any(|line| printed.contains(line)), "a share was printed");

        Ok(output)
    }

    /// Checks that the command succeeds, and returns its report.
    fn passes(&self, flags: &[&str], shares: &[Vec<u8>]) -> TestResult<Value> {
        let output = self.verify(flags, shares)?;
        ensure!(output.status.success(), "{flags:?}: {output:?}");

        Ok(serde_json::from_slice(&output.stdout)?)
    }

    fn fails(&self, flags: &[&str], shares: &[Vec<u8>], message: &str) -> TestResult {
        expect_failure(&self.verify(flags, shares)?, message)
    }
}

fn expect_failure(output: &Output, message: &str) -> TestResult {
    ensure!(output.status.code() == Some(1), "{message}: {output:?}");
    ensure!(String::from_utf8_lossy(&output.stderr).contains(message), "{message}: {output:?}");

    Ok(())
}

/// Returns a fixture's only share, which is also its quorum.
fn fixture_shares(fixture: &Fixture) -> Vec<Vec<u8>> {
    fixture.key("unseal_key").or_else(|| fixture.key("recovery_key")).into_iter().collect()
}

/// Returns a snapshot with edited records and valid checksums. Each record gets its own frame.
fn rewrite(file: &[u8], edit: impl FnOnce(&mut Vec<BackupRecord>)) -> TestResult<Vec<u8>> {
    let mut decoder = Decoder::default();
    decoder.push(file);
    let Some(BackupFrame::Header(header)) = decoder.next_frame()? else {
        bail!("the snapshot has no header");
    };

    let mut records = Vec::new();
    while let Some(BackupFrame::Records(more)) = decoder.next_frame()? {
        records.extend(more);
    }
    edit(&mut records);

    let (mut encoder, start) = Encoder::begin(decoder.finish()?.cluster_version, &header);
    let mut rewritten = start.to_vec();
    for record in records {
        rewritten.extend_from_slice(&encoder.records(vec![record]));
    }
    rewritten.extend_from_slice(&encoder.end());

    Ok(rewritten)
}

/// Returns a snapshot with valid checksums, in which the first record of a table is damaged.
pub fn corrupt(file: &[u8], table: u8) -> TestResult<Vec<u8>> {
    rewrite(file, |records| {
        let record = records.iter_mut().find(|record| record.key[1] == table).unwrap();
        let mut value = record.value.to_vec();
        *value.last_mut().unwrap() ^= 1;
        record.value = value.into();
    })
}

/// Checks that a snapshot verifies with these shares, and returns the report.
pub fn report(scenario: &Scenario, snapshot: &[u8], shares: &[Vec<u8>]) -> TestResult<Value> {
    Drill::new(scenario, snapshot)?.passes(&[], shares)
}

/// Checks that a new snapshot of an auto-unsealed cluster verifies with its first node's
/// configuration and environment, and that the recovery keys cannot replace the provider.
pub async fn check_with_provider(scenario: &Scenario, cluster: &ServerCluster) -> TestResult {
    let mut drill = Drill::new(scenario, &save(&cluster.client()?).await?)?;
    drill.variables.clone_from(&cluster.options.launcher);
    drill.configure(&fs::read_to_string(cluster.node(0)?.config())?)?;
    let quorum = cluster.keys()?.quorum();

    let report = drill.passes(&[CONFIG], &[])?;
    ensure!(report["quorum_checked"] == false, "{report}");

    let report = drill.passes(&[CONFIG, "-quorum"], quorum)?;
    ensure!(report["quorum_checked"] == true, "{report}");

    drill.passes(&["-share"], &quorum[..1])?;
    drill.fails(&[], quorum, "without recovery unseal")
}

#[test]
fn the_snapshots_of_every_release_verify() {
    run(async |scenario| {
        for fixture in Fixture::all() {
            scenario.log(&fixture.name);
            let snapshot = fixture.snapshot();
            let shares = fixture_shares(&fixture);
            let drill = Drill::new(scenario, &snapshot)?;
            drill.configure(fixture.manifest["seal"].as_str().unwrap_or("ui = true"))?;

            let mut count = 0;
            rewrite(&snapshot, |records| count = records.len())?;
            let report = drill.passes(&[CONFIG, "-quorum"], &shares)?;
            ensure!(report["records"] == count, "{count}: {report}");

            if report["tables"]["share_digests"].is_null() {
                drill.fails(&["-share"], &shares, "Check a quorum of shares instead")?;
            } else {
                drill.passes(&["-share"], &shares)?;
            }

            if report["tables"]["recoverable_root_key"].is_object() {
                drill.passes(&[], &shares)?;
            }

            ensure!(fs::read(drill.dir.join("backup.snap"))? == snapshot, "the file has changed");
        }

        Ok(())
    });
}
