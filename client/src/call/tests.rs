//! Tests node selection and the limits of attempts on a paused clock. Nothing here opens a socket.

use std::{cell::RefCell, collections::HashMap};

use tokio::time::sleep;
use tonic::Code;
use tonic_types::{ErrorDetails, StatusExt};

use super::*;

/// How a node treats one attempt.
#[derive(Clone, Copy)]
enum Reply {
    After(Duration),
    NoActiveNode,
}

const FAST: Reply = Reply::After(Duration::ZERO);
const SLOW: Reply = Reply::After(Duration::from_secs(4));
const HUNG: Reply = Reply::After(Duration::from_secs(3_600));

fn client(nodes: u16) -> Client {
    let addresses = (1..=nodes).map(|port| format!("http://127.0.0.1:{port}"));
    let client = Client::builder().addresses(addresses).build().unwrap();
    for node in client.nodes.iter() {
        node.transport().assume_grpc();
    }

    client
}

/// Makes a call whose attempts get `replies` in turn. Returns whether it succeeded, and how many
/// milliseconds each attempt took.
async fn attempts(
    client: &Client,
    scope: Scope,
    idempotency: Idempotency,
    replies: &[Reply],
) -> (bool, Vec<u128>) {
    /// Records its lifetime, because an attempt that times out is dropped.
    struct Stopwatch<'a>(Instant, &'a RefCell<Vec<u128>>);

    impl Drop for Stopwatch<'_> {
        fn drop(&mut self) {
            self.1.borrow_mut().push(self.0.elapsed().as_millis());
        }
    }

    let durations = RefCell::new(Vec::new());
    let send = |_, _| async {
        let reply = replies[durations.borrow().len() % replies.len()];
        let _stopwatch = Stopwatch(Instant::now(), &durations);
        let Reply::After(delay) = reply else {
            let details = ErrorDetails::with_error_info("NO_ACTIVE_NODE", "tenure", HashMap::new());
            return Err(Status::with_error_details(Code::Unavailable, "", details));
        };

        sleep(delay).await;
        Ok(Response::new(()))
    };

    let result = client.call(scope, idempotency, (), send).await;
    (result.is_ok(), durations.into_inner())
}

async fn read(client: &Client, replies: &[Reply]) -> (bool, Vec<u128>) {
    attempts(client, Scope::Cluster, Idempotency::Repeatable, replies).await
}

#[tokio::test(start_paused = true)]
async fn a_read_waits_longer_after_each_timeout() {
    for nodes in 1..=3 {
        assert_eq!(
            read(&client(nodes), &[SLOW]).await,
            (true, vec![3_000, 4_000])
        );
    }

    let patient = client(1).with_deadline(Duration::from_secs(60));
    assert_eq!(
        read(&patient, &[HUNG, HUNG, HUNG, FAST]).await,
        (true, vec![3_000, 4_500, 6_750, 0])
    );
}

#[tokio::test(start_paused = true)]
async fn a_read_without_retries_waits_until_the_deadline() {
    let client = client(1).with_retry_window(Duration::ZERO);

    for scope in [Scope::Cluster, Scope::FirstNode] {
        let read = async |reply| attempts(&client, scope, Idempotency::Repeatable, &[reply]).await;
        assert_eq!(read(SLOW).await, (true, vec![4_000]));
        assert_eq!(read(HUNG).await, (false, vec![10_000]));
    }
}

#[tokio::test(start_paused = true)]
async fn every_read_leaves_a_hung_node_after_the_first_limit() {
    for client in [client(2), client(2).with_retry_window(Duration::ZERO)] {
        for _ in 0..3 {
            assert_eq!(read(&client, &[HUNG, FAST]).await, (true, vec![3_000, 0]));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_hung_node_gets_no_more_time_during_an_election() {
    assert_eq!(
        read(&client(2), &[HUNG, Reply::NoActiveNode, HUNG, FAST]).await,
        (true, vec![3_000, 0, 3_000, 0])
    );
}

#[tokio::test(start_paused = true)]
async fn a_slow_write_is_sent_once() {
    let write =
        async |reply| attempts(&client(2), Scope::Cluster, Idempotency::Once, &[reply]).await;

    assert_eq!(write(SLOW).await, (true, vec![4_000]));
    assert_eq!(write(HUNG).await, (false, vec![10_000]));
}

#[tokio::test(start_paused = true)]
async fn a_slow_call_is_resent_but_never_cut_short() {
    let replies = [Reply::NoActiveNode, SLOW];

    assert_eq!(
        attempts(&client(2), Scope::Cluster, Idempotency::Slow, &replies).await,
        (true, vec![0, 4_000])
    );
}

#[tokio::test]
async fn two_failures_on_one_node_do_not_rotate_back_to_it() {
    let addresses = ["http://127.0.0.1:1", "http://127.0.0.1:2"];
    let client = Client::builder().addresses(addresses).build().unwrap();
    let timeout = |index: usize| Error::deadline(Duration::ZERO, &client.nodes[index].address);
    client.fail_over_after(&timeout(0));
    client.fail_over_after(&timeout(0));
    assert_eq!(client.preferred.load(Ordering::Relaxed), 1);
    client.fail_over_after(&timeout(1));
    assert_eq!(client.preferred.load(Ordering::Relaxed), 0);
}
