//! The production table: many services with TLS and auditing, beside OpenBao and Vault.

use std::{path::Path, rc::Rc};

use futures_util::future::try_join_all;
use tenure_tests::{
    postgres::{self, Postgres},
    server_cluster::Outcome,
};

use super::{
    Arguments,
    comparison::{Comparison, Ratio},
};
use crate::{
    http_cluster::{Certificates, Cluster},
    memory,
    production::{Dataset, Deployment, Workload},
    report::{Report, format_count},
};

/// Adds the table to the report, and prints the leaders' memory.
pub async fn run(arguments: &Arguments, dir: &Path, report: &mut Report) -> Outcome<()> {
    let mut rows = arguments.selected_rows();
    let postgres = start_postgres(&mut rows, dir)?;
    let database = postgres.as_ref().map(|postgres| postgres.address);
    let dataset = Rc::new(Dataset::generate(arguments.services.get())?);

    let certificates = Certificates::generate(dir)?;
    let servers = arguments.http_servers()?;
    let start = |server| Cluster::start(server, dir, Some(&certificates));
    let clusters = try_join_all(servers.iter().map(start)).await?;

    let mut deployments = Vec::new();
    let mut leader_memory = Vec::new();
    for cluster in clusters {
        let name = cluster.product.name();
        eprintln!("setting up {name}");
        let deployment = Deployment::create(cluster, Rc::clone(&dataset), database)
            .await
            .map_err(|error| format!("failed to set up {name}: {error}"))?;

        let leader = deployment.cluster.active().await?;
        let mib = memory::mib(leader.process.pid(), memory::RESIDENT)?;
        leader_memory.push(format!("{name} {mib} MiB"));
        deployments.push(deployment);
    }

    let table = Comparison {
        name: "production",
        servers: servers.iter().map(|server| server.product.name()).collect(),
        ratios: &[Ratio::Rate, Ratio::Cpu],
    };
    let measure =
        async |row, server: usize| deployments[server].measure(row, arguments.seconds).await;
    table.run(arguments.rounds, &rows, report, measure).await?;

    println!(
        "\nThe leader's resident memory after the setup of {} services: {}.",
        format_count(arguments.services.get() as f64),
        leader_memory.join(", ")
    );
    Ok(())
}

/// Starts PostgreSQL if a row needs it. If it is not installed, reports that and removes the row.
fn start_postgres(rows: &mut Vec<Workload>, dir: &Path) -> Outcome<Option<Postgres>> {
    if !rows.contains(&Workload::PostgresCreds) {
        return Ok(None);
    }

    if postgres::bin_dir().is_none() {
        println!("\nPostgreSQL credentials: NOT MEASURED. `make test-setup` installs PostgreSQL.");
        rows.retain(|row| *row != Workload::PostgresCreds);
        return Ok(None);
    }

    Postgres::start_quiet(dir).map(Some)
}
