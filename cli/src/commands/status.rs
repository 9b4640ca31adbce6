//! `tenure status`, and the seal status report that `operator unseal` also prints.

use std::time::Duration;

use clap::Args;
use serde::Serialize;
use tenure_client::proto::{HaStatus, Problem, SealStatus};
use tenure_core::cluster_version::{ClusterVersion, RAISE_COMMAND};

use super::common::{CommonArgs, Context};
use crate::{
    failure::{Failure, code},
    output::{Report, key_values, time},
};

/// A server that supports a higher cluster version raises older data to this one by itself.
const MINIMUM: u32 = ClusterVersion::MINIMUM.get();

/// Flags of `tenure status`.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    common: CommonArgs,
}

pub(crate) async fn run(args: StatusArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    // Do not retry: a status check should report the current state.
    let client = context
        .anonymous_client(&args.common)?
        .with_retry_window(Duration::ZERO);
    // Any error exits with 1, because 2 means "sealed" and the seal state is unknown.
    let status = client.seal_status().await.map_err(|error| {
        Failure::local(format!("Error checking seal status: {error}")).with_hint(&error)
    })?;
    let report = seal_report(&status)?;
    args.common
        .output
        .show(&report, context.env, context.console)?;
    if status.sealed || !status.initialized {
        Ok(code::REJECTED)
    } else {
        Ok(code::OK)
    }
}

/// The fields of Vault's `sys/seal-status` and `sys/leader`, combined as in `vault status
/// -format=json`.
#[derive(Serialize)]
pub(crate) struct StatusBody {
    r#type: String,
    initialized: bool,
    sealed: bool,
    t: u32,
    n: u32,
    progress: u32,
    nonce: String,
    version: String,
    migration: bool,
    recovery_seal: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    recovery_unseal: bool,
    storage_type: String,
    cluster_name: String,
    cluster_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    snapshot_time: Option<String>,
    ha_enabled: bool,
    is_self: bool,
    leader_address: String,
    leader_cluster_address: String,
    raft_committed_index: u64,
    raft_applied_index: u64,
    expiration_held: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    complete_until: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster_version: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pending_cluster_version: Option<u32>,
    #[serde(skip_serializing_if = "String::is_empty")]
    join_error: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    non_voter: bool,
    no_quorum: bool,
    removed_from_cluster: bool,
    problems: Vec<ProblemBody>,
}

#[derive(Serialize)]
struct ProblemBody {
    kind: String,
    text: String,
    since: Option<String>,
}

/// Builds the output of `status` and `operator unseal`.
pub(crate) fn seal_report(status: &SealStatus) -> Result<Report<StatusBody>, Failure> {
    let ha = status.ha.clone().unwrap_or_default();
    let body = StatusBody {
        r#type: status.r#type.clone(),
        initialized: status.initialized,
        sealed: status.sealed,
        t: status.threshold,
        n: status.shares,
        progress: status.progress,
        nonce: status.nonce.clone(),
        version: status.version.clone(),
        migration: status.migration,
        recovery_seal: status.recovery_seal,
        recovery_unseal: status.recovery_unseal,
        storage_type: status.storage_type.clone(),
        cluster_name: status.cluster_name.clone(),
        cluster_id: status.cluster_id.clone(),
        snapshot_time: status.snapshot_time.as_ref().map(time),
        ha_enabled: status.snapshot_time.is_none(),
        is_self: ha.active,
        leader_address: ha.leader_address.clone(),
        leader_cluster_address: ha.leader_cluster_address.clone(),
        raft_committed_index: ha.committed_index,
        raft_applied_index: ha.applied_index,
        expiration_held: ha.expiration_held,
        complete_until: ha.complete_until.as_ref().map(time),
        cluster_version: Some(ha.cluster_version).filter(|version| *version != 0),
        pending_cluster_version: Some(ha.pending_cluster_version).filter(|version| *version != 0),
        join_error: status.join_error.clone(),
        non_voter: ha.non_voter,
        no_quorum: ha.no_quorum,
        removed_from_cluster: ha.removed,
        problems: status.problems.iter().map(problem_body).collect(),
    };

    Report::flat(key_values(&rows(status, &ha)), body)
}

fn problem_body(problem: &Problem) -> ProblemBody {
    ProblemBody {
        kind: problem.kind.clone(),
        text: problem.text.clone(),
        since: problem.since.as_ref().map(time),
    }
}

fn rows(status: &SealStatus, ha: &HaStatus) -> Vec<(String, String)> {
    let or_na = |text: &str| {
        if text.is_empty() {
            "n/a".to_owned()
        } else {
            text.to_owned()
        }
    };

    let mut rows = vec![
        ("Seal Type", or_na(&status.r#type)),
        ("Initialized", status.initialized.to_string()),
        ("Sealed", status.sealed.to_string()),
    ];
    if status.recovery_seal {
        rows.insert(1, ("Recovery Seal Type", "shamir".to_owned()));
        rows.push(("Total Recovery Shares", status.shares.to_string()));
    } else {
        rows.push(("Total Shares", status.shares.to_string()));
    }
    rows.push(("Threshold", status.threshold.to_string()));

    if status.sealed && (status.migration || !status.recovery_seal || status.progress > 0) {
        let progress = format!("{}/{}", status.progress, status.threshold);
        rows.push(("Unseal Progress", progress));
        rows.push(("Unseal Nonce", or_na(&status.nonce)));
    }
    if status.recovery_unseal {
        rows.push(("Recovery Unseal Enabled", "true".to_owned()));
    }
    if status.migration {
        rows.push(("Seal Migration in Progress", "true".to_owned()));
    }

    rows.push(("Version", or_na(&status.version)));
    rows.push(("Storage Type", or_na(&status.storage_type)));
    if !status.sealed && status.initialized {
        rows.push(("Cluster Name", or_na(&status.cluster_name)));
        rows.push(("Cluster ID", or_na(&status.cluster_id)));
    }

    if let Some(snapshot_time) = &status.snapshot_time {
        rows.push(("Mode", "read-only snapshot".to_owned()));
        rows.push(("Snapshot Time", time(snapshot_time)));
    }

    let has_raft = status.snapshot_time.is_none();
    rows.push(("HA Enabled", has_raft.to_string()));
    if has_raft && !status.sealed && status.initialized {
        let mode = match ha {
            _ if ha.removed => "removed from the cluster (not serving requests)",
            _ if ha.no_quorum => "standby without a quorum (cannot serve requests)",
            _ if ha.active => "active",
            _ => "standby",
        };
        let leader = match ha.leader_address.as_str() {
            "" => "<none>",
            address => address,
        };
        let cluster = match ha.leader_cluster_address.as_str() {
            "" => "<none>",
            address => address,
        };

        rows.push(("HA Cluster", cluster.to_owned()));
        rows.push(("HA Mode", mode.to_owned()));
        if ha.non_voter {
            rows.push(("Raft Role", "non-voter (read replica)".to_owned()));
        }
        rows.push(("Active Node Address", leader.to_owned()));
    }

    if has_raft && status.initialized {
        rows.push(("Raft Committed Index", ha.committed_index.to_string()));
        rows.push(("Raft Applied Index", ha.applied_index.to_string()));
    }
    match (ha.cluster_version, ha.pending_cluster_version) {
        (0, _) => {}
        (version, 0) => rows.push(("Cluster Version", version.to_string())),
        (version, pending) if version < MINIMUM && pending > MINIMUM => {
            let text = format!(
                "{version} (an unsealed leader raises it to {MINIMUM}, which cannot be undone)"
            );
            rows.push(("Cluster Version", text));
        }
        (version, pending) => {
            let text = format!("{version} (raise to {pending} is pending: {RAISE_COMMAND})");
            rows.push(("Cluster Version", text));
        }
    }

    if ha.expiration_held {
        let held = "held after a restore or a recovery (run: tenure operator expiration resume)";
        rows.push(("Expiration", held.to_owned()));
    }
    if let Some(until) = &ha.complete_until {
        rows.push(("Recovered Data", format!("complete up to {}", time(until))));
    }
    if !status.join_error.is_empty() {
        rows.push(("Join Error", status.join_error.clone()));
    }
    for problem in &status.problems {
        rows.push(("Problem", problem.text.clone()));
    }

    rows.into_iter()
        .map(|(key, value)| (key.to_owned(), value))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sealed_node_shows_progress_and_unsealed_node_shows_cluster() {
        let mut status = SealStatus {
            r#type: "shamir".into(),
            initialized: true,
            sealed: true,
            shares: 5,
            threshold: 3,
            progress: 1,
            version: "0.1.0".into(),
            storage_type: "raft".into(),
            ..Default::default()
        };
        let table = seal_report(&status).unwrap().table;
        assert!(table.contains("Unseal Progress         1/3\n"), "{table}");
        assert!(table.contains("Unseal Nonce            n/a\n"), "{table}");
        assert!(!table.contains("Cluster Name"), "{table}");
        status.sealed = false;
        status.cluster_name = "c".into();
        let report = seal_report(&status).unwrap();
        assert!(report.table.contains("Cluster Name            c\n"));
        assert!(report.table.contains("HA Mode                 standby\n"));
        assert!(report.table.contains("Active Node Address     <none>\n"));
        assert!(!report.table.contains("Unseal"));
        assert_eq!(report.fields["t"], 3);
        assert_eq!(report.fields["sealed"], false);
    }

    #[test]
    fn unavailable_node_reports_the_reason() {
        let status = |ha| SealStatus {
            initialized: true,
            ha: Some(ha),
            problems: vec![Problem {
                kind: "disk_nearly_full".into(),
                text: "the disk is nearly full".into(),
                since: None,
            }],
            ..Default::default()
        };
        let report = seal_report(&status(HaStatus {
            no_quorum: true,
            ..Default::default()
        }));
        let report = report.unwrap();
        assert!(
            report.table.contains("without a quorum"),
            "{}",
            report.table
        );
        assert!(report.table.contains("the disk is nearly full"));
        assert_eq!(report.fields["no_quorum"], true);
        let report = seal_report(&status(HaStatus {
            removed: true,
            ..Default::default()
        }));
        assert!(report.unwrap().table.contains("removed from the cluster"));
    }
}
