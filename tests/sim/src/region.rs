//! The loss of the voters' region. The operator recovers a non-voter while the old cluster carries on
//! and changes its members, and then fences that cluster.

use std::{cell::RefCell, time::Duration};

use futures_util::future::join_all;
use tenure_proto::v1;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::{
    client::Client,
    faults::{Fault, Injector, SETTLE_TIME},
    machine, operator,
    simulation::Action,
    workloads::{put_request, settle},
    world::{random, world},
};

const SECRET: &str = "region";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long the new cluster gets to fence each further node that it can reach.
const FENCE_TIME: Duration = Duration::from_secs(4);
/// Long enough for the old voters to be unsealed, and to elect a leader.
pub const ELECTION_TIME: Duration = Duration::from_secs(5);

/// A cluster whose last node, a non-voter, has lost power and its links to the others.
pub struct LostRegion {
    client: &'static Client,
    survivor: usize,
    /// The wall clock time at which each version of the secret was acknowledged.
    acknowledged: Vec<(Duration, u64)>,
}

impl LostRegion {
    /// Stops the survivor during writes and faults.
    pub async fn cause(client: &'static Client) -> Self {
        let survivor = world().plan.nodes - 1;
        let acknowledged = RefCell::default();

        tokio::select! {
            () = write_repeatedly(client, &acknowledged) => {}
            () = stop_under_faults(client, survivor) => {}
        }

        (0..survivor).for_each(|node| world().network.set_partitioned(node, survivor, true));
        Self {
            client,
            survivor,
            acknowledged: acknowledged.take(),
        }
    }

    /// Recovers the survivor, which must have every write from before the time that it reports.
    pub async fn recover(&self) {
        world().machines[self.survivor].cluster.set(1);
        world().request(Action::Recover(self.survivor));
        world().request(Action::Start(self.survivor));
        operator::wait_until_serving(self.client, self.survivor).await;
        world().count("fault", "region lost");

        let recovery = self.fence_status().await.recoveries.pop();
        let Some(until) = recovery.and_then(|recovery| recovery.complete_until) else {
            return;
        };
        let until = Duration::new(until.seconds as u64, until.nanos as u32);

        let (_, found, _) = settle(self.client, self.survivor, SECRET).await;
        for (at, version) in self.acknowledged.iter().filter(|(at, _)| *at < until) {
            world().count("path", "write before the recovery point checked");

            if found < *version {
                world().fail(format_args!(
                    "a recovery lost a write from {:?} before the time that it reported",
                    until - *at
                ));
            }
        }
    }

    /// Changes the old cluster's members. It must still serve, because recovery fences nothing.
    pub async fn change_old_cluster(&self) {
        let old_node = random().index(self.survivor);

        world()
            .network
            .set_partitioned(old_node, self.survivor, false);
        self.client
            .insist_at(old_node, &put_request(SECRET, "1"))
            .await;
        world()
            .network
            .set_partitioned(old_node, self.survivor, true);

        if random().chance(40) {
            let peer = Some(v1::remove_peer_request::Peer::Name(machine::name(
                self.survivor,
            )));
            self.client
                .try_at(old_node, &v1::RemovePeerRequest { peer })
                .await;
        }
        for _ in 0..random().between(0..=4) {
            self.change_a_role().await;
        }
    }

    /// Requests a fence, and restores the links one by one until it is confirmed.
    pub async fn fence(&self) {
        self.client
            .insist_at(self.survivor, &v1::FenceRequest::default())
            .await;

        let first = random().index(self.survivor);
        for node in (first..first + self.survivor).map(|node| node % self.survivor) {
            world().network.set_partitioned(node, self.survivor, false);

            let disturb = async {
                sleep(random().millis(0..=600)).await;
                if random().chance(40) {
                    restart(&[node]).await;
                }
            };
            let wait = async {
                let _ = timeout(FENCE_TIME / 2, self.change_a_role()).await;
                timeout(FENCE_TIME / 2, self.confirmation()).await
            };
            if tokio::join!(wait, disturb).0.is_ok() {
                return;
            }
        }

        self.confirmation().await;
    }

    /// Checks that the old cluster acknowledges no write, also after restarts without the new one.
    pub async fn check_fenced(&self) {
        self.client
            .insist_at(self.survivor, &put_request(SECRET, "2"))
            .await;
        world().request(Action::Kill(self.survivor));

        self.fail_if_writable().await;
        restart(&Vec::from_iter(0..self.survivor)).await;
        self.fail_if_writable().await;
    }

    async fn fail_if_writable(&self) {
        let writes = join_all((0..self.survivor).map(async |node| {
            self.client.insist_at(node, &put_request(SECRET, "3")).await;
            world().fail(format_args!(
                "n{node} acknowledged a write after its cluster was fenced"
            ));
        }));

        let _: Result<Vec<()>, _> = timeout(ELECTION_TIME, writes).await;
    }

    /// Tries to promote or demote an old node.
    async fn change_a_role(&self) {
        let node = random().index(self.survivor);
        let name = machine::name(node);

        if node < world().plan.voters() {
            let peer = Some(v1::demote_peer_request::Peer::Name(name));
            self.client
                .try_at(node, &v1::DemotePeerRequest { peer })
                .await;
        } else {
            let peer = Some(v1::promote_peer_request::Peer::Name(name));
            self.client
                .try_at(node, &v1::PromotePeerRequest { peer })
                .await;
        }
    }

    async fn confirmation(&self) {
        while !self.fence_status().await.confirmed {
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn fence_status(&self) -> v1::FenceStatus {
        let response = self
            .client
            .insist_at(self.survivor, &v1::GetFenceRequest::default())
            .await;
        response.status.unwrap_or_default()
    }
}

/// Writes through the voters, so that the survivor's faults do not delay the writes.
async fn write_repeatedly(client: &Client, acknowledged: &RefCell<Vec<(Duration, u64)>>) {
    let clock = &world().machines[world().clients()].clock;

    loop {
        let voter = random().index(world().plan.voters());
        let request = put_request(SECRET, &world().unique().to_string());

        if let Ok(response) = client.send_to(voter, &client.root(), &request).await.result {
            acknowledged
                .borrow_mut()
                .push((clock.wall(), response.version));
        }
        sleep(random().millis(0..=300)).await;
    }
}

async fn stop_under_faults(client: &'static Client, survivor: usize) {
    let injector = Injector::new(client);
    let heal = CancellationToken::new();
    sleep(random().millis(0..=4_000)).await;

    let fault = random().pick(&[
        Fault::SlowLog,
        Fault::Isolate,
        Fault::Delay,
        Fault::NarrowLinks,
    ]);
    injector.start_at(survivor, fault, Duration::from_secs(60), &heal);
    injector
        .inject_for(random().millis(100..=5_000), Fault::BEFORE_OUTAGE, &heal)
        .await;

    world().request(Action::PowerOff(survivor));
    sleep(SETTLE_TIME).await;

    heal.cancel();
    injector.repaired().await;
}

/// Cuts the power of these nodes, and starts them again.
pub async fn restart(nodes: &[usize]) {
    for action in [Action::PowerOff, Action::Start] {
        nodes.iter().for_each(|node| world().request(action(*node)));
        sleep(SETTLE_TIME).await;
    }
}
