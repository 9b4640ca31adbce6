//! Buffers a request's body before admission, so that a stalled sender does not count against the
//! limit on in-flight requests. Waiting is bounded by a timeout, a minimum transfer rate, and a
//! limit on waiting requests, above which the oldest is aborted.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::{Request, Response};
use http_body::Body as _;
use http_body_util::{BodyExt, Full};
use tenure_admission::{ClientNetwork, FairLimiter, PreemptionSignal, SlotClass, SlotLimits};
use tokio::time::Instant;
use tonic::body::Body;
use tonic::{Code, Status};

use super::super::methods::Methods;
use super::super::protocol::needs_full_body;
use super::super::status::{Applied, error_status};
use super::client_address::client_address;
use super::dependencies::Edge;
use super::middleware::{Middleware, Next};
use crate::limits::{ARRIVING_REQUESTS_MAX, BODY_BYTES_PER_SECOND_MIN, BODY_MS_MAX};
use crate::telemetry::{Metrics, ShedReason};

#[derive(Clone, Debug)]
pub(in crate::listen) struct ReceiveBody {
    arriving: FairLimiter<ClientNetwork>,
    methods: Arc<Methods>,
    metrics: Arc<Metrics>,
    base_timeout: Duration,
}

impl ReceiveBody {
    pub fn new(edge: &Edge) -> Self {
        Self {
            arriving: FairLimiter::new(SlotLimits::with_total(ARRIVING_REQUESTS_MAX)),
            methods: edge.methods.clone(),
            metrics: edge.metrics.clone(),
            base_timeout: Duration::from_millis(BODY_MS_MAX),
        }
    }
}

impl Middleware for ReceiveBody {
    async fn run<N: Next>(&self, request: Request<Body>, next: &N) -> Response<Body> {
        if request.body().is_end_stream() || !needs_full_body(&request, &self.methods) {
            return next.handle(request).await;
        }
        let network =
            ClientNetwork::from_address(client_address(&request).map(|client| client.ip()));
        let (parts, body) = request.into_parts();
        match self.receive(network, body).await {
            Ok(buffered) => {
                let body = Body::new(Full::new(buffered));
                next.handle(Request::from_parts(parts, body)).await
            }
            Err(status) => status.into_http(),
        }
    }
}

impl ReceiveBody {
    async fn receive(&self, network: ClientNetwork, body: Body) -> Result<Bytes, Status> {
        let arrived = AtomicUsize::new(0);
        let mut buffered = pin!(collect(body, &arrived));

        // Most bodies have already arrived, and so do not count against the limit on waiting
        // requests.
        let first = std::future::poll_fn(|cx| Poll::Ready(buffered.as_mut().poll(cx)));
        if let Poll::Ready(buffered) = first.await {
            return buffered;
        }

        let started = Instant::now();
        let signal = Arc::new(PreemptionSignal::default());
        let _slot = self
            .arriving
            .acquire_preemptible(network, SlotClass::Common, signal.clone())
            .map_err(|_| self.overloaded())?;

        loop {
            let bytes = arrived.load(Ordering::Relaxed) as f64;
            let allowance = Duration::from_secs_f64(bytes / BODY_BYTES_PER_SECOND_MIN as f64);
            let deadline = started + self.base_timeout + allowance;
            if deadline <= Instant::now() {
                self.metrics.shed(ShedReason::Slow);
                let message = "timed out waiting for the request body";
                let code = Code::DeadlineExceeded;
                let reason = "DEADLINE_EXCEEDED";
                return Err(error_status(code, reason, message, Applied::No));
            }

            tokio::select! {
                biased;
                buffered = &mut buffered => return buffered,
                () = signal.preempted() => return Err(self.overloaded()),
                () = tokio::time::sleep_until(deadline) => {}
            }
        }
    }

    fn overloaded(&self) -> Status {
        self.metrics.shed(ShedReason::Arriving);
        let message = "too many request bodies are still arriving; send the body without delay, or \
             try another node";
        error_status(Code::ResourceExhausted, "OVERLOADED", message, Applied::No)
    }
}

/// Collects a body, and reports its progress in `arrived`.
async fn collect(mut body: Body, arrived: &AtomicUsize) -> Result<Bytes, Status> {
    let mut buffered = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let frame = match frame {
            Ok(frame) => frame,
            Err(status) if !status.details().is_empty() => return Err(status),
            Err(_) => {
                let message = "failed to read the request body";
                let code = Code::InvalidArgument;
                let reason = "INVALID_ARGUMENT";
                return Err(error_status(code, reason, message, Applied::No));
            }
        };
        let Ok(data) = frame.into_data() else {
            continue;
        };

        arrived.fetch_add(data.len(), Ordering::Relaxed);
        if buffered.is_empty() && body.is_end_stream() {
            return Ok(data);
        }

        // Copy, because a small slice would keep the connection's whole read buffer alive.
        buffered.extend_from_slice(&data);
    }

    Ok(buffered.freeze())
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt;
    use http_body::Frame;
    use http_body_util::StreamBody;

    use super::*;

    /// Returns an endless body that sends `chunk_size` bytes at each interval.
    fn slow_body(chunk_size: usize, interval: Duration) -> Body {
        let chunks = futures_util::stream::repeat(()).then(move |()| async move {
            tokio::time::sleep(interval).await;
            Ok::<_, Status>(Frame::data(Bytes::from(vec![7; chunk_size])))
        });
        Body::new(StreamBody::new(chunks))
    }

    /// Returns a layer with a base timeout of 100 ms.
    fn receive() -> ReceiveBody {
        ReceiveBody {
            arriving: FairLimiter::new(SlotLimits::with_total(ARRIVING_REQUESTS_MAX)),
            methods: Arc::default(),
            metrics: Arc::default(),
            base_timeout: Duration::from_millis(100),
        }
    }

    #[tokio::test]
    #[ignore = "system: real time"]
    async fn stalled_and_slow_bodies_time_out() {
        let receive = receive();
        let client = ClientNetwork::default();
        for body in [
            slow_body(1, Duration::from_secs(3600)),
            slow_body(1, Duration::from_millis(10)),
        ] {
            let started = Instant::now();
            let error = receive.receive(client, body).await.unwrap_err();
            assert_eq!(error.code(), Code::DeadlineExceeded);
            assert!(started.elapsed() >= receive.base_timeout);
        }
        // A sender above the minimum rate may exceed the base timeout.
        let body = slow_body(BODY_BYTES_PER_SECOND_MIN, Duration::from_millis(20));
        let receiving = receive.receive(client, body);
        let result = tokio::time::timeout(5 * receive.base_timeout, receiving).await;
        assert!(result.is_err());
        assert_eq!(receive.arriving.in_use(), 0);
    }
}
