//! Compares the health that the cluster reports for its members with their true condition.

use std::time::Duration;

use tenure_proto::v1;
use tokio::time::sleep;

use crate::{client::Client, machine, operator, world::world};

/// A member that is this far behind must be reported: the limit of five seconds, and the age of a poll.
const LAG_MAX: Duration = Duration::from_secs(9);

/// Ends a liveness run if a member's health or the failure tolerance is reported wrongly.
pub async fn check_reports(client: &Client) {
    let world = world();
    let status = client.insist(&v1::GetClusterStatusRequest::default()).await;
    let mut healthy_voters: usize = 0;

    for node in 0..world.plan.nodes {
        let name = machine::name(node);
        let Some(member) = status.members.iter().find(|member| member.name == name) else {
            world.fail(format_args!("{name} is not a member"));
        };
        let is_lagging = world.replicas.lag(node) > Some(LAG_MAX);

        if member.healthy() && is_lagging {
            world.fail(format_args!(
                "{name} is over {LAG_MAX:?} behind, but reported as healthy"
            ));
        }
        if !member.healthy() && !world.promise.excludes(node) {
            world.fail(format_args!(
                "{name} works, but is reported as {:?}",
                member.state
            ));
        }
        if is_lagging && member.state.is_some() {
            world.count("path", "lagging member reported");
        }
        healthy_voters += usize::from(member.healthy() && node < world.plan.voters());
    }

    let tolerance = status.failure_tolerance() as usize;
    if tolerance != healthy_voters.saturating_sub(world.plan.voters() / 2 + 1) {
        world.fail(format_args!(
            "{healthy_voters} healthy voters are reported to tolerate {tolerance} failures"
        ));
    }
}

/// Waits until every member is reported as healthy.
pub async fn wait_until_all_are_healthy(client: &Client) {
    while !operator::members(client)
        .await
        .iter()
        .all(|member| member.healthy())
    {
        sleep(Duration::from_millis(250)).await;
    }
}
