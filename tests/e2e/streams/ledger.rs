//! Compares a watch's events with the responses that clients received, while the active node is
//! killed and restarted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tenure_client::proto::lease_event::Subject;
use tenure_client::proto::{LeaseEvent, LeaseEventKind};
use tenure_client::{Applied, Client};
use tenure_tests::server_cluster::Outcome;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::{granted, opened, watch};
use crate::{ensure, run, text, three};

/// The outcomes that a client observed for one lease.
#[derive(Default)]
struct Life {
    renewed: usize,
    /// Renewals with an unknown outcome.
    perhaps_renewed: usize,
    revoked: bool,
    perhaps_revoked: bool,
}

async fn work(client: Client, number: usize, stop: Arc<AtomicBool>) -> BTreeMap<String, Life> {
    let mut lives = BTreeMap::new();
    let mut count = 0;
    while !stop.load(Ordering::Relaxed) {
        count += 1;
        // A grant with an unknown outcome has no lease ID, so its events are not compared.
        let Ok(id) = granted(&client, &format!("ledger/{number}/{count}"), 3600).await else {
            sleep(Duration::from_millis(20)).await;
            continue;
        };
        let mut life = Life::default();
        for _ in 0..count % 3 {
            match client.renew_lease(&id, None).await {
                Ok(_) => life.renewed += 1,
                Err(error) if error.applied() == Applied::Maybe => life.perhaps_renewed += 1,
                Err(_) => {}
            }
        }
        if count % 2 == 0 {
            match client.revoke_lease(&id).await {
                Ok(()) => life.revoked = true,
                Err(error) => life.perhaps_revoked = error.applied() == Applied::Maybe,
            }
        }
        lives.insert(id, life);
        sleep(Duration::from_millis(5)).await;
    }
    lives
}

fn read(client: &Client, start: u64) -> JoinHandle<Outcome<Vec<LeaseEvent>>> {
    let mut watch = watch(
        &client.with_deadline(Duration::from_secs(60)),
        "ledger",
        Some(start),
    );
    tokio::spawn(async move {
        let mut seen = Vec::new();
        loop {
            let message = watch.next().await.map_err(text)?;
            let end = message.events.iter().any(|event| {
                matches!(&event.subject, Some(Subject::LeaseId(id)) if id.starts_with("ledger/end/"))
            });
            seen.extend(message.events);
            if end {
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
fn nothing_is_lost_or_shown_twice() {
    run(
        "streams::ledger::no_event_is_lost_or_duplicated",
        async |scenario| {
            let mut cluster = three(scenario).await?;
            let start = opened(watch(&cluster.client()?, "ledger", None)).await?;
            let start = start.revision().ok_or("no revision")? + 1;
            let mut watches = Vec::new();
            for first in 0..3 {
                let order = [first, (first + 1) % 3, (first + 2) % 3];
                watches.push(read(&cluster.client_of(&order)?, start));
            }
            let stop = Arc::new(AtomicBool::new(false));
            let workers: Outcome<Vec<_>> = (0..4)
                .map(|number| {
                    Ok(tokio::spawn(work(
                        cluster.client()?,
                        number,
                        Arc::clone(&stop),
                    )))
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
                scenario.say(format!("node {active} was killed and is back"));
            }
            sleep(Duration::from_secs(1)).await;
            stop.store(true, Ordering::Relaxed);
            let mut lives = BTreeMap::new();
            for worker in workers {
                lives.extend(worker.await.map_err(text)?);
            }
            granted(&cluster.client()?, "ledger/end", 60).await?;
            let mut shown = Vec::new();
            for watch in watches {
                let seen = timeout(Duration::from_secs(60), watch).await;
                shown.push(
                    seen.map_err(|_| "a watch did not reach the final event")?
                        .map_err(text)??,
                );
            }
            for (number, seen) in shown.iter().enumerate() {
                compare(seen, &lives).map_err(|why| format!("watch {number}: {why}"))?;
                ensure(*seen == shown[0], || {
                    format!("watch {number} delivered different events")
                })?;
            }
            scenario.say(format!(
                "{} leases, {} events on each of three watches",
                lives.len(),
                shown[0].len()
            ));
            Ok(())
        },
    );
}

fn compare(seen: &[LeaseEvent], lives: &BTreeMap<String, Life>) -> Outcome<()> {
    ensure(seen.is_sorted_by_key(|event| event.revision), || {
        "not in order".into()
    })?;
    let mut counts: BTreeMap<&str, [usize; 5]> = BTreeMap::new();
    for event in seen {
        let Some(Subject::LeaseId(id)) = &event.subject else {
            return Err(format!("{event:?}"));
        };
        counts.entry(id).or_default()[event.kind() as usize] += 1;
    }
    for (id, life) in lives {
        let count = counts
            .get(id.as_str())
            .ok_or_else(|| format!("{id} has no events"))?;
        let [_, granted, renewed, expired, revoked] = *count;
        let renewals = life.renewed..=life.renewed + life.perhaps_renewed;
        let ends = usize::from(life.revoked)..=usize::from(life.revoked || life.perhaps_revoked);
        let fits =
            granted == 1 && expired == 0 && renewals.contains(&renewed) && ends.contains(&revoked);
        ensure(fits, || {
            format!("{id}: {count:?}, expected {renewals:?} renewals and {ends:?} revocations")
        })?;
    }
    let twice = seen
        .iter()
        .filter(|event| event.kind() == LeaseEventKind::Granted)
        .count();
    ensure(twice == counts.len(), || {
        format!("{twice} grants of {} leases", counts.len())
    })
}
