//! Compares the full cluster's reads with those of a new cluster. The two take turns, because a
//! machine's speed can change by more than the target allows while a cluster fills.

use std::path::Path;

use tenure_tests::server_cluster::Outcome;

use super::run_slice;
use crate::{
    operation::TargetNode,
    runs::temp_dir,
    sample::Sample,
    tenure::Tenure,
    workload::{Fixture, Workload},
};

const ROUNDS: usize = 9;

/// Returns the median reads of a nearly empty cluster, and those of `full`.
pub(super) async fn run(full: &mut Tenure, fixture: &Fixture, dir: &Path) -> Outcome<[Sample; 2]> {
    let temp = temp_dir(dir)?;
    let mut empty = Tenure::start(temp.path(), 3, false).await?;
    let endpoint = empty.http_endpoint(TargetNode::Active).await?;
    let empty_fixture = Fixture::create(&endpoint, empty.keys.root.expose()).await?;

    let mut empty_reads = Vec::new();
    let mut full_reads = Vec::new();
    for _ in 0..ROUNDS {
        empty_reads.push(run_slice(&mut empty, &empty_fixture, Workload::KvRead).await?);
        full_reads.push(run_slice(full, fixture, Workload::KvRead).await?);
    }

    Ok([Sample::median(&empty_reads), Sample::median(&full_reads)])
}
