//! Buffers a request's body before admission, so that a stalled sender cannot hold an in-flight
//! slot. Waiting is bounded by a timeout, a minimum transfer rate, and a limit on waiting requests,
//! above which the oldest is aborted.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::{Request, Response};
use http_body::Body as _;
use http_body_util::{BodyExt, Full};
use tenure_places::{Bounds, Claim, Network, Places, PreemptionSignal};
use tokio::time::Instant;
use tonic::body::Body;
use tonic::{Code, Status};

use super::super::Edge;
use super::super::methods::Methods;
use super::super::protocol::takes_whole_body;
use super::super::refusal::{Applied, refusal};
use super::origin::client_of;
use super::{Next, Step};
use crate::limits::{ARRIVING_REQUESTS_MAX, BODY_BYTES_PER_SECOND_MIN, BODY_MS_MAX};
use crate::telemetry::{Metrics, Shed};

#[derive(Clone, Debug)]
pub(in crate::listen) struct Receive {
    arriving: Places<Network>,
    methods: Arc<Methods>,
    metrics: Arc<Metrics>,
    patience: Duration,
}

impl Receive {
    pub fn new(edge: &Edge) -> Self {
        Self {
            arriving: Places::new(Bounds::shared(ARRIVING_REQUESTS_MAX)),
            methods: edge.methods.clone(),
            metrics: edge.metrics.clone(),
            patience: Duration::from_millis(BODY_MS_MAX),
        }
    }
}

impl Step for Receive {
    async fn run<N: Next>(&self, request: Request<Body>, next: &N) -> Response<Body> {
        if request.body().is_end_stream() || !takes_whole_body(&request, &self.methods) {
            return next.take(request).await;
        }
        let from = Network::of(client_of(&request).map(|client| client.ip()));
        let (parts, body) = request.into_parts();
        match self.receive(from, body).await {
            Ok(whole) => {
                let body = Body::new(Full::new(whole));
                next.take(Request::from_parts(parts, body)).await
            }
            Err(status) => status.into_http(),
        }
    }
}

impl Receive {
    async fn receive(&self, from: Network, body: Body) -> Result<Bytes, Status> {
        let arrived = AtomicUsize::new(0);
        let mut whole = pin!(collect(body, &arrived));
        // Most bodies have already arrived, and need no slot.
        let first = std::future::poll_fn(|cx| Poll::Ready(whole.as_mut().poll(cx)));
        if let Poll::Ready(whole) = first.await {
            return whole;
        }
        let began = Instant::now();
        let signal = Arc::new(PreemptionSignal::default());
        let lent = self
            .arriving
            .take_preemptible(from, Claim::Common, signal.clone());
        let _place = lent.map_err(|_| self.crowded())?;
        loop {
            let bytes = arrived.load(Ordering::Relaxed) as f64;
            let earned = Duration::from_secs_f64(bytes / BODY_BYTES_PER_SECOND_MIN as f64);
            let by = began + self.patience + earned;
            if by <= Instant::now() {
                self.metrics.shed(Shed::Slow);
                let message = "timed out waiting for the request body";
                let (code, reason) = (Code::DeadlineExceeded, "DEADLINE_EXCEEDED");
                return Err(refusal(code, reason, message, Applied::No));
            }
            tokio::select! {
                biased;
                whole = &mut whole => return whole,
                () = signal.preempted() => return Err(self.crowded()),
                () = tokio::time::sleep_until(by) => {}
            }
        }
    }

    fn crowded(&self) -> Status {
        self.metrics.shed(Shed::Arriving);
        let message = "too many request bodies are still arriving; send the body without delay, or \
             try another node";
        refusal(Code::ResourceExhausted, "OVERLOADED", message, Applied::No)
    }
}

/// Collects a body, and reports its progress in `arrived`.
async fn collect(mut body: Body, arrived: &AtomicUsize) -> Result<Bytes, Status> {
    let mut whole = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let frame = match frame {
            Ok(frame) => frame,
            Err(status) if !status.details().is_empty() => return Err(status),
            Err(_) => {
                let message = "failed to read the request body";
                let (code, reason) = (Code::InvalidArgument, "INVALID_ARGUMENT");
                return Err(refusal(code, reason, message, Applied::No));
            }
        };
        let Ok(data) = frame.into_data() else {
            continue;
        };
        arrived.fetch_add(data.len(), Ordering::Relaxed);
        if whole.is_empty() && body.is_end_stream() {
            return Ok(data);
        }
        // Copy, because a small slice would keep the connection's whole read buffer alive.
        whole.extend_from_slice(&data);
    }
    Ok(whole.freeze())
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt;
    use http_body::Frame;
    use http_body_util::StreamBody;

    use super::*;

    /// Returns an endless body that sends `piece` bytes at each interval.
    fn dripping(piece: usize, every: Duration) -> Body {
        let pieces = futures_util::stream::repeat(()).then(move |()| async move {
            tokio::time::sleep(every).await;
            Ok::<_, Status>(Frame::data(Bytes::from(vec![7; piece])))
        });
        Body::new(StreamBody::new(pieces))
    }

    /// Returns a layer with a base timeout of 100 ms.
    fn receive() -> Receive {
        Receive {
            arriving: Places::new(Bounds::shared(ARRIVING_REQUESTS_MAX)),
            methods: Arc::default(),
            metrics: Arc::default(),
            patience: Duration::from_millis(100),
        }
    }

    #[tokio::test]
    async fn a_body_has_to_come_and_not_bit_by_bit() {
        let receive = receive();
        let client = Network::default();
        for body in [
            dripping(1, Duration::from_secs(3600)),
            dripping(1, Duration::from_millis(10)),
        ] {
            let began = Instant::now();
            let refused = receive.receive(client, body).await.unwrap_err();
            assert_eq!(refused.code(), Code::DeadlineExceeded);
            assert!(began.elapsed() >= receive.patience);
        }
        // A sender above the minimum rate may exceed the base timeout.
        let body = dripping(BODY_BYTES_PER_SECOND_MIN, Duration::from_millis(20));
        let receiving = receive.receive(client, body);
        let gone_on = tokio::time::timeout(5 * receive.patience, receiving).await;
        assert!(gone_on.is_err());
        assert_eq!(receive.arriving.taken(), 0);
    }
}
