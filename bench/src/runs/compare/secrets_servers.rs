//! Runs the workloads against Tenure, over HTTP and gRPC, and against OpenBao and Vault.

use std::path::Path;

use tenure_tests::server_cluster::{Outcome, ServerOptions};

use super::Arguments;
use crate::{
    closed_loop::Sample,
    openbao::{self, Product},
    operation::TargetNode,
    report::{Report, format_sample},
    tenure::Tenure,
    workload::{Fixture, Workload},
};

/// The target throughput with TLS and auditing, as a multiple of the faster other server's.
const SECURE_TARGET: f64 = 8.0;
/// The other server's p99 latency should be at least this multiple of Tenure's.
const P99_TARGET: f64 = 3.0;

/// How the servers are configured.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Setup {
    /// Without TLS and auditing.
    Plain,
    /// With TLS, and an audit log in a file.
    Secure,
}

struct Servers {
    tenure: Tenure,
    fixture: Fixture,
    others: Vec<(openbao::Cluster, Fixture)>,
    names: Vec<&'static str>,
}

/// Returns the other servers whose executables are given.
fn other_programs(arguments: &Arguments) -> Vec<(Product, &Path)> {
    let programs = [
        (Product::OpenBao, &arguments.openbao),
        (Product::Vault, &arguments.vault),
    ];
    let programs = programs.into_iter();
    programs
        .filter_map(|(product, path)| Some((product, path.as_deref()?)))
        .collect()
}

/// Returns the names of the measured systems: Tenure over HTTP, Tenure over gRPC, then the others.
fn system_names(arguments: &Arguments) -> Vec<&'static str> {
    let mut names = vec!["Tenure, HTTP", "Tenure, gRPC"];
    let others = other_programs(arguments).into_iter();
    names.extend(others.map(|(product, _)| product.name()));
    names
}

impl Servers {
    async fn start(arguments: &Arguments, setup: Setup, dir: &Path) -> Outcome<Self> {
        let is_secure = setup == Setup::Secure;
        let audit =
            "audit \"file\" \"file\" {\n  options {\n    file_path = \"{dir}/audit.log\"\n  }\n}\n";
        let audit = is_secure.then_some(audit);
        let options = ServerOptions {
            extra_config: audit.unwrap_or_default().to_owned(),
            ..Tenure::options(3, is_secure)?
        };
        let mut tenure = Tenure::start_with(&dir.join("tenure"), options).await?;
        let endpoint = tenure.http_endpoint(TargetNode::Active).await?;
        let fixture = Fixture::create(&endpoint, tenure.keys.root.expose()).await?;
        let programs = other_programs(arguments).into_iter();
        let ca = is_secure.then_some(&tenure.cluster.ca);
        let start = async |(product, program): (Product, &Path)| -> Outcome<_> {
            let options = openbao::Options { product, ca, audit };
            let dir = dir.join(product.name());
            let cluster = openbao::Cluster::start_with(program, &dir, 3, options).await?;
            let endpoint = cluster.endpoint(cluster.active().await?);
            let fixture = Fixture::create(&endpoint, &cluster.root).await?;
            Ok((cluster, fixture))
        };
        let others = futures_util::future::try_join_all(programs.map(start)).await?;
        Ok(Self {
            tenure,
            fixture,
            others,
            names: system_names(arguments),
        })
    }

    async fn measure(
        &mut self,
        arguments: &Arguments,
        workload: Workload,
    ) -> Outcome<Vec<Option<Sample>>> {
        let (clients, window) = (arguments.clients, arguments.window());
        if workload == Workload::LoginUnderQuota {
            let endpoint = self.tenure.http_endpoint(TargetNode::Active).await?;
            self.fixture.create_quota(&endpoint).await?;
        }
        let samples = arguments.take_turns(self.names.len(), async |system| {
            // The other servers' load can cause an election, so find the active node every time.
            let sample = match system {
                0 => {
                    let endpoint = self.tenure.http_endpoint(TargetNode::Active).await?;
                    self.fixture
                        .measure_http(workload, &endpoint, clients, window)
                        .await
                }
                1 => {
                    let active = self.tenure.node_index(TargetNode::Active).await?;
                    let channels = self.tenure.channels(active, clients).await?;
                    self.fixture.measure_grpc(workload, channels, window).await
                }
                _ => {
                    let (cluster, fixture) = &self.others[system - 2];
                    let endpoint = cluster.endpoint(cluster.active().await?);
                    let sample = fixture
                        .measure_http(workload, &endpoint, clients, window)
                        .await;
                    // OpenBao can fail every request when logins compete for a secret ID.
                    let report = |error: &String| eprintln!("{}: {error}", self.names[system]);
                    return Ok(sample.inspect_err(report).ok());
                }
            };
            sample.map(Some)
        });
        samples
            .await
            .map_err(|error| format!("{workload}: {error}"))
    }
}

/// Adds the table for one setup to the report.
pub async fn run(
    arguments: &Arguments,
    setup: Setup,
    dir: &Path,
    report: &mut Report,
) -> Outcome<()> {
    let names = system_names(arguments);
    let columns = [&["Workload"], &names[..], &["HTTP ÷ faster other"]].concat();
    let table = match setup {
        Setup::Plain => "plain",
        Setup::Secure => "secure",
    };
    report.start_table(table, &columns);
    for workload in &arguments.workloads {
        // New clusters keep a row from running on the data that earlier rows wrote.
        let temp = crate::runs::temp_dir(dir)?;
        let mut servers = Servers::start(arguments, setup, temp.path()).await?;
        let samples = servers.measure(arguments, *workload).await?;
        let name = workload.to_string();
        let target = match setup {
            Setup::Plain => workload.target(),
            Setup::Secure => SECURE_TARGET,
        };
        let mut cells = vec![name.clone()];
        cells.extend(samples.iter().map(|sample| format_sample(sample.as_ref())));
        cells.push(compare(&name, &samples, target, report));
        report.add_row(&cells);
    }
    Ok(())
}

/// Returns the ratio of Tenure's rate over HTTP to the faster other server's, and checks the targets.
fn compare(name: &str, samples: &[Option<Sample>], target: f64, report: &mut Report) -> String {
    let others = samples.iter().skip(2).flatten();
    let best = others.max_by(|a, b| a.rate.total_cmp(&b.rate));
    let (Some(Some(tenure)), Some(best)) = (samples.first(), best) else {
        return "–".to_owned();
    };
    let ratio = tenure.rate / best.rate;
    let is_met = ratio >= target && tenure.failures == 0;
    report.check_target(name, &format!("{target}×"), is_met);
    report.check_target(name, "p99", tenure.p99_ms * P99_TARGET <= best.p99_ms);
    format!("{ratio:.1}×")
}
