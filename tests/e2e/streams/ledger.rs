//! Compares a watch's events with the responses that clients received, while the active node is
//! killed and restarted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tenure_client::proto::lease_event::Subject;
use tenure_client::proto::{LeaseEvent, LeaseEventKind};
use tenure_client::{Applied, Client};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::{grant_lease, open_watch, watch};
use crate::{TestResult, run, three_nodes};

/// The outcomes that a client observed for one lease.
#[derive(Default)]
struct LeaseHistory {
    renewed: usize,
    /// Renewals with an unknown outcome.
    maybe_renewed: usize,
    revoked: bool,
    maybe_revoked: bool,
}

async fn run_lease_client(
    client: Client,
    number: usize,
    stop: Arc<AtomicBool>,
) -> BTreeMap<String, LeaseHistory> {
    let mut histories = BTreeMap::new();
    let mut count = 0;
    while !stop.load(Ordering::Relaxed) {
        count += 1;
        // A grant with an unknown outcome has no lease ID, so its events are not compared.
        let Ok(id) = grant_lease(&client, &format!("ledger/{number}/{count}"), 3600).await else {
            sleep(Duration::from_millis(20)).await;
            continue;
        };
        let mut history = LeaseHistory::default();

        // A retry would renew twice and report one outcome, so each renewal gets a single attempt.
        let node = client.at(count / 3 % 3).unwrap_or_else(|| client.clone());
        let single_attempt = node.with_retry_window(Duration::ZERO);
        for _ in 0..count % 3 {
            match single_attempt.renew_lease(&id, None).await {
                Ok(_) => history.renewed += 1,
                Err(error) if error.applied() == Applied::Maybe => history.maybe_renewed += 1,
                Err(_) => {}
            }
        }
        if count % 2 == 0 {
            match client.revoke_lease(&id).await {
                Ok(()) => history.revoked = true,
                Err(error) => history.maybe_revoked = error.applied() == Applied::Maybe,
            }
        }
        histories.insert(id, history);
        sleep(Duration::from_millis(5)).await;
    }
    histories
}

fn spawn_event_collector(client: &Client, start: u64) -> JoinHandle<TestResult<Vec<LeaseEvent>>> {
    let mut watch = watch(&client.with_deadline(Duration::from_secs(60)), "ledger", Some(start));
    tokio::spawn(async move {
        let mut seen = Vec::new();
        loop {
            let message = watch.next().await?;
            let is_final = message.events.iter().any(|event| {
                matches!(&event.subject, Some(Subject::LeaseId(id)) if id.starts_with("ledger/end/"))
            });
            seen.extend(message.events);
            if is_final {
                return Ok(seen);
            }
        }
    })
}

/// Three watches, each preferring a different node, run while the active node is killed twice. All
/// deliver the same events, once each and in order.
///
/// Fails if a watch resumes one revision too late.
#[test]
#[ignore = "system: elections"]
fn no_event_is_lost_or_duplicated() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let start = open_watch(watch(&cluster.client()?, "ledger", None)).await?;
        let start = start.revision().ok_or("no revision")? + 1;
        let mut watches = Vec::new();
        for first in 0..3 {
            let order = [first, (first + 1) % 3, (first + 2) % 3];
            watches.push(spawn_event_collector(&cluster.client_for_nodes(&order)?, start));
        }
        let stop = Arc::new(AtomicBool::new(false));
        let workers: TestResult<Vec<_>> = (0..4)
            .map(|number| {
                Ok(tokio::spawn(run_lease_client(cluster.client()?, number, Arc::clone(&stop))))
            })
            .collect();
        let workers = workers?;
        for _ in 0..2 {
            sleep(Duration::from_secs(2)).await;
            let active = cluster.wait_active().await?;
            cluster.node_mut(active)?.kill();
            sleep(Duration::from_secs(3)).await;
            cluster.restart(active).await?;
            cluster.unseal(active).await?;
            scenario.log(format!("node {active} was killed and is back"));
        }
        sleep(Duration::from_secs(1)).await;
        stop.store(true, Ordering::Relaxed);
        let mut histories = BTreeMap::new();
        for worker in workers {
            histories.extend(worker.await?);
        }
        grant_lease(&cluster.client()?, "ledger/end", 60).await?;
        let mut delivered = Vec::new();
        for watch in watches {
            let seen = timeout(Duration::from_secs(60), watch).await;
            delivered.push(seen.map_err(|_| "a watch did not reach the final event")???);
        }
        for (number, seen) in delivered.iter().enumerate() {
            check_events_match_histories(seen, &histories)
                .map_err(|reason| format!("watch {number}: {reason}"))?;
            ensure!(*seen == delivered[0], "watch {number} delivered different events");
        }
        scenario.log(format!(
            "{} leases, {} events on each of three watches",
            histories.len(),
            delivered[0].len()
        ));
        Ok(())
    });
}

fn check_events_match_histories(
    seen: &[LeaseEvent],
    histories: &BTreeMap<String, LeaseHistory>,
) -> TestResult {
    ensure!(seen.is_sorted_by_key(|event| event.revision), "not in order");
    let mut counts: BTreeMap<&str, [usize; 5]> = BTreeMap::new();
    for event in seen {
        let Some(Subject::LeaseId(id)) = &event.subject else {
            bail!("{event:?}");
        };
        counts.entry(id).or_default()[event.kind() as usize] += 1;
    }
    for (id, history) in histories {
        let count = counts.get(id.as_str()).ok_or_else(|| format!("{id} has no events"))?;
        let [_, granted, renewed, expired, revoked] = *count;
        let renewals = history.renewed..=history.renewed + history.maybe_renewed;
        let revocations =
            usize::from(history.revoked)..=usize::from(history.revoked || history.maybe_revoked);
        let is_expected = granted == 1
            && expired == 0
            && renewals.contains(&renewed)
            && revocations.contains(&revoked);
        ensure!(
            is_expected,
            "{id}: {count:?}, expected {renewals:?} renewals and {revocations:?} revocations"
        );
    }
    let grants = seen.iter().filter(|event| event.kind() == LeaseEventKind::Granted).count();
    ensure!(grants == counts.len(), "{grants} grants of {} leases", counts.len());
    Ok(())
}
