//! Measures complete ACME orders on one Raft node, beside OpenBao.

mod account;
mod dns;
mod orders;

use std::{
    cell::Cell,
    fmt,
    num::NonZeroUsize,
    path::{Path, PathBuf},
    rc::Rc,
    time::Duration,
};

use serde_json::json;
use tenure_tests::server_cluster::{Outcome, tenure_binary};

use self::{account::Account, dns::Zone, orders::Client};
use super::{
    compare::{Comparison, Ratio, parse_seconds},
    print_version, temp_dir,
};
use crate::{
    bulk::send_all,
    http_cluster::{Cluster, Product, Program},
    report::Report,
    request::Request,
    sample::Sample,
};

/// The domain of the ordered names.
const DOMAIN: &str = "example.test";
/// The lowest ratio of Tenure's rate to OpenBao's that passes.
const RATE_RATIO_MIN: f64 = 5.0;
/// The lowest ratio of OpenBao's CPU time for an order to Tenure's that passes.
const CPU_RATIO_MIN: f64 = 3.0;

/// Options of the ACME benchmark.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Path to the `bao` executable
    #[arg(long)]
    openbao: Option<PathBuf>,
    /// Number of rounds, in which the servers take turns
    #[arg(long, default_value = "3")]
    rounds: NonZeroUsize,
    /// Time during which each round starts orders
    #[arg(long, default_value = "10", value_parser = parse_seconds)]
    seconds: Duration,
    /// Number of clients, each with its own account and connection
    #[arg(long, default_value = "16")]
    clients: NonZeroUsize,
    /// Number of names in an order. The targets apply only to orders with one name
    #[arg(long, default_value = "1")]
    names: NonZeroUsize,
    /// Intervals at which a client polls a pending authorization, in milliseconds. Each is a row
    #[arg(long, default_value = "250,25", value_delimiter = ',')]
    poll_ms: Vec<u64>,
}

/// A polling interval.
#[derive(Clone, Copy)]
struct Row(Duration);

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "polling every {} ms", self.0.as_millis())
    }
}

/// Measures orders at each polling interval.
///
/// # Errors
/// Fails if a server does not start, an order fails, or a target is missed.
pub async fn run(arguments: Arguments, dir: &Path) -> Outcome<()> {
    let temp = temp_dir(dir)?;
    let zone = Zone::serve().await?;

    println!();
    let mut clusters = Vec::new();
    for (product, path) in [
        (Product::Tenure, Some(tenure_binary()?)),
        (Product::OpenBao, arguments.openbao.clone()),
    ] {
        print_version(product.name(), path.as_deref())?;
        if let Some(path) = path {
            let cluster = start(&Program { product, path }, temp.path(), &zone).await;
            let failed = |error| format!("failed to set up {}: {error}", product.name());
            clusters.push(cluster.map_err(failed)?);
        }
    }
    println!(
        "\nClients: {}. Names in an order: {}. Figures are medians of {} × {:?}.\nCells are orders \
         per second (p99 in ms), and the server's CPU time for each. Ratios are above 1 if Tenure \
         is better.",
        arguments.clients, arguments.names, arguments.rounds, arguments.seconds
    );

    let table = Comparison {
        name: "acme",
        servers: clusters.iter().map(|one| one.product.name()).collect(),
        ratios: &[Ratio::Rate, Ratio::Cpu],
    };
    let mut report = Report::default();
    let rows = arguments.poll_ms.iter();
    let rows: Vec<Row> = rows.map(|ms| Row(Duration::from_millis(*ms))).collect();
    let measure =
        async |row, server: usize| measure(&arguments, &clusters[server], &zone, row).await;
    let results = table.run(arguments.rounds, &rows, &mut report, measure);
    let results = results.await?;

    for (row, samples) in rows.iter().zip(&results) {
        check_targets(&arguments, &row.to_string(), samples, &mut report);
    }
    add_details(&table.servers, &rows, &results, &mut report);
    report.finish(None)
}

/// Starts one node with a pki mount that serves ACME without account bindings.
async fn start(program: &Program, dir: &Path, zone: &Zone) -> Outcome<Cluster> {
    let cluster = Cluster::start_nodes(program, dir, 1, None).await?;
    let api = &cluster.active().await?.api;

    // Only OpenBao needs the list of headers.
    let headers = ["Replay-Nonce", "Link", "Location"];
    let mount = json!({ "type": "pki", "config": { "allowed_response_headers": headers } });
    let root = json!({ "common_name": "Benchmark CA", "key_type": "ec", "ttl": "720h" });
    let role = json!({
        "key_type": "ec",
        "allowed_domains": [DOMAIN],
        "allow_subdomains": true,
        "ttl": "24h",
    });
    let url = json!({ "path": format!("http://{}/v1/pki", api.address) });
    let acme = json!({
        "enabled": true,
        "default_directory_policy": "role:web",
        "dns_resolver": zone.address.to_string(),
        "eab_policy": "not-required",
    });

    for (path, body) in [
        ("sys/mounts/pki", mount),
        ("pki/root/generate/internal", root),
        ("pki/roles/web", role),
        ("pki/config/cluster", url),
        ("pki/config/acme", acme),
    ] {
        send_all(api, [Request::post(path, &cluster.root, &body)]).await?;
    }
    Ok(cluster)
}

/// Measures one round. The accounts are registered before it starts.
async fn measure(
    arguments: &Arguments,
    cluster: &Cluster,
    zone: &Rc<Zone>,
    Row(poll_interval): Row,
) -> Outcome<Sample> {
    let api = &cluster.active().await?.api;
    let requests = Rc::new(Cell::new(0));

    let mut clients = Vec::new();
    for _ in 0..arguments.clients.get() {
        let account = Account::register(api, Rc::clone(&requests)).await?;
        let zone = Rc::clone(zone);
        clients.push(Client::new(account, zone, arguments.names, poll_interval)?);
    }

    requests.set(0);
    let sample = cluster.measure(clients, arguments.seconds, true).await?;
    Ok(Sample {
        requests: Some(requests.get()),
        ..sample
    })
}

/// Checks the targets in one row. A short polling interval favours OpenBao's rate and a long one
/// its CPU time, so every row must pass.
fn check_targets(arguments: &Arguments, label: &str, samples: &[Sample], report: &mut Report) {
    let [_, openbao] = samples else { return };
    // Failures would lower OpenBao's rate.
    report.check_target(label, "no failures on OpenBao", openbao.failures == 0);

    if arguments.names.get() == 1 {
        let reaches = |ratio: Ratio, min| ratio.compute(samples).is_some_and(|value| value >= min);

        let target = format!("at least {RATE_RATIO_MIN}× OpenBao's rate");
        report.check_target(label, &target, reaches(Ratio::Rate, RATE_RATIO_MIN));
        let target = format!("at most 1/{CPU_RATIO_MIN} of OpenBao's CPU time");
        report.check_target(label, &target, reaches(Ratio::Cpu, CPU_RATIO_MIN));
    }
}

/// Adds a table with one row for each server and interval. Its last column reveals a server that
/// mostly waits.
fn add_details(servers: &[&str], rows: &[Row], results: &[Vec<Sample>], report: &mut Report) {
    let columns = [
        "Server",
        "Orders per second",
        "Median time",
        "CPU per order",
        "Requests per order",
        "Cores in use",
    ];
    report.start_table("acme-details", &columns);

    for (row, samples) in rows.iter().zip(results) {
        for (server, sample) in servers.iter().zip(samples) {
            let cpu_ms = sample.cluster_cpu_us.unwrap_or(f64::NAN) / 1_000.0;
            let requests = sample.requests.unwrap_or_default() as f64;
            report.add_row(&[
                format!("{server}, {row}"),
                format!("{:.2}", sample.rate),
                format!("{:.0} ms", sample.p50_ms),
                format!("{cpu_ms:.2} ms"),
                format!("{:.1}", requests / sample.successes as f64),
                format!("{:.2}", sample.rate * cpu_ms / 1_000.0),
            ]);
        }
    }
}
