//! Quorum recovery. All nodes stop during writes and faults. The operator recovers the best of the
//! voters whose disks survive, and the other nodes rejoin empty.

use std::{cell::Cell, time::Duration};

use futures_util::future::join_all;
use tenure_proto::v1;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::{
    client::Client,
    faults::{self, Fault, Injector, SETTLE_TIME},
    operator,
    simulation::Action,
    workloads::{put_request, settle},
    world::{random, world},
};

const SECRET: &str = "recovery";
const WRITERS: usize = 3;
/// Every healthy disk has synced an applied entry after this long.
const SYNC_TIME: Duration = Duration::from_secs(1);

/// A cluster whose nodes have all stopped.
pub struct Outage {
    /// The voters whose disks have survived.
    survivors: Vec<usize>,
    /// The version of the secret that the recovered cluster must at least have.
    version_min: u64,
}

impl Outage {
    /// Stops a healthy cluster.
    pub async fn cause(client: &'static Client) -> Self {
        let world = world();
        let voters = world.plan.voters();
        let first = random().index(voters);
        let count = random().pick(&[1, 1, 2, voters]);
        let survivors: Vec<_> = (first..first + count).map(|node| node % voters).collect();

        let synced_everywhere = client.insist(&put_request(SECRET, "0")).await.version;
        world.replicas.compare_all().await;
        sleep(SYNC_TIME).await;

        let acknowledged = Cell::new(synced_everywhere);
        let writers = (0..WRITERS).map(|_| write_repeatedly(client, &acknowledged));
        tokio::select! {
            _ = join_all(writers) => {}
            () = stop_under_faults(client, &survivors) => {}
        }

        // One node of any majority has every acknowledged write.
        let version_min = if count > voters / 2 {
            acknowledged.get()
        } else {
            synced_everywhere
        };
        Self {
            survivors,
            version_min,
        }
    }

    /// Recovers the survivor with the highest position, and waits until it serves.
    pub async fn recover(&self, client: &Client) {
        let world = world();
        for node in &self.survivors {
            world.request(Action::Inspect(*node));
        }
        sleep(SETTLE_TIME).await;

        let position = |node: &usize| Some(world.machines[*node].inspection.get()?.position);
        let Some(chosen) = self.survivors.iter().copied().max_by_key(position) else {
            world.fail("no voter has survived");
        };

        world.replicas.forget_history();
        world.request(Action::Recover(chosen));
        world.request(Action::Start(chosen));
        operator::wait_until_serving(client, chosen).await;
        world.count("fault", "quorum recovery");
    }

    /// Lets the other nodes join with empty disks, and reads the secret on every node.
    pub async fn rejoin(&self, client: &Client) {
        let world = world();
        for node in (0..world.plan.nodes).filter(|node| !world.machines[*node].is_up.get()) {
            world.request(Action::Wipe(node));
            world.request(Action::Start(node));
        }
        operator::wait_for_all_members(client).await;

        // A later recovery's fence would otherwise wait for the voters that were just wiped.
        let dismiss = v1::FenceRequest {
            dismiss: true,
            ..Default::default()
        };
        client.insist(&dismiss).await;

        for node in 0..world.plan.nodes {
            let (_, version, _) = settle(client, node, SECRET).await;
            if version < self.version_min {
                world.fail(format_args!(
                    "after a recovery, n{node} has version {version} of a secret, not {} or later",
                    self.version_min
                ));
            }
        }
    }
}

async fn write_repeatedly(client: &Client, acknowledged: &Cell<u64>) {
    loop {
        let request = put_request(SECRET, &world().unique().to_string());
        if let Ok(response) = client.send(&client.root(), &request).await.result {
            acknowledged.update(|version| version.max(response.version));
        }
        sleep(random().millis(0..=300)).await;
    }
}

/// Stops all nodes while faults last. The operator stops most survivors, and the other nodes die.
async fn stop_under_faults(client: &'static Client, survivors: &[usize]) {
    let injector = Injector::new(client);
    let heal = CancellationToken::new();

    // A flush of the state then overtakes the log.
    if random().chance(60) {
        injector.start_at(survivors[0], Fault::SlowLog, Duration::from_secs(60), &heal);
    }
    injector
        .inject_for(random().millis(100..=2_500), Fault::BEFORE_OUTAGE, &heal)
        .await;

    join_all((0..world().plan.nodes).map(async |node| {
        sleep(random().millis(0..=300)).await;
        if survivors.contains(&node) && random().chance(80) {
            faults::terminate(node).await;
        }
        world().request(random().pick(&[Action::Kill(node), Action::PowerOff(node)]));
    }))
    .await;
    sleep(SETTLE_TIME).await;

    heal.cancel();
    injector.repaired().await;
}
