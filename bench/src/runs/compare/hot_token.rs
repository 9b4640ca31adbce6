//! The hot-token table: one token on the active node, without TLS or auditing, beside OpenBao and
//! Vault.

use std::path::Path;

use futures_util::future::try_join_all;
use tenure_tests::server_cluster::Outcome;

use super::{
    Arguments,
    comparison::{Comparison, Ratio},
};
use crate::{
    http_cluster::{Cluster, Product, Program},
    report::Report,
    workload::Fixture,
};

/// Adds the table to the report.
pub async fn run(arguments: &Arguments, dir: &Path, report: &mut Report) -> Outcome<()> {
    let servers = arguments.http_servers()?;
    let clusters = try_join_all(servers.iter().map(|server| start(server, dir))).await?;

    let measure = async |row, server: usize| {
        let (cluster, fixture) = &clusters[server];
        // The other servers' load can cause an election, so find the active node every time.
        let endpoint = &cluster.active().await?.api;
        fixture
            .measure_http(row, endpoint, arguments.clients.get(), arguments.window())
            .await
    };

    let table = Comparison {
        name: "hot-token",
        servers: servers.iter().map(|server| server.product.name()).collect(),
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

/// Starts a cluster, and sets it up for the workloads.
pub async fn start(server: &Program, dir: &Path) -> Outcome<(Cluster, Fixture)> {
    let cluster = Cluster::start(server, dir, None).await?;
    let endpoint = &cluster.active().await?.api;

    let fixture = Fixture::create(endpoint, &cluster.root).await?;
    if server.product == Product::Tenure {
        fixture.create_quota(endpoint).await?;
    }

    Ok((cluster, fixture))
}
