use std::{pin::pin, time::Duration};

use futures_util::FutureExt;
use tenure_core::testing::TestRandom;
use tokio::{task::unconstrained, time::Instant};

use super::*;

fn client(number: usize) -> Context {
    let (remote, deadline) = (
        format!("10.0.0.{number}:1"),
        Instant::now() + Duration::from_secs(30),
    );
    let (options, access) = Default::default();
    Context::forwarded(&[], remote, String::new(), deadline, options, access, None)
        .ok()
        .unwrap()
}

/// Returns how many challenges of an account start at once, and adds their turns to `running`.
fn start_all(
    queue: &ChallengeQueue,
    (mount, account): (MountId, usize),
    running: &mut Vec<Box<dyn Send>>,
) -> usize {
    let (name, context, before) = (account.to_string(), client(account), running.len());
    while let Some(Ok(turn)) = unconstrained(queue.wait(mount, &name, &context)).now_or_never() {
        running.push(Box::new(turn));
    }
    running.len() - before
}

#[tokio::test]
async fn account_mount_and_node_each_have_a_limit() {
    let (queue, mut random, mut running) = (ChallengeQueue::new(), TestRandom::new(1), Vec::new());
    let started = [(); 5].map(|()| {
        let mount = MountId::issue(&mut random);
        [0, 1, 2, 3, 4].map(|account| start_all(&queue, (mount, account), &mut running))
    });

    let full = [4, 4, 4, 4, 0];
    assert_eq!(started, [full, full, full, full, [0; 5]]);
}

#[tokio::test(start_paused = true)]
async fn challenge_waits_for_a_turn_but_not_until_its_client_gives_up() {
    let (queue, context, mut running) = (ChallengeQueue::new(), client(0), Vec::new());
    let mount = MountId::issue(&mut TestRandom::new(1));
    start_all(&queue, (mount, 0), &mut running);

    let mut next = pin!(queue.wait(mount, "0", &context));
    assert!((&mut next).now_or_never().is_none());
    running.pop();
    let _turn = next.await.ok().unwrap();

    let late = queue.wait(mount, "0", &context).await;
    assert_eq!(late.err().unwrap().reason, "OVERLOADED");
}

#[tokio::test]
async fn one_client_cannot_fill_the_queue() {
    let (queue, context) = (ChallengeQueue::new(), client(0));
    let mount = MountId::issue(&mut TestRandom::new(1));

    let mut waiting: Vec<_> = (0..ACME_CHALLENGES_WAITING_MAX)
        .map(|_| Box::pin(unconstrained(queue.wait(mount, "0", &context))))
        .collect();
    // A challenge that a later one has evicted fails at its second poll.
    let mut results = Vec::new();
    for _ in 0..2 {
        waiting.retain_mut(|one| one.now_or_never().map(|done| results.push(done)).is_none());
    }

    let running = results.iter().filter(|result| result.is_ok()).count();
    assert_eq!(running + waiting.len(), ACME_CHALLENGES_WAITING_MAX / 4);
    assert_eq!(start_all(&queue, (mount, 1), &mut Vec::new()), 4);
}
