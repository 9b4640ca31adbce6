//! The faults that end a node's process, and start it again.

use tokio::time::sleep;

use super::SETTLE_TIME;
use crate::{
    machine::Power,
    simulation::Action,
    world::{model, random, world},
};

/// Sends SIGTERM to a node, and gives it three seconds to exit.
pub async fn terminate(node: usize) {
    world().request(Action::Terminate(node));
    wait_for_exit(node).await;
}

pub(super) async fn wait_for_exit(node: usize) {
    for _ in (0..150).take_while(|_| world().machines[node].is_up.get()) {
        sleep(SETTLE_TIME).await;
    }
}

/// Like [`while_down`], but in a run with faults, the power may fail again during the next starts.
pub(super) async fn crash(
    nodes: &[usize],
    stop: fn(usize) -> Action,
    wait: impl Future<Output = ()>,
) {
    let world = world();
    let may_repeat = || !world.plan.faults.is_empty() && !world.is_repairing.get();

    while_down(nodes, stop, async {
        wait.await;
        while may_repeat() && random().chance(40) {
            interrupt_start(nodes).await;
        }
    })
    .await;
}

/// Starts nodes, and cuts their power during one of the first fsyncs of their logs. Those make the
/// replay of the tails durable, zero the tails, and raise the marker.
async fn interrupt_start(nodes: &[usize]) {
    let world = world();

    for node in nodes {
        // The second one is the marker's, which completes the replay.
        let power = Power::FailsAfter(random().pick(&[0, 1, 1, 1, 2, 3, 4, 5, 6]));
        world.machines[*node].power.set(power);
        world.request(Action::Start(*node));
    }
    sleep(SETTLE_TIME).await;

    // A node may have fewer fsyncs, or a slow disk.
    let is_any_up = || nodes.iter().any(|node| world.machines[*node].is_up.get());
    for _ in (0..25).take_while(|_| is_any_up()) {
        sleep(SETTLE_TIME).await;
    }

    for node in nodes {
        world.request(Action::PowerOff(*node));
    }
    sleep(SETTLE_TIME).await;
}

pub(super) async fn while_down(
    nodes: &[usize],
    stop: fn(usize) -> Action,
    wait: impl Future<Output = ()>,
) {
    let machines = &world().machines;
    for node in nodes {
        world().request(stop(*node));
        machines[*node].has_restarted.set(true);
    }
    let restarted = machines.iter().filter(|one| one.has_restarted.get());
    model().lifetimes.has_majority_restarted = restarted.count() > world().plan.voters() / 2;
    sleep(SETTLE_TIME).await;
    wait.await;
    (nodes.iter()).for_each(|node| world().request(Action::Start(*node)));
    sleep(SETTLE_TIME).await;
}
