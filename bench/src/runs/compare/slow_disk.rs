//! The slow-disk table: token creation while each fsync takes as long as on a cloud's block storage,
//! beside OpenBao, Vault and etcd.

use std::{fmt, path::Path, time::Duration};

use futures_util::future::try_join_all;
use tenure_tests::server_cluster::Outcome;

use super::{
    Arguments,
    comparison::{Comparison, Ratio},
    hot_token,
};
use crate::{
    etcd::Etcd,
    operation::{Operation, TargetNode},
    report::Report,
    sample::Sample,
    slow_fsync::delay_every_fsync,
    tenure::Tenure,
    workload::Workload,
};

const FSYNC_TIME: Duration = Duration::from_millis(2);

/// A row of the table.
#[derive(Clone, Copy, clap::ValueEnum)]
pub enum Row {
    #[value(name = "1-active")]
    Active1,
    #[value(name = "1-standby")]
    Standby1,
    #[value(name = "8-active")]
    Active8,
    #[value(name = "8-standby")]
    Standby8,
    #[value(name = "64-active")]
    Active64,
    #[value(name = "64-standby")]
    Standby64,
}

impl Row {
    /// Returns the number of clients, and their node.
    fn load(self) -> (usize, TargetNode) {
        match self {
            Self::Active1 => (1, TargetNode::Active),
            Self::Standby1 => (1, TargetNode::Standby),
            Self::Active8 => (8, TargetNode::Active),
            Self::Standby8 => (8, TargetNode::Standby),
            Self::Active64 => (64, TargetNode::Active),
            Self::Standby64 => (64, TargetNode::Standby),
        }
    }

    /// Returns the lowest ratio to etcd's rate that passes, if the row has a target.
    fn target(self) -> Option<f64> {
        match self {
            Self::Active1 => Some(0.9),
            Self::Active8 => Some(1.5),
            Self::Active64 => Some(1.0),
            Self::Standby1 | Self::Standby8 | Self::Standby64 => None,
        }
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (clients, node) = self.load();
        let plural = if clients == 1 { "" } else { "s" };

        write!(f, "{clients} client{plural}, {node}")
    }
}

/// Adds the table to the report. Every server that is started afterwards has a slow disk too.
pub async fn run(arguments: &Arguments, dir: &Path, report: &mut Report) -> Outcome<()> {
    delay_every_fsync(FSYNC_TIME)?;

    let mut tenure = Tenure::start(&dir.join("tenure"), 3, false).await?;
    let http_peers = arguments.http_peers();
    let clusters = try_join_all(http_peers.iter().map(|peer| hot_token::start(peer, dir))).await?;
    let etcd = match &arguments.etcd {
        Some(program) => Some(Etcd::start(program, &dir.join("etcd")).await?),
        None => None,
    };

    let mut servers = vec!["Tenure"];
    servers.extend(http_peers.iter().map(|peer| peer.product.name()));
    servers.extend(etcd.is_some().then_some("etcd"));

    let window = arguments.window();
    let measure = async |row: Row, server: usize| {
        let (clients, node) = row.load();
        let Some(peer) = server.checked_sub(1) else {
            return tenure
                .measure(Operation::Create, node, clients, window)
                .await;
        };

        match (clusters.get(peer), &etcd) {
            (Some((cluster, fixture)), _) => {
                let endpoint = &cluster.node(node).await?.api;
                fixture
                    .measure_http(Workload::TokenCreate, endpoint, clients, window)
                    .await
            }
            (None, Some(etcd)) => etcd.measure(Operation::Create, node, clients, window).await,
            (None, None) => Err(format!("there is no server {server}")),
        }
    };

    let table = Comparison {
        name: "slow-disk",
        servers,
        ratios: &[Ratio::Rate],
    };
    let rows = arguments.selected_rows();
    let results = table.run(arguments.rounds, &rows, report, measure).await?;

    if etcd.is_some() {
        for (row, samples) in rows.iter().zip(&results) {
            check_target(*row, samples, report);
        }
    }
    Ok(())
}

/// Checks Tenure's rate, which is the first sample, against etcd's, which is the last.
fn check_target(row: Row, samples: &[Sample], report: &mut Report) {
    if let (Some(ratio), [tenure, .., etcd]) = (row.target(), samples) {
        let target = format!("at least {ratio}× etcd's rate");
        report.check_target(&row.to_string(), &target, tenure.rate >= ratio * etcd.rate);
    }
}
