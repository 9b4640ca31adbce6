//! Recovery histories. An operator recovers members of running clusters again and again, while nodes
//! join and leave, snapshots are restored and links fail. The old clusters keep running.
//!
//! - [`members`] and [`recoveries`] have the operator's actions, which [`lineage`] records.
//! - [`safety`] checks all nodes throughout, and [`progress`] once the links work.

mod lineage;
mod members;
mod progress;
mod recoveries;
mod safety;

use std::{
    cell::{RefCell, RefMut},
    rc::Rc,
    time::Duration,
};

use tokio::{
    task::spawn_local,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use self::lineage::{Cluster, Lineage, Member};
use crate::{
    client::Client,
    faults::{Fault, Injector, SETTLE_TIME},
    scenario::step,
    simulation::Action,
    workloads::restore::{self, Saved},
    world::{random, world},
};

const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// None of these starts or stops a process, which is left to the operator.
const FAULTS: &[Fault] = &[
    Fault::Partition,
    Fault::Isolate,
    Fault::OneWayStall,
    Fault::LostResponses,
    Fault::Delay,
    Fault::SlowDisk,
    Fault::HungDisk,
    Fault::StepDown,
    Fault::Seal,
];

/// The state of a history.
struct History {
    client: &'static Client,
    injector: Injector,
    lineage: RefCell<Lineage>,
    snapshots: RefCell<Vec<Rc<Saved>>>,
}

pub async fn run(client: &'static Client) {
    let history: &'static History = Box::leak(Box::new(History {
        client,
        injector: Injector::new(client),
        lineage: RefCell::new(Lineage::new()),
        snapshots: RefCell::default(),
    }));

    step("start the cluster", history.start_cluster()).await;
    for node in 0..world().plan.nodes {
        spawn_local(history.monitor(node));
    }

    for round in 0..random().pick(&[2, 3]) {
        if round > 0 && random().chance(15) {
            history.check_progress().await;
        }
        history.run_round().await;
    }

    history.check_progress().await;
    history.check_fences_are_final().await;
}

impl History {
    /// Grows and disturbs a cluster, and recovers one or two of its members.
    async fn run_round(&self) {
        let old_cluster = self.choose_cluster();
        self.grow(old_cluster).await;
        for _ in 0..random().between(0..=2) {
            self.disturb(old_cluster).await;
        }

        let mut survivors = Vec::new();
        for _ in 0..random().pick(&[1, 1, 1, 2]) {
            survivors.extend(step("recover a node", self.recover_any(old_cluster)).await);
        }

        for survivor in &survivors {
            self.decide_on_fence(*survivor).await;
        }
        for _ in 0..random().pick(&[0, 0, 1, 2]) {
            let cluster = random().index(self.lineage.borrow().clusters.len());
            self.disturb(cluster).await;
        }

        if let Some(survivor) = survivors.last() {
            self.give_fence_time(*survivor).await;
        }
    }

    /// Returns the newest live cluster, or sometimes any cluster.
    fn choose_cluster(&self) -> usize {
        let lineage = self.lineage.borrow();

        match lineage.live_clusters().pop() {
            Some(newest) if random().chance(90) => newest,
            _ => random().index(lineage.clusters.len()),
        }
    }

    /// Starts a fault or an operation, which is often still in progress when this returns.
    async fn disturb(&self, cluster: usize) {
        let Some(node) = self.any_node(cluster, |_| true) else {
            return;
        };
        let patience = Duration::from_millis(random().pick(&[100, 300, 4_000, 4_000]));

        match random().index(11) {
            0..=2 => _ = timeout(patience, self.remove(cluster)).await,
            3 => _ = timeout(patience, self.change_role(cluster)).await,
            4 | 5 => _ = timeout(patience, self.restore(cluster)).await,
            6 => {
                self.join(cluster, random().chance(50), random().chance(50))
                    .await
            }
            7 => restart(node).await,
            _ => {
                let (fault, duration) = (random().pick(FAULTS), random().millis(100..=3_000));
                self.injector
                    .start_at(node, fault, duration, &CancellationToken::new());
                sleep(random().millis(0..=500)).await;
            }
        }
    }

    async fn save(&self, node: usize) {
        let saved = restore::save(self.client, node).await;
        self.snapshots.borrow_mut().extend(saved.map(Rc::new));
    }

    /// Restores any earlier snapshot, which may be from another cluster.
    async fn restore(&self, cluster: usize) -> Option<()> {
        let node = self.any_node(cluster, Member::is_reliable)?;
        let saved = random().pick_any(&self.snapshots.borrow())?;

        self.cluster(cluster).may_be_restored = true;
        let exact = random().chance(70);
        if saved.try_restore(self.client, node, exact).await && cluster > 0 {
            world().count("history", "recovered cluster restored");
        }
        Some(())
    }

    fn cluster(&self, cluster: usize) -> RefMut<'_, Cluster> {
        RefMut::map(self.lineage.borrow_mut(), |all| &mut all.clusters[cluster])
    }

    fn cluster_of(&self, node: usize) -> Option<usize> {
        self.lineage.borrow().cluster_of(node)
    }

    fn update(&self, node: usize, change: impl FnMut(&mut Member)) {
        self.lineage.borrow_mut().update(node, change);
    }

    fn any_node(&self, cluster: usize, matches: impl Fn(&Member) -> bool) -> Option<usize> {
        random().pick_any(&self.cluster(cluster).nodes_where(matches))
    }
}

/// Kills a node, or cuts its power.
async fn stop(node: usize) {
    world().request(if random().chance(70) {
        Action::Kill(node)
    } else {
        Action::PowerOff(node)
    });
    sleep(SETTLE_TIME).await;
}

async fn restart(node: usize) {
    stop(node).await;

    world().request(Action::Start(node));
    sleep(SETTLE_TIME).await;
}

/// Blocks a node's links to these nodes, and opens its other links.
fn block_only(node: usize, blocked: &[usize]) {
    world().trace(format_args!("n{node} is cut off from {blocked:?}"));

    for other in (0..world().plan.nodes).filter(|other| *other != node) {
        world()
            .network
            .set_blocked(node, other, blocked.contains(&other));
    }
}
