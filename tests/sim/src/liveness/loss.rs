//! The failure of a node in a liveness run, and the time limits for dealing with it.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{CALL_TIME_MAX, CHECK_INTERVAL};
use crate::{
    client::Client,
    faults::{Fault, Injector},
    operator,
    world::{random, world},
};

/// Requests wait this long for an active node.
const FAILOVER_TIME_MAX: Duration = Duration::from_secs(10);
/// Nodes shed their clients during a failover of over three seconds. A node that serves again stops
/// shedding within this time.
const READINESS_DELAY: Duration = Duration::from_millis(500);
/// A node that has lost its disk is a full member again within this time.
const REJOIN_TIME_MAX: Duration = Duration::from_secs(20);
/// Longer than any run.
const UNTIL_HEALED: Duration = Duration::from_secs(86_400);

/// The failure in a liveness run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    Nothing,
    /// A standby goes down, and stays down.
    Standby,
    /// The leader goes down, and stays down.
    Leader,
    /// A standby loses its disk, and must catch up while the leader keeps purging its log.
    Disk,
}

impl Loss {
    /// Causes the loss, and waits until the cluster has dealt with it. If there are several
    /// non-voters, all of them go down too. Nodes return when `heal` is cancelled.
    pub(super) async fn cause(
        self,
        client: &Client,
        injector: &Injector,
        heal: &CancellationToken,
    ) {
        let world = world();
        let disable = |node, faults: &[Fault], duration| {
            world.promise.disabled_nodes.borrow_mut().push(node);
            injector.start_at(node, random().pick(faults), duration, heal);
        };

        if world.plan.non_voters > 1 && self != Self::Disk {
            for node in world.plan.non_voter_nodes() {
                disable(node, Fault::DISABLING, UNTIL_HEALED);
            }
            world.count("path", "non-voters lost without a failed call");
        }

        match self {
            Self::Nothing => {}
            Self::Standby => disable(world.any_standby(), Fault::DISABLING, UNTIL_HEALED),
            Self::Leader => {
                let leader = world.last_active.get();
                world.promise.since.set(None);
                disable(leader, Fault::SILENCING, UNTIL_HEALED);

                wait_for_failover(client, leader).await;
                world.promise.since.set(Some(world.elapsed.get()));
                world.count("path", "leader replaced in a liveness run");
            }
            Self::Disk => {
                let installs_before = world.counted("path", "snapshot installed");
                let standby = world.any_standby();
                disable(standby, &[Fault::LoseDisk], Duration::ZERO);
                if timeout(REJOIN_TIME_MAX, injector.repaired()).await.is_err() {
                    world.fail(format_args!(
                        "a node did not rejoin within {REJOIN_TIME_MAX:?}"
                    ));
                }

                let installs = world.counted("path", "snapshot installed") - installs_before;
                if installs > 1 {
                    world.fail(format_args!("a node needed {installs} snapshots to rejoin"));
                }

                world.promise.disabled_nodes.take();
                world
                    .promise
                    .rejoined
                    .set(Some((standby, world.elapsed.get())));
            }
        }
    }
}

/// Waits until another node is active, and all remaining nodes serve and have cleared their backlog.
async fn wait_for_failover(client: &Client, lost: usize) {
    let world = world();
    let failover = async {
        while world.last_active.get() == lost {
            sleep(CHECK_INTERVAL).await;
        }
        for node in (0..world.plan.nodes).filter(|node| !world.promise.excludes(*node)) {
            operator::wait_until_serving(client, node).await;
        }
    };

    if timeout(FAILOVER_TIME_MAX, failover).await.is_err() {
        world.fail(format_args!(
            "the nodes did not serve within {FAILOVER_TIME_MAX:?} of losing their leader"
        ));
    }

    // The calls that waited for a leader count against their client's share of in-flight requests.
    let backlog = timeout(CALL_TIME_MAX, world.promise.wait_for_pending_calls());
    let (cleared, ()) = tokio::join!(backlog, sleep(READINESS_DELAY));
    if cleared.is_err() {
        world.fail(format_args!(
            "a call was still pending {CALL_TIME_MAX:?} after a failover"
        ));
    }
}
