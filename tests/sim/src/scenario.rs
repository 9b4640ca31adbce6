//! The script of a run: start a cluster, inject faults under load, repair them, and check that the
//! cluster makes progress and that the history is valid.

use std::time::Duration;

use tenure_proto::v1;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::{
    audit,
    client::{Client, DEADLINE},
    failover,
    faults::{Fault, Injector, wait_for_path},
    health, history, operator,
    plan::Script,
    recovery::Outage,
    region::LostRegion,
    workloads::{self, Load, restore, revival::Credentials},
    world::{model, random, world},
};

/// The time within which a healthy majority must serve, and each other step must complete.
const STEP_TIME_MAX: Duration = Duration::from_secs(30);
/// The workloads of every run with faults complete at least this many successful calls.
const SUCCESSES_MIN: u64 = 50;

pub async fn run() {
    let (world, plan) = (world(), &world().plan);
    let client: &'static Client = Box::leak(Box::new(Client::new()));
    match plan.script {
        Script::History => return history::run(client).await,
        Script::Failover => return failover::run(client).await,
        Script::Workloads => {}
    }

    step("start the cluster", operator::start_cluster(client)).await;
    let load = step("set up the workloads", Load::start(client)).await;
    let mut saved = None;
    if plan.restores {
        let credentials = step("create credentials to save", Credentials::create(client)).await;
        saved = Some((restore::save_during(client, plan.length), credentials));
    }
    let successes_before = world.counted("result", "success");

    let (injector, heal) = (Injector::new(client), CancellationToken::new());
    if let Some(liveness) = plan.liveness {
        let traffic = load.start_traffic(liveness.traffic, &heal);
        step("start the traffic", traffic).await;
        liveness.run(client, &injector, &heal).await;
    } else {
        if plan.checks_states_often && random().chance(30) {
            world.state_checks.inject_bug();
        }
        if plan.has_degraded_standby {
            injector.degrade_standby(plan.length, &heal);
        }
        if plan.raises_version {
            injector.raise_version(plan.length, &heal);
        }
        injector.inject_for(plan.length, &plan.faults, &heal).await;
    }
    repair(client, &injector, &heal).await;

    step("complete enough calls", async {
        let is_enough = || world.counted("result", "success") >= successes_before + SUCCESSES_MIN;
        while plan.liveness.is_none() && !is_enough() {
            sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
    for workload in &plan.workloads {
        step(&format!("complete a round of {workload:?}"), async {
            while workload.rounds() == 0 {
                sleep(Duration::from_millis(100)).await;
            }
        })
        .await;
    }
    step("finish the workloads", load.finish()).await;
    check_model();
    if plan.is_audited {
        audit::check();
    }
    check_states(client).await;
    step(
        "report good health",
        health::wait_until_all_are_healthy(client),
    )
    .await;

    if let Some(outage) = plan.outage {
        step("serve after a long outage", long_outage(client, outage)).await;
        check_states(client).await;
    }
    if let Some((saved, credentials)) = saved {
        let Ok(saved) = step("save a snapshot", saved).await else {
            world.fail("the task that saves a snapshot failed");
        };
        check_restore(client, &saved, &credentials).await;
    }
    if plan.recovers {
        recover_quorum(client).await;
    }
    if plan.loses_region {
        lose_region(client).await;
    }
}

async fn lose_region(client: &'static Client) {
    let region = step("stop a non-voter", LostRegion::cause(client)).await;
    step("serve from the non-voter", region.recover()).await;
    step("change the old cluster", region.change_old_cluster()).await;
    step("confirm the fence", region.fence()).await;
    step("stay fenced", region.check_fenced()).await;
}

async fn recover_quorum(client: &'static Client) {
    let outage = step("stop all nodes", Outage::cause(client)).await;
    step("serve after one recovery", outage.recover(client)).await;
    step("rejoin the other nodes", outage.rejoin(client)).await;
    step(
        "serve on every node",
        write_through(client, 0..world().plan.nodes),
    )
    .await;
    check_states(client).await;
}

async fn check_states(client: &Client) {
    let replicas = &world().replicas;
    step(
        "delete expired and revoked records",
        replicas.wait_for_cleanup(),
    )
    .await;
    step("reach the same state", replicas.compare_all()).await;
    step("pass a state check", world().state_checks.verify(client)).await;
}

/// Keeps all nodes down for `outage`, as far as their wall clocks show. Cluster time must follow.
async fn long_outage(client: &'static Client, outage: Duration) {
    let (world, injector) = (world(), Injector::new(client));
    let (before_ms, outage_ms) = (world.replicas.cluster_time_ms(), outage.as_millis() as u64);
    injector.start(
        Fault::PowerLossEverywhere,
        Duration::from_millis(200),
        &CancellationToken::new(),
    );
    sleep(Duration::from_millis(100)).await;
    for machine in &world.machines {
        machine.clock.wall_offset_ms.set(outage_ms.cast_signed());
    }

    // A change of roles may have left too few voters to spare one.
    if !world.plan.faults.contains(&Fault::ChangeRole) && random().chance(50) {
        elect_while_sealed(&injector).await;
    }

    injector.repaired().await;
    write_through(client, 0..world.plan.nodes).await;
    let passed_ms = world.replicas.cluster_time_ms().saturating_sub(before_ms);
    if passed_ms.abs_diff(outage_ms) > 2 * STEP_TIME_MAX.as_millis() as u64 {
        world.fail(format_args!(
            "an outage of {outage:?} advanced cluster time by {passed_ms} ms"
        ));
    }
    world.count("fault", "long outage");
}

/// Leaves the nodes sealed, and one of them isolated, until the others have elected a leader. They
/// need one to commit the end of their logs, which may hold the keyring that unseals them.
async fn elect_while_sealed(injector: &Injector) {
    let world = world();
    let heal = CancellationToken::new();

    world.is_operator_away.set(true);
    injector.start(Fault::Isolate, STEP_TIME_MAX, &heal);
    world.replicas.wait_for_election().await;

    heal.cancel();
    world.is_operator_away.set(false);
    world.count("path", "leader elected by sealed nodes");
}

/// Repairs all faults. In half of the runs, one node is first disabled until the others have served.
async fn repair(client: &Client, injector: &Injector, heal: &CancellationToken) {
    // While a member is being replaced, the cluster may need all the others.
    let plan = &world().plan;
    let can_spare_node =
        plan.liveness.is_none() && !plan.faults.iter().any(|one| one.changes_membership());
    let (fault, heal_last) = (random().pick(Fault::DISABLING), CancellationToken::new());
    let disabled = (can_spare_node && random().chance(50))
        .then(|| injector.start(fault, STEP_TIME_MAX * 2, &heal_last))
        .flatten();
    heal.cancel();
    world().is_repairing.set(true);
    if let Some(disabled) = disabled {
        let healthy = (0..world().plan.nodes)
            .filter(|node| *node != disabled && !world().state_checks.may_withdraw(*node));
        step(
            "serve with a healthy majority",
            write_through(client, healthy),
        )
        .await;
        world().count("path", "majority served beside a disabled node");
    }
    heal_last.cancel();
    world().state_checks.fix_bug();
    step("repair the faults", injector.repaired()).await;
    let all = 0..world().plan.nodes;
    step("serve on every node", write_through(client, all)).await;
    let members = operator::wait_for_all_members(client);
    step("keep every member in its role", members).await;
}

/// Waits until each of these nodes has served a write and a read.
async fn write_through(client: &Client, nodes: impl Iterator<Item = usize>) {
    let (root, write) = (client.root(), workloads::put_request("progress", "1"));
    for node in nodes {
        while (client
            .call(node, &root, &write, DEADLINE, true)
            .await
            .result)
            .is_err()
        {
            sleep(Duration::from_millis(100)).await;
        }
        operator::wait_until_serving(client, node).await;
    }
}

async fn check_restore(client: &'static Client, saved: &restore::Saved, credentials: &Credentials) {
    let world = world();
    step(
        "revoke saved credentials",
        credentials.revoke_before(client),
    )
    .await;

    let restore = restore_under_faults(client, saved, credentials);
    step("restore a snapshot", restore).await;

    step("read the restored state", saved.read_back(client)).await;
    step("look up saved credentials", credentials.look_up(client)).await;
    check_model();
    step("reach the same state", world.replicas.compare_all()).await;
    step("pass a state check", world.state_checks.verify(client)).await;
}

async fn restore_under_faults(
    client: &'static Client,
    saved: &restore::Saved,
    credentials: &Credentials,
) {
    saved.write_later_secret(client).await;
    let (injector, heal) = (Injector::new(client), CancellationToken::new());
    let is_restored = CancellationToken::new();
    let corrections =
        || is_restored.run_until_cancelled(wait_for_path("restore staged corrections"));

    let inject = async {
        let duration = random().millis(100..=2_000);
        if random().chance(50) {
            let faults = Fault::DISABLING.iter().chain([&Fault::PowerLossEverywhere]);
            let fault = *random().pick(&faults.collect::<Vec<_>>());
            sleep(random().millis(0..=400)).await;
            injector.start(fault, duration, &heal);
        } else if corrections().await.is_some() {
            let delay_ms = random().pick(&[0, 50, 300]);
            sleep(random().millis(0..=delay_ms)).await;
            let fault = random().pick(&[Fault::Crash, Fault::PowerLoss]);
            injector.start_at(world().last_active.get(), fault, duration, &heal);
            world().count("fault", "leader killed during a restore");
        }
    };
    let revoke = async {
        corrections().await;
        credentials.revoke_during(client).await;
    };
    let restore = async {
        sleep(Duration::from_millis(100)).await;
        saved.restore(client).await;
        is_restored.cancel();
    };

    tokio::join!(inject, revoke, restore);
    injector.repaired().await;
    // An attempt that failed may still be applied, which holds expiration again.
    let resume = v1::ResumeExpirationRequest {};
    client.send(&client.root(), &resume).await;
    write_through(client, 0..world().plan.nodes).await;
}

fn check_model() {
    let checked = model().check();
    if let Err(problem) = checked {
        world().fail(problem);
    }
}

/// Runs a step of the script, and fails the run if it takes too long.
pub async fn step<T>(name: &str, step: impl Future<Output = T>) -> T {
    world().trace(format_args!("STEP {name}"));
    let done = timeout(STEP_TIME_MAX, step).await;
    done.unwrap_or_else(|_| world().fail(format_args!("failed to {name} in {STEP_TIME_MAX:?}")))
}
