use std::{
    pin::Pin,
    task::{Context, Poll, Waker},
};

use super::*;

type Acquiring<'a> = Pin<Box<dyn Future<Output = Result<Worker, WorkRejection>> + 'a>>;

/// Returns a queue for eight jobs, and its only worker.
fn busy_queue() -> (WorkQueue, Worker) {
    let queue = WorkQueue::new(WorkLimits {
        workers: 1,
        bytes_max: 80,
        job_bytes_min: 10,
    });
    let worker = at_once(&queue, job('z')).unwrap();
    (queue, worker)
}

/// Returns a job of a client, which is authorized if its name is a capital letter.
fn job(client: char) -> Job {
    Job {
        client: ClientNetwork::from_address(Some([127, 0, 0, client as u8].into())),
        is_authorized: client.is_uppercase(),
        is_continuation: false,
        kind: "hash",
        bytes: 0,
        deadline: Instant::now() + Duration::from_secs(3_600),
    }
}

fn poll(acquiring: &mut Acquiring<'_>) -> Option<Result<Worker, WorkRejection>> {
    match acquiring
        .as_mut()
        .poll(&mut Context::from_waker(Waker::noop()))
    {
        Poll::Ready(result) => Some(result),
        Poll::Pending => None,
    }
}

fn at_once(queue: &WorkQueue, job: Job) -> Result<Worker, WorkRejection> {
    poll(&mut (Box::pin(queue.acquire(job)) as Acquiring<'_>)).unwrap()
}

fn enqueue<'a>(queue: &'a WorkQueue, clients: &str) -> Vec<(char, Acquiring<'a>)> {
    let enqueue_one = |client| {
        let mut acquiring: Acquiring<'a> = Box::pin(queue.acquire(job(client)));
        assert!(poll(&mut acquiring).is_none(), "{client} did not wait");
        (client, acquiring)
    };
    clients.chars().map(enqueue_one).collect()
}

/// Releases the worker, and returns the clients in the order in which they get it.
fn order(worker: Worker, mut waiting: Vec<(char, Acquiring<'_>)>) -> String {
    drop(worker);

    let mut order = String::new();
    for _ in 0..waiting.len() {
        waiting.retain_mut(|(client, acquiring)| {
            let result = poll(acquiring);
            order.extend(matches!(result, Some(Ok(_))).then_some(*client));
            result.is_none()
        });
    }

    assert!(waiting.is_empty());
    order
}

#[test]
fn clients_take_turns_and_a_full_queue_evicts_from_the_largest() {
    for (arrivals, expected) in [
        ("aaaabbc", "abcabaa"),
        ("abcdeXXY", "XaYbXcde"),
        ("aaaabbbcd", "abcdabab"),
        ("XXXXaabcd", "XaXbXcXd"),
        ("abcdefghX", "Xabcdefg"),
    ] {
        let (queue, worker) = busy_queue();
        assert_eq!(order(worker, enqueue(&queue, arrivals)), expected);
        assert!(at_once(&queue, job('a')).is_ok());
    }
}

#[test]
fn memory_is_limited_for_each_client_and_in_total() {
    let (queue, _worker) = busy_queue();
    let _waiting = enqueue(&queue, "abcdefgh");
    let large = Job {
        bytes: 31,
        ..job('a')
    };

    assert_eq!(
        at_once(&queue, large).err(),
        Some(WorkRejection::ClientLimit)
    );
    assert_eq!(at_once(&queue, job('i')).err(), Some(WorkRejection::Full));
}

#[test]
fn started_work_continues_before_its_client_starts_more() {
    let (queue, worker) = busy_queue();
    let mut waiting = enqueue(&queue, "aaaa");

    let mut next_part: Acquiring<'_> = Box::pin(queue.acquire(Job {
        is_continuation: true,
        ..job('a')
    }));
    assert!(poll(&mut next_part).is_none());
    waiting.push(('2', next_part));

    assert_eq!(order(worker, waiting), "2aaaa");
}

#[test]
fn a_cancelled_job_passes_its_worker_on() {
    let (queue, worker) = busy_queue();
    let mut waiting = enqueue(&queue, "abc");

    drop(waiting.remove(1));
    drop(worker);
    drop(waiting.remove(0));

    assert!(poll(&mut waiting[0].1).unwrap().is_ok());
    assert!(at_once(&queue, job('a')).is_ok());
}

#[tokio::test(start_paused = true)]
async fn only_a_job_that_would_miss_its_deadline_is_rejected() {
    let (queue, mut worker) = busy_queue();
    for _ in 0..40 {
        tokio::time::advance(Duration::from_secs(1)).await;
        drop(worker);
        worker = at_once(&queue, job('z')).unwrap();
    }

    let _waiting = enqueue(&queue, "aaa");
    let deadline = Instant::now() + Duration::from_secs(3);
    let [late, in_time] = ['a', 'b'].map(|client| Job {
        deadline,
        ..job(client)
    });

    assert_eq!(at_once(&queue, late).err(), Some(WorkRejection::TooLate));
    assert!(poll(&mut (Box::pin(queue.acquire(in_time)) as Acquiring<'_>)).is_none());
}
