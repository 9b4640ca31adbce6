//! Charges the memory budget for the request bytes of a client stream whose handler has stopped
//! reading.
//!
//! A client may fill the stream's flow-control window, and the HTTP/2 library buffers those bytes
//! without reporting them. This module therefore reads slightly ahead of the handler. When that
//! read-ahead buffer is full, the handler is not keeping up, and the whole window is charged.

use std::sync::Arc;

use bytes::Bytes;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use tokio::sync::{mpsc, watch};
use tonic::Status;
use tonic::body::Body;

use super::super::status::Applied;
use super::bodies::BodyCharge;
use super::message::budget_exhausted;
use crate::limits::{HTTP2_STREAM_WINDOW_BYTES, STREAM_READ_AHEAD_BYTES};
use crate::telemetry::Metrics;

/// Returns the memory that a queued frame occupies, including its queue entry.
fn cost(data: &Bytes) -> usize {
    data.len() + size_of::<Result<Bytes, Status>>()
}

/// Returns a body with the same data, which a background task reads ahead and charges to
/// `body_charge`.
pub(super) fn read_ahead(body: Body, body_charge: BodyCharge, metrics: Arc<Metrics>) -> Body {
    // The channel is unbounded, but the task stops reading while `backlog` (queued bytes) is too
    // large.
    let (sender, mut queue) = mpsc::unbounded_channel();
    let backlog = watch::Sender::new(0);

    let task_backlog = backlog.clone();
    let task_charge = body_charge.clone();
    tokio::spawn(async move {
        if let Err(status) = pump(body, &sender, &task_backlog, &task_charge, &metrics).await {
            let _ = sender.send(Err(status));
        }
    });

    let frames = futures_util::stream::poll_fn(move |cx| {
        // The queue can outlive the task, so the stream also holds the charge.
        let _charged = &body_charge;
        queue.poll_recv(cx).map_ok(|data| {
            backlog.send_modify(|bytes| *bytes -= cost(&data));
            Frame::data(data)
        })
    });
    Body::new(StreamBody::new(frames))
}

async fn pump(
    mut body: Body,
    queue: &mpsc::UnboundedSender<Result<Bytes, Status>>,
    backlog: &watch::Sender<usize>,
    body_charge: &BodyCharge,
    metrics: &Metrics,
) -> Result<(), Status> {
    let mut changes = backlog.subscribe();
    loop {
        let queued = *changes.borrow_and_update();
        let is_paused = queued > STREAM_READ_AHEAD_BYTES;
        let window = usize::from(is_paused) * HTTP2_STREAM_WINDOW_BYTES as usize;
        if !body_charge.set_bytes(queued + window) {
            return Err(budget_exhausted(metrics, Applied::Maybe));
        }

        tokio::select! {
            () = queue.closed() => return Ok(()),
            _ = changes.changed() => {}
            frame = body.frame(), if !is_paused => {
                let Some(frame) = frame else { return Ok(()) };
                // Copied, because a small slice would keep the connection's read buffer alive.
                let data = Bytes::copy_from_slice(&frame?.into_data().unwrap_or_default());
                backlog.send_modify(|bytes| *bytes += cost(&data));
                let _ = queue.send(Ok(data));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_admission::ClientNetwork;
    use tonic::Code;

    use super::super::BodyBudget;
    use super::*;

    const WINDOW: usize = HTTP2_STREAM_WINDOW_BYTES as usize;

    fn stream(budget: &BodyBudget) -> Body {
        let frames = (0..100).map(|n| Ok::<_, Status>(Frame::data(Bytes::from(vec![n; 16 << 10]))));
        let body = Body::new(StreamBody::new(futures_util::stream::iter(frames)));
        read_ahead(
            body,
            budget.new_charge(ClientNetwork::default()),
            Arc::default(),
        )
    }

    #[tokio::test]
    async fn a_stalled_stream_is_charged_for_its_window() {
        // One client's quarter holds one window, but not two.
        let budget = BodyBudget::new(6 * WINDOW);
        let stalled = stream(&budget);
        let charged = async {
            while budget.request_bytes() < WINDOW {
                tokio::task::yield_now().await;
            }
        };
        let timeout = tenure_testing::time_limit(std::time::Duration::from_secs(20));
        tokio::time::timeout(timeout, charged).await.unwrap();
        let rejected = stream(&budget).collect().await.unwrap_err();
        assert_eq!(rejected.code(), Code::ResourceExhausted);
        let expected: Vec<u8> = (0..100).flat_map(|n| vec![n; 16 << 10]).collect();
        assert!(stalled.collect().await.unwrap().to_bytes() == expected);
        assert_eq!(budget.request_bytes(), 0);
    }
}
