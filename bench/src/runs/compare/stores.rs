//! Compares Tenure's gRPC calls with their counterparts on the bare stack and on etcd.

use std::path::Path;

use tenure_tests::server_cluster::Outcome;

use super::Arguments;
use crate::{
    bare::{BareCluster, BareRequest},
    closed_loop::Sample,
    etcd::Etcd,
    metrics::WriteStats,
    operation::{
        Operation::{self, Create, GrantLease, LookupSelf},
        TargetNode::{self, Active, Standby},
    },
    report::{Report, format_sample},
    tenure::Tenure,
};

/// The least throughput that Tenure should have, as a multiple of another system's.
#[derive(Clone, Copy)]
enum Target {
    Etcd(f64),
    BareStack(f64),
}

const ROWS: [(Operation, TargetNode, Target); 6] = [
    (Create, Active, Target::Etcd(1.2)),
    (Create, Standby, Target::Etcd(1.0)),
    (GrantLease, Active, Target::Etcd(1.3)),
    (GrantLease, Standby, Target::Etcd(1.3)),
    (LookupSelf, Active, Target::Etcd(1.0)),
    (LookupSelf, Standby, Target::BareStack(0.75)),
];
const KEEP_ALIVE_TARGET: Target = Target::Etcd(0.5);

/// Adds the table to the report.
pub async fn run(arguments: &Arguments, dir: &Path, report: &mut Report) -> Outcome<()> {
    let mut tenure = Tenure::start(&dir.join("tenure"), 3, false).await?;
    let bare = BareCluster::start(&dir.join("bare"), 3).await?;
    let etcd = match &arguments.etcd {
        Some(program) => Some(Etcd::start(program, &dir.join("etcd")).await?),
        None => None,
    };
    let (clients, window) = (arguments.clients, arguments.window());
    let columns = ["Call", "Tenure", "Bare stack", "etcd", "Tenure ÷ etcd"];
    report.start_table("stores", &columns);
    for (operation, node, target) in ROWS {
        // Tenure goes first, and the bare stack writes as many keys and bytes as Tenure did.
        let mut written = WriteStats::default();
        let samples = arguments.take_turns(3, async |system| match (system, &etcd) {
            (0, _) => {
                let (sample, counts) = tenure.measure(operation, node, clients, window).await?;
                written = counts.written;
                Ok(Some(sample))
            }
            (1, _) => {
                let request = match operation.is_read() {
                    true => BareRequest::Get,
                    false => BareRequest::Put(written),
                };
                bare.measure(request, node, clients, window).await.map(Some)
            }
            (_, Some(etcd)) => etcd
                .measure(operation, node, clients, window)
                .await
                .map(Some),
            (_, None) => Ok(None),
        });
        add_row(
            report,
            &format!("{operation}, {node}"),
            &samples.await?,
            target,
        );
    }
    let samples = arguments.take_turns(3, async |system| match (system, &etcd) {
        (0, _) => tenure.measure_keep_alive(window).await.map(Some),
        (2, Some(etcd)) => etcd.measure_keep_alive(window).await.map(Some),
        _ => Ok(None),
    });
    add_row(
        report,
        "lease renewals on streams",
        &samples.await?,
        KEEP_ALIVE_TARGET,
    );
    Ok(())
}

fn add_row(report: &mut Report, name: &str, samples: &[Option<Sample>], target: Target) {
    let mut cells = vec![name.to_owned()];
    cells.extend(samples.iter().map(|sample| format_sample(sample.as_ref())));
    let sample = |system: usize| samples.get(system).and_then(Option::as_ref);
    let ratio_to = |system: usize| Some(sample(0)?.rate / sample(system)?.rate);
    cells.push(ratio_to(2).map_or("–".to_owned(), |ratio| format!("{ratio:.2}×")));
    report.add_row(&cells);

    let (other, other_name, least) = match target {
        Target::BareStack(least) => (1, "bare stack", least),
        Target::Etcd(least) => (2, "etcd", least),
    };
    if let (Some(tenure), Some(ratio)) = (sample(0), ratio_to(other)) {
        let is_met = ratio >= least && tenure.failures == 0;
        report.check_target(name, &format!("{least}× {other_name}"), is_met);
    }
}
