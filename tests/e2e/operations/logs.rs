//! Log volume during a prolonged failure.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use tenure_tests::server_cluster::{ServerCluster, ServerOptions, Traffic};

use crate::{TestResult, other_nodes_of, run, start};

/// How long the follower stays down. The leader retries it about twenty times per second.
const DOWNTIME: Duration = Duration::from_secs(20);
/// The most log lines allowed during `DOWNTIME`: enough for each distinct Raft log message about an
/// unreachable peer to appear once.
const LINES_MAX: usize = 60;

/// A dead follower causes only a few log lines on the leader, with no repeats. Without
/// deduplication there would be about 650.
#[test]
#[ignore = "system: real time"]
fn dead_follower_is_logged_once() {
    run(async |scenario| {
        let options = ServerOptions { log_level: "info".to_owned(), ..ServerOptions::new(3)? };
        let mut cluster = start(scenario, options).await?;
        let active = cluster.wait_active().await?;
        let [dead, alive] = other_nodes_of(active);
        let traffic = Traffic::start(&cluster, &[active, alive], 2)?;
        let log_offset = read_log(&mut cluster, active)?.1.len();
        cluster.node_mut(dead)?.kill();
        tokio::time::sleep(DOWNTIME).await;
        let (path, text) = read_log(&mut cluster, active)?;
        traffic.finish().await?.verify(&cluster, &[active, alive]).await?;
        let lines: Vec<&str> = text[log_offset..].lines().collect();
        scenario.log(format!("{} lines in {DOWNTIME:?}", lines.len()));
        ensure!(lines.len() <= LINES_MAX, "{} lines: see {}", lines.len(), path.display());
        let name = format!("node={:?}", cluster.node(dead)?.name);
        let names_peer = lines.iter().any(|line| line.contains(&name));
        let has_raw_values = lines.iter().any(|line| line.contains("Unreachable"));
        ensure!(names_peer && !has_raw_values, "{}", lines.join("\n"));
        // Apart from the timestamp, every line must be unique.
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for line in lines {
            let message = line.split_once(' ').map_or(line, |(_, message)| message);
            *counts.entry(message).or_default() += 1;
        }
        let most_repeated = counts.iter().max_by_key(|(_, count)| **count);
        ensure!(
            most_repeated.is_none_or(|(_, count)| *count <= 1),
            "repeated message: {most_repeated:?}"
        );
        Ok(())
    });
}

fn read_log(cluster: &mut ServerCluster, index: usize) -> TestResult<(PathBuf, String)> {
    let path = cluster.node_mut(index)?.process()?.stderr().to_owned();
    let text = std::fs::read_to_string(&path)?;
    Ok((path, text))
}
