//! Compares the health that the cluster reports for its members with their true condition.

use std::time::Duration;

use tokio::time::sleep;

use crate::{client::Client, machine, operator, world::world};

/// A member that is this far behind must be reported: the limit of five seconds, and the age of a poll.
const LAG_MAX: Duration = Duration::from_secs(9);

/// Ends the run if a member that is far behind is reported as healthy.
pub async fn check_lagging_members(client: &Client) {
    let world = world();
    let is_lagging = |node: &usize| world.replicas.lag(*node) > Some(LAG_MAX);
    let lagging: Vec<_> = (0..world.plan.nodes).filter(is_lagging).collect();
    let members = operator::members(client).await;

    for name in lagging.into_iter().filter(is_lagging).map(machine::name) {
        if members
            .iter()
            .any(|member| member.name == name && member.healthy())
        {
            world.fail(format_args!(
                "{name} is over {LAG_MAX:?} behind, but reported as healthy"
            ));
        }
        world.count("path", "lagging member reported");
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
