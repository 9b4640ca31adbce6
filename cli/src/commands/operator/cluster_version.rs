//! `tenure operator cluster-version`.

use std::collections::BTreeMap;

use clap::Subcommand;
use serde::Serialize;
use tenure_client::proto::GetClusterStatusResponse;

use super::super::common::{CommonArgs, Context};
use crate::{
    failure::{Failure, code},
    output::{Report, columns},
};

/// Subcommands of `tenure operator cluster-version`.
#[derive(Subcommand, Debug)]
pub(crate) enum ClusterVersionCommand {
    /// Print the cluster version and the highest version that each member supports
    Status(CommonArgs),
    /// Enable the features of this release once every member runs it. Older releases cannot start
    /// afterwards
    Raise(CommonArgs),
}

#[derive(Serialize)]
struct StatusBody {
    cluster_version: u32,
    /// `None` for an unreachable member.
    supported_versions: BTreeMap<String, Option<u32>>,
}

#[derive(Serialize)]
struct RaiseBody {
    previous_version: u32,
    cluster_version: u32,
    warnings: Vec<String>,
}

pub(crate) async fn run(
    command: ClusterVersionCommand,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    match command {
        ClusterVersionCommand::Status(args) => status(&args, context).await?,
        ClusterVersionCommand::Raise(args) => raise(&args, context).await?,
    }
    Ok(code::OK)
}

async fn status(args: &CommonArgs, context: &mut Context<'_>) -> Result<(), Failure> {
    let status = context
        .client(args)?
        .cluster_status()
        .await
        .map_err(|error| Failure::call("reading the cluster version", &error))?;
    let report = status_report(status)?;
    args.output.show(&report, context.env, context.console)
}

fn status_report(status: GetClusterStatusResponse) -> Result<Report<StatusBody>, Failure> {
    let members = status.members.into_iter().map(|member| {
        let supported = member.state.map(|state| state.supported_cluster_version);
        (member.name, supported)
    });
    let body = StatusBody {
        cluster_version: status.cluster_version,
        supported_versions: members.collect(),
    };
    let rows = body.supported_versions.iter().map(|(name, supported)| {
        let supported = supported.map_or_else(|| "unknown".to_owned(), |number| number.to_string());
        vec![name.clone(), supported]
    });
    let members = columns(&["Node", "Supported Version"], &rows.collect::<Vec<_>>());
    let table = format!("Cluster version: {}\n\n{members}", body.cluster_version);
    Report::flat(table, body)
}

async fn raise(args: &CommonArgs, context: &mut Context<'_>) -> Result<(), Failure> {
    let raised = context
        .client(args)?
        .raise_cluster_version()
        .await
        .map_err(|error| Failure::call("raising the cluster version", &error))?;
    let previous = raised.previous_version;
    let current = raised.cluster_version;
    let table = if previous == current {
        format!("The cluster is already at version {current}.\n")
    } else {
        format!("Success! Raised the cluster version from {previous} to {current}.\n")
    };
    let body = RaiseBody {
        previous_version: previous,
        cluster_version: current,
        warnings: raised.warnings.clone(),
    };
    let mut report = Report::flat(table, body)?;
    report.warnings = raised.warnings;
    args.output.show(&report, context.env, context.console)
}
