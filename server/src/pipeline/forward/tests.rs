//! Tests of the two sides of a `ForwardBatch` stream, connected without a network.

use std::{
    pin::pin,
    sync::{Arc, Mutex},
};

use futures_util::{FutureExt, StreamExt, future::join_all, stream};
use tenure_proto::internal::{ForwardBatchCall, ForwardBatchRequest, ForwardBatchResponse};
use tokio::sync::mpsc;

use super::{sender::BatchSender, *};
use crate::limits::{FORWARD_CALLS_MAX, FORWARD_PART_BYTES};

const MINUTE: Duration = Duration::from_secs(60);

/// A stream whose active node does what each call's method says.
struct TestStream {
    sender: Arc<BatchSender>,
    /// The number of calls in each request message.
    batch_sizes: Arc<Mutex<Vec<usize>>>,
    /// Receives a value when a "hang" call starts. Its channel closes when the call is dropped.
    hanging: mpsc::UnboundedReceiver<mpsc::Sender<()>>,
}

async fn execute(
    request: ForwardRequest,
    hanging: mpsc::UnboundedSender<mpsc::Sender<()>>,
) -> Result<ForwardResponse, Status> {
    let body = match request.method.as_str() {
        "echo" => request.body,
        "long" => long_body(),
        "fail" => return Err(Error::invalid_token().into()),
        "hang" => {
            let (handle, _running) = mpsc::channel(1);
            hanging.send(handle).unwrap();
            std::future::pending().await
        }
        _ => panic!("unknown method"),
    };
    Ok(ForwardResponse {
        body,
        ..ForwardResponse::default()
    })
}

fn long_body() -> Bytes {
    (0..20 * FORWARD_PART_BYTES + 7)
        .map(|n| (n % 251) as u8)
        .collect()
}

fn request(method: &str, body: impl Into<Bytes>) -> ForwardRequest {
    ForwardRequest {
        method: method.to_owned(),
        body: body.into(),
        ..ForwardRequest::default()
    }
}

/// Returns a sender whose stream is open, but whose requests nobody reads.
fn open_sender() -> Arc<BatchSender> {
    let sender = Arc::<BatchSender>::default();
    assert!(sender.receive(stream::pending()).now_or_never().is_none());
    sender
}

impl TestStream {
    fn open() -> Self {
        let (sender, batch_sizes) = (open_sender(), Arc::<Mutex<Vec<usize>>>::default());
        let (started, hanging) = mpsc::unbounded_channel();
        let sizes = Arc::clone(&batch_sizes);
        let requests = Arc::clone(&sender).requests().map(move |message| {
            sizes.lock().unwrap().push(message.calls.len());
            Ok(message)
        });
        let responses = serve_batches(requests.boxed(), move |call| execute(call, started.clone()));
        let receiving = Arc::clone(&sender);
        tokio::spawn(async move { receiving.receive(responses).await });
        Self {
            sender,
            batch_sizes,
            hanging,
        }
    }

    async fn call(&self, method: &str, body: &str) -> Result<Bytes, Failure> {
        let mut request = request(method, body.to_owned());
        let call = self.sender.enqueue(&mut request, Instant::now() + MINUTE);
        Ok(call.unwrap().result().await?.body)
    }
}

/// Returns the reason of the error that a write's caller gets, and whether it may have been applied.
fn reported(failure: Failure) -> (String, String) {
    let status = failure.into_status();
    let mut info = status.get_details_error_info().unwrap();
    (info.reason, info.metadata.remove("applied").unwrap())
}

#[track_caller]
fn assert_reported<T>(result: Result<T, Failure>, reason: &str, applied: &str) {
    let expected = (reason.to_owned(), applied.to_owned());
    assert_eq!(result.err().map(reported), Some(expected));
}

#[test]
fn a_transport_timeout_is_not_the_loss_of_the_active_node() {
    let timeout = Status::from_error(Box::new(TimeoutExpired(())));
    assert_eq!(
        reported(Failure::Status(timeout)),
        reported(Failure::Expired)
    );

    let reset = Status::cancelled("the stream was reset");
    assert_eq!(reported(Failure::Status(reset)), reported(Failure::Lost));
}

#[tokio::test]
async fn concurrent_calls_share_a_message_and_get_their_own_results() {
    let stream = TestStream::open();
    let bodies: Vec<String> = (0..50).map(|n| n.to_string()).collect();
    let results = join_all(bodies.iter().map(|body| stream.call("echo", body))).await;
    let results: Vec<_> = results.into_iter().map(Result::unwrap).collect();
    assert_eq!(results, bodies);
    assert_eq!(*stream.batch_sizes.lock().unwrap(), [50]);

    // More bytes than one message holds.
    let body = "x".repeat(FORWARD_PART_BYTES / 2);
    let results = join_all((0..20).map(|_| stream.call("echo", &body))).await;
    assert!(results.into_iter().all(|result| result.unwrap() == body));
    assert!(stream.batch_sizes.lock().unwrap().len() > 3);
}

#[tokio::test]
async fn errors_and_panics_fail_only_their_call() {
    let stream = TestStream::open();
    let (failed, panicked, echoed) = tokio::join!(
        stream.call("fail", ""),
        stream.call("panic", ""),
        stream.call("echo", "a"),
    );
    assert_reported(failed, "INVALID_TOKEN", "no");
    assert_reported(panicked, "ACTIVE_NODE_LOST", "maybe");
    assert_eq!(echoed.unwrap(), "a");
}

#[tokio::test]
async fn slow_calls_and_long_responses_do_not_delay_others() {
    let stream = TestStream::open();
    let mut hanging = pin!(stream.call("hang", ""));
    let mut long = pin!(join_all([stream.call("long", ""), stream.call("long", "")]));
    tokio::select! {
        biased;
        _ = &mut hanging => panic!("the call returned"),
        _ = &mut long => panic!("the long responses arrived first"),
        echoed = stream.call("echo", "a") => assert_eq!(echoed.unwrap(), "a"),
    }
    assert!((long.await.into_iter()).all(|body| body.unwrap() == long_body()));
}

#[tokio::test(start_paused = true)]
async fn a_call_is_dropped_when_it_is_cancelled_or_expires_or_the_stream_closes() {
    let TestStream {
        sender,
        mut hanging,
        ..
    } = TestStream::open();
    let start = Instant::now();
    let hang = |wait| sender.enqueue(&mut request("hang", ""), Instant::now() + wait);

    let call = hang(MINUTE).unwrap();
    let running = hanging.recv().await.unwrap();
    drop(call);
    running.closed().await;

    let call = hang(Duration::from_secs(1)).unwrap();
    let running = hanging.recv().await.unwrap();
    assert_reported(call.result().await, "DEADLINE_EXCEEDED", "maybe");
    running.closed().await;

    let call = hang(MINUTE).unwrap();
    let running = hanging.recv().await.unwrap();
    let unsent = hang(MINUTE).unwrap();
    sender.close();
    assert_reported(call.result().await, "ACTIVE_NODE_LOST", "maybe");
    assert_reported(unsent.result().await, "NO_ACTIVE_NODE", "no");
    running.closed().await;
    assert!(hanging.recv().await.is_none() && start.elapsed() < MINUTE);
}

#[tokio::test(start_paused = true)]
async fn time_in_the_queue_counts_against_the_deadline() {
    let sender = open_sender();
    let enqueue = |wait| sender.enqueue(&mut request("echo", ""), Instant::now() + wait);
    let (expiring, _waiting) = (enqueue(MINUTE).unwrap(), enqueue(3 * MINUTE).unwrap());
    assert_reported(expiring.result().await, "DEADLINE_EXCEEDED", "no");
    // The expired call must never be sent, because its caller was told that it had no effect.
    let message = pin!(Arc::clone(&sender).requests()).next().await.unwrap();
    let calls = message.calls.into_iter();
    let timeouts: Vec<_> = calls.map(|call| call.request.unwrap().timeout_ms).collect();
    assert!(matches!(timeouts[..], [119_990..=120_000]), "{timeouts:?}");
    assert!(message.cancelled.is_empty());
}

#[tokio::test]
async fn calls_that_do_not_suit_the_stream_are_left_to_the_caller() {
    let deadline = Instant::now() + MINUTE;
    let is_taken = |sender: &BatchSender, bytes: usize| {
        let mut request = request("echo", vec![7; bytes]);
        let is_taken = sender.enqueue(&mut request, deadline).is_some();
        assert!(is_taken || request.body.len() == bytes);
        is_taken
    };
    assert!(!is_taken(&BatchSender::default(), 1), "not open yet");
    let sender = open_sender();
    assert!(is_taken(&sender, 1) && !is_taken(&sender, FORWARD_PART_BYTES));
    let enqueue = |_| sender.enqueue(&mut request("echo", ""), deadline).unwrap();
    let full: Vec<_> = (0..FORWARD_CALLS_MAX).map(enqueue).collect();
    assert!(!is_taken(&sender, 1));
    drop(full);
    assert!(is_taken(&sender, 1));
    sender.close();
    assert!(!is_taken(&sender, 1));
}

#[tokio::test]
async fn the_active_node_limits_the_calls_of_a_stream() {
    let call = |id| ForwardBatchCall {
        id,
        request: Some(ForwardRequest {
            timeout_ms: 600_000,
            ..ForwardRequest::default()
        }),
    };
    let message = ForwardBatchRequest {
        calls: (0..=FORWARD_CALLS_MAX as u64).map(call).collect(),
        cancelled: Vec::new(),
    };
    let requests = stream::iter([Ok(message)]).chain(stream::pending());
    let mut responses = serve_batches(requests.boxed(), |_| std::future::pending());
    let ForwardBatchResponse { results } = responses.next().await.unwrap().unwrap();
    let rejected: Vec<u64> = results.iter().map(|result| result.id).collect();
    assert_eq!(rejected, [FORWARD_CALLS_MAX as u64]);
}

#[tokio::test]
async fn a_unary_call_is_either_sent_or_withdrawn() {
    use http_body_util::BodyExt;

    for (is_withdrawn_first, expected) in [(true, ""), (false, "call")] {
        let gate = super::SendGate::default();
        let body = gate
            .clone()
            .attach(tonic::body::Body::new("call".to_owned()));
        if is_withdrawn_first {
            assert!(gate.withdraw());
        }

        assert_eq!(body.collect().await.unwrap().to_bytes(), expected);
        assert_eq!(gate.withdraw(), is_withdrawn_first);
    }
}

#[test]
fn a_node_without_namespaces_rejects_the_format_of_a_call_in_one() {
    for is_wrapped in [false, true] {
        let highest_accepted = super::FORMAT + u32::from(is_wrapped);

        assert_eq!(super::message_format(is_wrapped, false), highest_accepted);
        assert!(super::message_format(is_wrapped, true) > highest_accepted);
    }
}
