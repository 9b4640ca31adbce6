//! The faults, and the loop that injects them. Each is a task that starts its fault, waits, and
//! repairs it. Faults overlap, so a majority is often unavailable.

mod kind;
mod outage;

use std::{cell::RefCell, collections::BTreeSet, pin::pin, rc::Rc, time::Duration};

use futures_util::FutureExt as _;
use tenure_proto::{Rpc, v1};
use tokio::time::sleep;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

pub use self::{kind::Fault, outage::terminate};
use self::{
    kind::Part,
    outage::{crash, wait_for_exit, while_down},
};
use crate::{
    client::Client,
    machine::{Disk, Scheduling},
    operator,
    simulation::Action,
    workloads,
    world::{model, random, world},
};

/// Long enough for the main loop to have taken an action, and for a dead process's ports to close.
pub const SETTLE_TIME: Duration = Duration::from_millis(20);

/// Injects faults.
#[derive(Clone)]
pub struct Injector {
    client: &'static Client,
    claimed: Rc<RefCell<BTreeSet<(usize, Part)>>>,
    tasks: TaskTracker,
}

impl Injector {
    pub fn new(client: &'static Client) -> Self {
        Self {
            client,
            claimed: Rc::default(),
            tasks: TaskTracker::new(),
        }
    }

    /// Injects the plan's faults for `length`. Those that last longer end when `heal` is cancelled.
    pub async fn inject_for(&self, length: Duration, faults: &[Fault], heal: &CancellationToken) {
        let repeatable: Vec<_> = faults.iter().filter(|fault| !fault.is_costly()).collect();
        let inject = async {
            let gap = || random().millis(0..=world().plan.fault_gap_ms_max);
            let mut fault = faults[0];
            sleep(gap().min(length * 2 / 3)).await;
            loop {
                let longest_ms = random().pick(&[300, 1_500, 4_000, 4_000]);
                let duration = if fault.is_pause() && random().chance(60) {
                    // Long enough for another leader to be elected and to commit writes.
                    random().millis(2_000..=4_000)
                } else {
                    random().millis(50..=longest_ms)
                };
                self.start(fault, duration, heal);
                fault = *random().pick(&repeatable);
                sleep(gap()).await;
            }
        };
        tokio::select! {
            () = sleep(length) => {}
            () = inject => {}
        }
    }

    /// Starts a fault at some node, unless another one is using the same parts. It lasts for
    /// `duration`, or until `heal` is cancelled. Returns the node.
    pub fn start(
        &self,
        fault: Fault,
        duration: Duration,
        heal: &CancellationToken,
    ) -> Option<usize> {
        let node = if random().chance(50) {
            world().last_active.get()
        } else {
            world().any_node()
        };
        self.start_at(node, fault, duration, heal)
    }

    /// Makes a standby fall behind and catch up in bursts, for `duration`.
    pub fn degrade_standby(&self, duration: Duration, heal: &CancellationToken) {
        let node = world().any_standby();
        for fault in [Fault::CpuStarvation, Fault::ConnectionResets] {
            self.start_at(node, fault, duration, heal);
        }
    }

    /// Raises the cluster version within about `length`. Each node then creates its tails.
    pub fn raise_version(&self, length: Duration, heal: &CancellationToken) {
        let (injector, heal) = (self.clone(), heal.clone());

        self.tasks.spawn_local(async move {
            sleep(random().millis(0..=length.as_millis() as u64)).await;
            let request = v1::RaiseClusterVersionRequest {};
            injector.client.insist(&request).await;
            world().count("fault", "cluster version raised");

            if !heal.is_cancelled() && random().chance(50) {
                injector.cut_power(&heal);
            }
        });
    }

    /// Like [`Self::start`], at a given node.
    pub fn start_at(
        &self,
        node: usize,
        fault: Fault,
        duration: Duration,
        heal: &CancellationToken,
    ) -> Option<usize> {
        let parts = fault.parts(node);
        if parts
            .iter()
            .any(|part| self.claimed.borrow().contains(part))
        {
            return None;
        }
        self.claimed.borrow_mut().extend(&parts);
        let (injector, heal) = (self.clone(), heal.clone());
        self.tasks.spawn_local(async move {
            world().trace(format_args!("FAULT {fault:?} at n{node} starts"));
            let wait = heal.run_until_cancelled(sleep(duration)).map(drop);
            if injector.inject(fault, node, wait).await {
                world().count("fault", &format!("{fault:?}"));
                if fault.is_operation() && !heal.is_cancelled() && random().chance(50) {
                    injector.cut_power(&heal);
                }
            }
            world().trace(format_args!("FAULT {fault:?} at n{node} ends"));
            injector.release(&parts);
        });
        Some(node)
    }

    /// Tests that an operation was durable when it was acknowledged, before a later write syncs it.
    fn cut_power(&self, heal: &CancellationToken) {
        let fault = random().pick(&[Fault::PowerLoss, Fault::PowerLossEverywhere]);
        let (node, duration) = (world().last_active.get(), random().millis(50..=1_000));
        self.start_at(node, fault, duration, heal);
    }

    /// Cuts the power after a leader has proposed the first step of the next change of a role.
    async fn interrupt_role_change(&self) {
        let plan = &world().plan;
        wait_for_path("role change proposed").await;

        let step = plan.tick * 2 + plan.latency_max;
        sleep(random().millis(0..=step.as_millis() as u64 + plan.disk_ms_max)).await;
        self.cut_power(&CancellationToken::new());
    }

    async fn slow_down_log(&self, node: usize, wait: impl Future<Output = ()>) {
        let disk = Disk::SlowLog(random().pick(&[300, 1_000, 5_000, 30_000]));

        with_disks(&[node], disk, async {
            wait.await;
            if !world().is_repairing.get() && random().chance(70) {
                let stop = random().pick(&[Fault::Restart, Fault::Restart, Fault::PowerLoss]);
                self.start_at(
                    node,
                    stop,
                    random().millis(50..=1_000),
                    &CancellationToken::new(),
                );
                wait_for_exit(node).await;
            }
        })
        .await;
    }

    /// Waits until all faults are repaired.
    pub async fn repaired(&self) {
        self.tasks.close();
        self.tasks.wait().await;
        self.tasks.reopen();
    }

    fn release(&self, parts: &[(usize, Part)]) {
        (self.claimed.borrow_mut()).retain(|part| !parts.contains(part));
    }

    /// Returns false if the fault needs a call, and that failed.
    async fn inject(&self, fault: Fault, node: usize, wait: impl Future<Output = ()>) -> bool {
        let (world, client) = (world(), self.client);
        let (machine, nodes) = (&world.machines[node], Vec::from_iter(0..world.plan.nodes));
        let with_all = |others: usize| {
            (0..others)
                .filter(|one| *one != node)
                .map(|one| (node, one))
        };
        let peers: Vec<_> = with_all(nodes.len()).collect();
        let peers_and_clients: Vec<_> = with_all(nodes.len() + 1).collect();
        match fault {
            Fault::Crash => crash(&[node], Action::Kill, wait).await,
            Fault::PowerLoss => {
                partition(&peers_and_clients, crash(&[node], Action::PowerOff, wait)).await
            }
            Fault::PowerLossEverywhere => crash(&nodes, Action::PowerOff, wait).await,
            Fault::Restart => {
                terminate(node).await;
                while_down(&[node], Action::Kill, wait).await;
            }
            Fault::Pause => stop_running(node, Scheduling::Paused, &peers, wait).await,
            Fault::Suspend => stop_running(node, Scheduling::Suspended, &peers, wait).await,
            Fault::Freeze => stop_running(node, Scheduling::Frozen, &peers, wait).await,
            Fault::CpuStarvation => {
                let ms_max = random().pick(&[100, 150, 250]);
                machine.starvation_ms_max.set(Some(ms_max));
                wait.await;
                machine.starvation_ms_max.set(None);
            }
            Fault::Isolate => partition(&peers, wait).await,
            Fault::Partition => {
                let pairs = nodes.iter().flat_map(|&a| (0..a).map(move |b| (a, b)));
                let pairs: Vec<_> = pairs.filter(|_| random().chance(50)).collect();
                partition(&pairs, wait).await;
            }
            Fault::OneWayStall if random().chance(50) => stall(&peers, wait).await,
            Fault::OneWayStall => stall(&reversed(&peers), wait).await,
            Fault::LostResponses => lose_responses(&peers_and_clients).await,
            Fault::ConnectionResets => {
                let set = |percent| {
                    let link = |&(to, from)| world.network.link(from, to);
                    (peers.iter().map(link)).for_each(|link| link.resets_percent.set(percent));
                };
                set(random().pick(&[20, 30, 40]));
                wait.await;
                set(0);
            }
            Fault::Delay => {
                let set = |latency| {
                    let action = |&(one, other)| Action::SetLatency(one, other, latency);
                    peers.iter().for_each(|pair| world.request(action(pair)));
                };
                set(Some(random().millis(20..=400)));
                wait.await;
                set(None);
            }
            Fault::NarrowLinks => {
                let set = |rate| {
                    let link = |&(from, to)| world.network.link(from, to);
                    (peers.iter().map(link)).for_each(|link| link.bytes_per_second.set(rate));
                };
                set(Some(random().pick(&[5_000, 50_000, 1_250_000])));
                wait.await;
                set(None);
            }
            Fault::SlowDisk => with_disks(&[node], slow_disk(), wait).await,
            Fault::SlowDisksEverywhere => with_disks(&nodes, slow_disk(), wait).await,
            Fault::SlowLog => self.slow_down_log(node, wait).await,
            Fault::HungDisk => with_disks(&[node], Disk::Hung, wait).await,
            Fault::ClockDrift => {
                let drift = &machine.clock.drift_per_thousand;
                drift.set(random().pick(&[-50, -10, 10, 50]));
                wait.await;
                drift.set(0);
            }
            // Cluster time follows the majority of the clocks, so it is always the same node.
            Fault::ClockJump => {
                let offset = &world.machines[0].clock.wall_offset_ms;
                offset.set(random().pick(&[-86_400_000, -3_000, 3_000, 86_400_000]));
                model().lifetimes.was_clock_set_back |= offset.get() < 0;
                wait.await;
                offset.set(0);
            }
            Fault::StepDown => return try_call(client, node, &v1::StepDownRequest {}).await,
            Fault::RotateKey => return try_call(client, node, &v1::RotateRequest {}).await,
            Fault::Rekey => return retry(async || world.shares.rekey(client, node).await).await,
            Fault::Seal => {
                let has_sealed = try_call(client, node, &v1::SealRequest {}).await;
                machine.may_be_sealed.set(true);
                return has_sealed;
            }
            Fault::ReplaceMember | Fault::LoseDisk => {
                if fault == Fault::ReplaceMember {
                    operator::remove(client, node).await;
                }
                while_down(&[node], Action::Kill, async {
                    world.request(Action::Wipe(node));
                    wait.await;
                })
                .await;
                operator::wait_for_all_members(client).await;
            }
            Fault::ChangeRole => {
                // The only voter cannot be demoted.
                let node = if world.plan.voters() == 1 {
                    node.max(1)
                } else {
                    node
                };
                let is_non_voter = world.plan.non_voter_nodes().contains(&node);
                let mut change = pin!(operator::set_role(client, node, !is_non_voter));
                tokio::select! {
                    () = &mut change => {}
                    () = self.interrupt_role_change(), if random().chance(80) => change.await,
                }
                wait.await;
                operator::set_role(client, node, is_non_voter).await;
            }
            Fault::Flood => {
                with_disks(&nodes, Disk::Slow(125, 250), workloads::flood(client)).await
            }
        }
        true
    }
}

/// Loses the response to the join of a node that has just started.
pub async fn lose_join_response(node: usize) {
    wait_for_path("join proposed").await;

    let links: Vec<_> = (0..node).map(|member| (member, node)).collect();
    stall_and_reset(&links).await;
}

/// Waits until a node reaches a path again.
pub async fn wait_for_path(name: &str) {
    let before = world().counted("path", name);
    while world().counted("path", name) == before {
        sleep(world().plan.tick).await;
    }
}

/// Calls a node as root, a few times if necessary. Returns whether a call succeeded.
async fn try_call(client: &Client, node: usize, request: &impl Rpc) -> bool {
    let root = client.root();
    retry(async || client.send_to(node, &root, request).await.result.ok()).await
}

/// Makes up to three attempts. Returns whether one succeeded.
async fn retry<T>(attempt: impl AsyncFn() -> Option<T>) -> bool {
    for _ in 0..3 {
        if attempt().await.is_some() {
            return true;
        }
        sleep(random().millis(0..=500)).await;
    }
    false
}

fn slow_disk() -> Disk {
    let ms_max = random().pick(&[60, 250, 600]);
    Disk::Slow(ms_max / 2, ms_max)
}

fn reversed(links: &[(usize, usize)]) -> Vec<(usize, usize)> {
    links.iter().map(|&(from, to)| (to, from)).collect()
}

/// Stops a node's process. Its peers' retransmissions often back off meanwhile, so that it resumes
/// with their earliest messages, and gets the rest later.
async fn stop_running(
    node: usize,
    state: Scheduling,
    peers: &[(usize, usize)],
    wait: impl Future<Output = ()>,
) {
    let (machine, start) = (&world().machines[node], world().now());
    machine.scheduling.set(state);
    let resume = async {
        wait.await;
        machine.scheduling.set(Scheduling::Running);
        if state == Scheduling::Frozen {
            model().lifetimes.frozen_ms += world().now().ms - start.ms;
        }
        sleep(random().millis(0..=500)).await;
        machine.clock.catch_up();
    };
    if random().chance(25) {
        return resume.await;
    }
    sleep(random().millis(0..=200)).await;
    stall(&reversed(peers), resume).await;
}

async fn partition(pairs: &[(usize, usize)], wait: impl Future<Output = ()>) {
    let set = |is_partitioned| {
        for &(one, other) in pairs {
            world().network.set_partitioned(one, other, is_partitioned);
        }
    };
    set(true);
    wait.await;
    set(false);
}

async fn stall(links: &[(usize, usize)], wait: impl Future<Output = ()>) {
    let stalls = || (links.iter()).map(|&(from, to)| &world().network.link(from, to).stalls);
    stalls().for_each(|stalls| stalls.send_modify(|count| *count += 1));
    wait.await;
    stalls().for_each(|stalls| stalls.send_modify(|count| *count -= 1));
}

async fn lose_responses(links: &[(usize, usize)]) {
    if random().chance(50) {
        stall_and_reset(&[random().pick(links)]).await;
    } else {
        stall_and_reset(links).await;
    }
}

async fn stall_and_reset(links: &[(usize, usize)]) {
    stall(links, async {
        sleep(random().millis(20..=600)).await;
        for (from, to) in reversed(links).into_iter().chain(links.iter().copied()) {
            world().network.link(from, to).reset.notify_waiters();
        }
    })
    .await;
}

async fn with_disks(nodes: &[usize], condition: Disk, wait: impl Future<Output = ()>) {
    let set = |condition| {
        for node in nodes {
            world().machines[*node].disk.send_replace(condition);
        }
    };
    set(condition);
    wait.await;
    set(Disk::Healthy);
}
