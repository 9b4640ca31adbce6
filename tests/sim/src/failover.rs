//! Failover runs, on healthy disks and links. A quiet cluster holds no election, and one that loses
//! its leader serves again within a time limit.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::{
    client::Client,
    faults::{Fault, Injector},
    health, operator,
    scenario::step,
    workloads::{mount_request, put_request},
    world::{random, world},
};

/// The value of `election_max_ms` that `docs/reference/consistency.md` recommends for fast networks.
pub const FAST_ELECTION_MAX_MS: u64 = 300;

/// The number of leaders that a run loses.
const FAILOVERS: usize = 6;
/// The time for the candidates' turns, the vote and the first commits.
const ELECTION_TIME: Duration = Duration::from_millis(500);
/// How long a forwarded write still waits for a silent leader that has been replaced.
const FORWARD_GRACE: Duration = Duration::from_secs(1);
/// Longer than any failover.
const UNTIL_HEALED: Duration = Duration::from_secs(3_600);
const RETRY_DELAY: Duration = Duration::from_millis(10);

pub async fn run(client: &'static Client) {
    step("start the cluster", operator::start_cluster(client)).await;
    step("enable a mount", client.insist(&mount_request())).await;

    stay_quiet(client).await;

    for _ in 0..FAILOVERS {
        let fault = random().pick(&[Fault::Crash, Fault::Crash, Fault::PowerLoss]);
        fail_over(client, fault).await;
    }

    step("reach the same state", world().replicas.compare_all()).await;
}

/// Sends a write now and then. Each must succeed, and no new term may have a leader.
async fn stay_quiet(client: &Client) {
    let world = world();
    let terms = world.replicas.terms_with_a_leader();
    let start = Instant::now();

    while start.elapsed() < world.plan.length {
        sleep(random().millis(0..=20_000)).await;

        let written = client
            .try_at(world.any_node(), &put_request("quiet", "1"))
            .await;
        if world.replicas.terms_with_a_leader() > terms {
            world.fail("a quiet cluster held an election");
        }
        if written.is_none() {
            world.fail("a quiet cluster failed a write");
        }
    }
}

/// Stops the leader, often during writes, and checks the time until every other node serves.
async fn fail_over(client: &'static Client, fault: Fault) {
    let world = world();
    let (injector, heal) = (Injector::new(client), CancellationToken::new());

    tokio::select! {
        () = sleep(random().millis(100..=3_000)) => {}
        () = write_repeatedly(client), if random().chance(50) => {}
    }

    let leader = world.last_active.get();
    let start = Instant::now();
    injector.start_at(leader, fault, UNTIL_HEALED, &heal);

    let limit = time_limit(fault);
    if timeout(limit, serve_without(client, leader)).await.is_err() {
        world.fail(format_args!(
            "the nodes did not serve within {limit:?} of their leader's {fault:?}"
        ));
    }

    let election_max_ms = world.plan.election_max_ms;
    let tenths = start.elapsed().as_millis().div_ceil(100);
    let seconds = tenths as f64 / 10.0;
    let result = format!("{fault:?} with a timeout of {election_max_ms} ms, within {seconds:.1} s");
    world.count("failover", &result);

    heal.cancel();
    step("restart the old leader", injector.repaired()).await;
    step(
        "serve on every node",
        operator::wait_for_all_members(client),
    )
    .await;
    let healthy = health::wait_until_all_are_healthy(client);
    step("report good health", healthy).await;
}

/// Returns the time from the leader's loss until every other node must serve.
fn time_limit(fault: Fault) -> Duration {
    let timeout = Duration::from_millis(world().plan.election_max_ms);

    if fault == Fault::Crash {
        // Closed connections reveal the crash, so the voters wait only for the leader's lease.
        timeout + ELECTION_TIME
    } else {
        // The lease, an election timeout, and another after a split vote.
        timeout * 3 + ELECTION_TIME + FORWARD_GRACE
    }
}

async fn write_repeatedly(client: &Client) {
    loop {
        let request = put_request("busy", "1");
        client.try_at(world().any_node(), &request).await;
        sleep(random().millis(0..=20)).await;
    }
}

/// Waits until each node but `lost` has acknowledged a write that began after the loss.
async fn serve_without(client: &Client, lost: usize) {
    let world = world();
    while world.machines[lost].is_up.get() {
        sleep(world.plan.tick).await;
    }

    let others = (0..world.plan.nodes).filter(|node| *node != lost);
    join_all(others.map(async |node| {
        let request = put_request(&format!("node-{node}"), "1");
        while client.try_at(node, &request).await.is_none() {
            sleep(RETRY_DELAY).await;
        }
    }))
    .await;
}
