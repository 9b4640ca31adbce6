//! Scheduled snapshots, to a directory and to S3.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use tenure_core::state::{CubbyholeSecrets, Table};
use tenure_tests::Scenario;
use tenure_tests::moto::Moto;
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, WAIT_TIMEOUT, wait_until};

use super::interfaces::{file_names, run_ok};
use super::verify::corrupt;
use super::{get_cubbyhole, put_cubbyhole, restore, save, snapshot_records, write_large_secrets};
use crate::{TestResult, run, single_node};

const LAST_SUCCESS: &str = "tenure_backup_last_success_timestamp_seconds{name=\"test\"}";
const LAST_SIZE: &str = "tenure_backup_last_size_bytes{name=\"test\"}";
const FAILURES: &str = "tenure_backup_failures_total{name=\"test\"}";
const OVERDUE: &str = "tenure_problem{kind=\"backup_overdue\"}";

fn local(dir: &Path, interval: &str, retain: usize) -> String {
    format!(
        "snapshot_auto \"test\" {{\n interval = \"{interval}\"\n retain = {retain}\n \
         storage_type = \"local\"\n path_prefix = \"{}\"\n}}\n",
        dir.display()
    )
}

async fn restart_with(cluster: &mut ServerCluster, stanza: String) -> TestResult {
    cluster.options.extra_config = stanza;
    cluster.restart(0).await?;
    cluster.unseal(0).await?;
    Ok(())
}

async fn metric(cluster: &ServerCluster, index: usize, name: &str) -> TestResult<Option<u64>> {
    let metrics = cluster.root_at(index)?.metrics().await?;
    let value = metrics.lines().find_map(|line| line.strip_prefix(name));
    Ok(value.and_then(|value| value.trim().parse().ok()))
}

/// Waits until the first node exports a metric with an accepted value, and returns the value.
async fn wait_metric(
    cluster: &ServerCluster,
    name: &str,
    accept: impl Fn(u64) -> bool,
) -> TestResult<u64> {
    Ok(wait_until(name, WAIT_TIMEOUT, async || {
        let value = metric(cluster, 0, name).await?;
        (value.filter(|value| accept(*value))).ok_or_else(|| failure!("it is {value:?}"))
    })
    .await?)
}

/// Waits until the directory holds exactly one file, a snapshot, and returns its name.
async fn wait_single_file(dir: &Path) -> TestResult<String> {
    Ok(wait_until("one snapshot", WAIT_TIMEOUT, async || match &file_names(dir)?[..] {
        [name] if name.ends_with(".snap") => Ok(name.clone()),
        names => Err(failure!("{names:?}")),
    })
    .await?)
}

/// Returns the file name of a snapshot taken on January 1 of `year`, with the same cluster suffix
/// as the file `name`.
fn dated(name: &str, year: u32) -> String {
    let (_, cluster) = name.rsplit_once('-').unwrap();
    format!("tenure-snapshot-test-{year}0101T000000Z-{cluster}")
}

/// Checks that restoring `file` with the CLI undoes a later write.
async fn check_restore(cluster: &ServerCluster, file: &Path) -> TestResult {
    let (root, file) = (cluster.client()?, file.display().to_string());
    put_cubbyhole(&root, "x", "after").await?;
    let restore = ["operator", "raft", "snapshot", "restore", &file];
    run_ok(cluster, 0, &restore)?;
    let value = get_cubbyhole(&root, "x").await?;
    ensure!(value.contains("before"), "{value}");
    Ok(())
}

async fn node_with_secret(scenario: &Scenario) -> TestResult<ServerCluster> {
    let cluster = single_node(scenario).await?;
    put_cubbyhole(&cluster.client()?, "x", "before").await?;
    Ok(cluster)
}

#[test]
#[ignore = "system: real time"]
fn damaged_and_foreign_files_do_not_count_as_snapshots() {
    run(async |scenario| {
        let mut cluster = node_with_secret(scenario).await?;
        let dir = scenario.dir().join("backups");
        restart_with(&mut cluster, local(&dir, "1d", 2)).await?;
        let first = wait_single_file(&dir).await?;
        let taken = wait_metric(&cluster, LAST_SUCCESS, |_| true).await?;
        let metadata = fs::metadata(dir.join(&first))?;
        wait_metric(&cluster, LAST_SIZE, |size| size == metadata.len()).await?;
        let mode = metadata.permissions().mode();
        ensure!(mode & 0o777 == 0o600, "mode {mode:o}");
        check_restore(&cluster, &dir.join(&first)).await?;

        scenario.log("the last snapshot is truncated, and other files surround it");
        let mut content = fs::read(dir.join(&first))?;
        let kept = [
            dated(&first, 2003),
            dated(&first, 2999),
            dated("another-00000000.snap", 2001),
            format!("{}.keep", dated(&first, 2001)),
        ];
        let deleted = [dated(&first, 2001), format!("{}.partial", dated(&first, 2002))];
        for name in kept.iter().chain(&deleted) {
            fs::write(dir.join(name), &content)?;
        }
        content.pop();
        fs::write(dir.join(&first), &content)?;
        restart_with(&mut cluster, local(&dir, "1d", 2)).await?;
        wait_metric(&cluster, LAST_SUCCESS, |time| time > taken).await?;
        Ok(wait_until("retention", WAIT_TIMEOUT, async || {
            let (old, new): (Vec<_>, Vec<_>) =
                (file_names(&dir)?.into_iter()).partition(|name| kept.contains(name));
            ensure!(old.len() == kept.len() && new.len() == 1, "{old:?} {new:?}");
            snapshot_records(&fs::read(dir.join(&new[0]))?).map(drop)
        })
        .await?)
    });
}

#[test]
#[ignore = "system: real time"]
fn an_undecodable_snapshot_is_reported_and_displaces_no_other() {
    run(async |scenario| {
        let mut cluster = node_with_secret(scenario).await?;
        let dir = scenario.dir().join("backups");
        let valid = save(&cluster.client()?).await?;

        scenario.log("the state has a damaged record");
        restore(&cluster.client()?, &corrupt(&valid, CubbyholeSecrets::ID)?, false).await?;
        restart_with(&mut cluster, local(&dir, "1d", 2)).await?;
        wait_until("the problem is reported", WAIT_TIMEOUT, async || {
            let problems = cluster.node(0)?.status().await?.problems;
            let is_reported = problems.iter().any(|problem| problem.text.contains("be decoded"));
            ensure!(is_reported, "{problems:?}");
            Ok(())
        })
        .await?;
        wait_metric(&cluster, OVERDUE, |value| value == 1).await?;
        let success = metric(&cluster, 0, LAST_SUCCESS).await?;
        ensure!(success.is_none(), "{success:?}");

        scenario.log("after a repair and a restart, two failed files follow two valid ones");
        let failed = wait_single_file(&dir).await?;
        let undecodable = fs::read(dir.join(&failed))?;
        restore(&cluster.client()?, &valid, false).await?;
        cluster.client()?.rotate().await?;
        cluster.node_mut(0)?.kill();

        fs::remove_dir_all(&dir)?;
        fs::create_dir(&dir)?;
        let names = [2001, 2002, 2003, 2004].map(|year| dated(&failed, year));
        for (name, content) in names.iter().zip([&valid, &valid, &undecodable, &undecodable]) {
            fs::write(dir.join(name), content)?;
        }
        restart_with(&mut cluster, local(&dir, "1d", 2)).await?;

        cluster.node(0)?.wait_for_log("deleted an old snapshot").await?;
        let files = file_names(&dir)?;
        ensure!(files.len() == 4, "{files:?}");
        ensure!(files.starts_with(&names[1..]), "{files:?}");

        Ok(())
    });
}

#[test]
#[ignore = "system: real time"]
fn a_failing_destination_is_reported_until_it_recovers() {
    run(async |scenario| {
        // A file is in the way of the directory.
        let dir = scenario.dir().join("backups");
        fs::write(&dir, "")?;
        let options =
            ServerOptions { extra_config: local(&dir, "2s", 1), ..ServerOptions::new(1)? };
        let cluster = crate::start(scenario, options).await?;
        wait_metric(&cluster, FAILURES, |count| count >= 2).await?;
        wait_metric(&cluster, OVERDUE, |value| value == 1).await?;
        // The status needs no token, so it must not reveal the destination.
        let problems = cluster.node(0)?.status().await?.problems;
        let path = dir.display().to_string();
        let is_revealed = problems.iter().any(|problem| problem.text.contains(&path));
        ensure!(!is_revealed, "{problems:?}");
        let success = metric(&cluster, 0, LAST_SUCCESS).await?;
        ensure!(success.is_none(), "{success:?}");

        fs::remove_file(&dir)?;
        wait_metric(&cluster, OVERDUE, |value| value == 0).await?;
        // A new snapshot may be in progress at any time, so check only that the oldest file is
        // replaced.
        let oldest = || -> TestResult<String> {
            let snapshots = file_names(&dir)?.into_iter().filter(|name| name.ends_with(".snap"));
            Ok(snapshots.min().ok_or_else(|| "no snapshot".to_owned())?)
        };
        let first = wait_until("a snapshot", WAIT_TIMEOUT, async || oldest()).await?;
        Ok(wait_until("a later snapshot replaces it", WAIT_TIMEOUT, async || {
            let current = oldest()?;
            ensure!(current > first, "{current}");
            Ok(())
        })
        .await?)
    });
}

#[test]
#[ignore = "system: elections"]
fn the_next_active_node_continues_the_schedule() {
    run(async |scenario| {
        let dir = scenario.dir().join("backups");
        let options = ServerOptions {
            extra_config: local(&dir, "1d", 5),
            ..ServerOptions::new(3)?.with_elections()
        };
        let mut cluster = crate::start(scenario, options).await?;
        let first = wait_single_file(&dir).await?;
        let active = cluster.wait_active().await?;
        cluster.node_mut(active)?.kill();
        wait_until("one node reports a snapshot", WAIT_TIMEOUT, async || {
            let mut reported = Vec::new();
            for index in crate::other_nodes_of(active) {
                reported.extend(metric(&cluster, index, LAST_SUCCESS).await?);
            }
            ensure!(reported.len() == 1, "{reported:?}");
            Ok(())
        })
        .await?;
        let files = file_names(&dir)?;
        ensure!(files == [first], "{files:?}");
        Ok(())
    });
}

#[test]
#[ignore = "system: real time"]
fn an_active_node_without_the_schedule_reports_it() {
    run(async |scenario| {
        let mut cluster = crate::start(scenario, ServerOptions::new(3)?).await?;
        let active = cluster.wait_active().await?;
        let standby = (active + 1) % 3;
        let schedule = local(&scenario.dir().join("backups"), "1d", 1);
        for (stanza, expected) in [(schedule, 1), (String::new(), 0)] {
            cluster.options.extra_config = stanza;
            // The standby stays sealed, so it cannot become active and run the schedule.
            cluster.restart(standby).await?;
            wait_until("the problem changes", WAIT_TIMEOUT, async || {
                let active = cluster.wait_active().await?;
                let value = metric(&cluster, active, OVERDUE).await?;
                ensure!(value.unwrap_or(0) == expected, "{value:?}");
                Ok(())
            })
            .await?;
        }
        Ok(())
    });
}

/// Returns the key, encryption and ETag of each object in moto's bucket.
fn objects(moto: &Moto) -> TestResult<Vec<String>> {
    let script = "s3 = client('s3')
for item in s3.list_objects_v2(Bucket='orders').get('Contents', []):
    found = s3.get_object(Bucket='orders', Key=item['Key'])
    print(item['Key'], found.get('ServerSideEncryption'), item['ETag'])";
    let output = moto.run(&moto.admin, script)?;
    Ok(output.lines().map(str::to_owned).collect())
}

#[test]
#[ignore = "system: other programs"]
fn s3_snapshots_are_uploaded_in_parts_and_restored() {
    run(async |scenario| {
        let moto = Moto::start(&scenario.logs())?;
        let stanza = format!(
            "snapshot_auto \"test\" {{\n interval = \"1d\"\n storage_type = \"aws-s3\"\n \
             aws_s3_bucket = \"orders\"\n aws_s3_endpoint = \"{}\"\n \
             aws_s3_server_side_encryption = true\n}}\n",
            moto.url()
        );
        let mut cluster = node_with_secret(scenario).await?;
        // 9 MiB need two parts.
        write_large_secrets(&cluster.client()?, 36).await?;
        cluster.node_mut(0)?.environment.extend([
            ("AWS_ACCESS_KEY_ID".into(), moto.admin.id.clone()),
            ("AWS_SECRET_ACCESS_KEY".into(), moto.admin.secret.clone()),
        ]);
        restart_with(&mut cluster, stanza.clone()).await?;
        let taken = wait_metric(&cluster, LAST_SUCCESS, |_| true).await?;
        let found = objects(&moto)?;
        let is_expected = |object: &str| object.contains(" AES256 ") && object.ends_with("-2\"");
        ensure!(found.len() == 1 && is_expected(&found[0]), "{found:?}");

        let (first, _) = found[0].split_once(' ').unwrap();
        let file = scenario.dir().join("downloaded.snap");
        let script = format!(
            "s3 = client('s3')
open('{}', 'wb').write(s3.get_object(Bucket='orders', Key='{first}')['Body'].read())
s3.put_object(Bucket='orders', Key='{first}', Body=b'damaged')
s3.put_object(Bucket='orders', Key='{first}.keep', Body=b'')",
            file.display()
        );
        moto.run(&moto.admin, &script)?;
        check_restore(&cluster, &file).await?;

        scenario.log("after a restart, the damaged object is replaced and deleted");
        restart_with(&mut cluster, stanza).await?;
        wait_metric(&cluster, LAST_SUCCESS, |time| time > taken).await?;
        Ok(wait_until("retention", WAIT_TIMEOUT, async || {
            let found = objects(&moto)?;
            let is_done = found.len() == 2 && found[0].contains(".keep ") && is_expected(&found[1]);
            ensure!(is_done, "{found:?}");
            Ok(())
        })
        .await?)
    });
}
