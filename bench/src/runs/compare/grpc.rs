//! The gRPC table: Tenure's calls beside their counterparts on etcd.

use std::{fmt, path::Path};

use tenure_tests::server_cluster::Outcome;

use super::{
    Arguments,
    comparison::{Comparison, Ratio},
};
use crate::{
    etcd::Etcd,
    operation::{Operation, TargetNode},
    report::Report,
    tenure::Tenure,
};

/// A row of the table.
#[derive(Clone, Copy, clap::ValueEnum)]
pub enum Row {
    CreateActive,
    CreateStandby,
    GrantActive,
    GrantStandby,
    LookupActive,
    LookupStandby,
    KeepAlive,
}

impl Row {
    /// Returns the call and its node, or `None` if the row uses streams.
    fn unary_call(self) -> Option<(Operation, TargetNode)> {
        match self {
            Self::CreateActive => Some((Operation::Create, TargetNode::Active)),
            Self::CreateStandby => Some((Operation::Create, TargetNode::Standby)),
            Self::GrantActive => Some((Operation::GrantLease, TargetNode::Active)),
            Self::GrantStandby => Some((Operation::GrantLease, TargetNode::Standby)),
            Self::LookupActive => Some((Operation::LookupSelf, TargetNode::Active)),
            Self::LookupStandby => Some((Operation::LookupSelf, TargetNode::Standby)),
            Self::KeepAlive => None,
        }
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.unary_call() {
            Some((operation, node)) => write!(f, "{operation}, {node}"),
            None => f.write_str("lease renewals on streams"),
        }
    }
}

/// Adds the table to the report. Fails if a standby of Tenure forwards a lookup.
pub async fn run(arguments: &Arguments, dir: &Path, report: &mut Report) -> Outcome<()> {
    let mut tenure = Tenure::start(&dir.join("tenure"), 3, false).await?;
    let etcd = match &arguments.etcd {
        Some(program) => Some(Etcd::start(program, &dir.join("etcd")).await?),
        None => None,
    };

    let clients = arguments.clients.get();
    let window = arguments.window();
    let measure = async |row: Row, server: usize| {
        let peer = etcd.as_ref().filter(|_| server > 0);
        match (peer, row.unary_call()) {
            (None, Some((call, node))) => tenure.measure(call, node, clients, window).await,
            (None, None) => tenure.measure_keep_alive(window).await,
            (Some(etcd), Some((call, node))) => etcd.measure(call, node, clients, window).await,
            (Some(etcd), None) => etcd.measure_keep_alive(window).await,
        }
    };

    let mut servers = vec!["Tenure"];
    servers.extend(etcd.is_some().then_some("etcd"));
    let table = Comparison {
        name: "grpc",
        servers,
        ratios: &[Ratio::Rate],
    };
    table
        .run(
            arguments.rounds,
            &arguments.selected_rows(),
            report,
            measure,
        )
        .await
        .map(drop)
}
