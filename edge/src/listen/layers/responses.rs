//! Charges response bytes to the memory budget until they have been written to the socket.
//!
//! The HTTP library takes a whole frame from a body and drops the body long before a slow client
//! has read that frame. The charge is therefore attached to the frame's bytes, not to the body.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body as _, Frame, SizeHint};
use tenure_admission::{ClientNetwork, FairLimiter, Slot, SlotLimits};
use tonic::body::Body;
use tonic::{Code, Status};

use super::super::protocol::Protocol;
use super::super::status::{Applied, error_status};
use crate::limits::{
    RESPONSE_BYTES_FREE, RESPONSE_BYTES_MAX, SHORT_RESPONSE_BYTES, SHORT_RESPONSES_RESERVE_BYTES,
};
use crate::telemetry::{Metrics, ShedReason};

/// Frames that are read before the response headers are sent: a unary message and its trailers.
const PREFETCH_FRAMES: usize = 2;

/// The memory for unsent responses, shared by all listeners.
#[derive(Clone, Debug)]
pub(super) struct ResponsePools {
    main: FairLimiter<ClientNetwork>,
    /// Lets short responses through when long ones have filled `main`.
    reserve: FairLimiter<ClientNetwork>,
}

impl Default for ResponsePools {
    fn default() -> Self {
        let pool = |bytes| {
            FairLimiter::new(SlotLimits {
                reserved: 0,
                ..SlotLimits::with_total(bytes)
            })
        };
        Self {
            main: pool(RESPONSE_BYTES_MAX),
            reserve: pool(SHORT_RESPONSES_RESERVE_BYTES),
        }
    }
}

/// One client's access to the memory for unsent responses. It is in the extensions of each request,
/// so that a handler can charge the messages that it queues for a stream.
#[derive(Clone, Debug)]
pub struct ResponseBudget {
    pub(super) pools: ResponsePools,
    pub(super) client: ClientNetwork,
    pub(super) metrics: Arc<Metrics>,
}

/// Response bytes that count against the budget until this is dropped.
#[derive(Debug)]
pub struct Reservation {
    _bytes: Slot<ClientNetwork>,
}

impl ResponseBudget {
    /// The error message for a response that does not fit.
    pub const EXHAUSTED: &str = "too many response bytes are waiting to be read; read the pending \
                                 responses, then retry";

    /// Creates a budget with its own memory, for a request that does not come through a listener.
    pub fn standalone(metrics: Arc<Metrics>) -> Self {
        Self {
            pools: ResponsePools::default(),
            client: ClientNetwork::from_address(None),
            metrics,
        }
    }

    /// Reserves memory for one response or stream message. Returns `None` if it does not fit.
    pub fn reserve(&self, bytes: usize) -> Option<Reservation> {
        let take = |pool: &FairLimiter<ClientNetwork>| {
            let mut slot = pool.empty_slot(self.client);
            let fits = slot.resize(bytes.saturating_sub(RESPONSE_BYTES_FREE));
            fits.then_some(Reservation { _bytes: slot })
        };
        let mut reservation = take(&self.pools.main);
        if reservation.is_none() && bytes <= SHORT_RESPONSE_BYTES {
            reservation = take(&self.pools.reserve);
        }
        if reservation.is_none() {
            self.metrics.shed(ShedReason::Responses);
        }
        reservation
    }
}

/// Response bytes, with the charges that are released when the last byte has been written.
struct ChargedBytes {
    data: Bytes,
    _reservation: Reservation,
    _call: Arc<Slot<ClientNetwork>>,
}

impl AsRef<[u8]> for ChargedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

/// A response body whose frames are charged to the budget.
pub(super) struct MeteredBody {
    prefetched: VecDeque<Result<Frame<Bytes>, Status>>,
    /// Dropped as soon as it ends, which frees its encoding buffers.
    inner: Option<Body>,
    /// Whether the original body had an exact size, which becomes a Content-Length header.
    has_length: bool,
    protocol: Protocol,
    budget: ResponseBudget,
    /// Counts the call against the limit on open calls until its response is completely sent.
    call: Arc<Slot<ClientNetwork>>,
}

impl MeteredBody {
    /// Wraps `body` and charges the frames that are ready now.
    ///
    /// # Errors
    /// RESOURCE_EXHAUSTED if they do not fit. No header has been sent at that point.
    pub(super) async fn new(
        body: Body,
        protocol: Protocol,
        budget: ResponseBudget,
        call: Slot<ClientNetwork>,
    ) -> Result<Self, Status> {
        let mut metered = Self {
            prefetched: VecDeque::with_capacity(PREFETCH_FRAMES),
            has_length: body.size_hint().exact().is_some(),
            inner: Some(body),
            protocol,
            budget,
            call: Arc::new(call),
        };

        for _ in 0..PREFETCH_FRAMES {
            let next = std::future::poll_fn(|cx| Poll::Ready(metered.poll_inner(cx))).await;
            let Poll::Ready(Some(frame)) = next else {
                break;
            };
            let frame = match frame {
                Ok(frame) => Ok(metered.charge(frame)?),
                Err(status) => Err(status),
            };
            metered.prefetched.push_back(frame);
        }

        Ok(metered)
    }

    fn poll_inner(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Some(inner) = &mut self.inner else {
            return Poll::Ready(None);
        };
        let frame = ready!(Pin::new(&mut *inner).poll_frame(cx));
        if inner.is_end_stream() || !matches!(&frame, Some(Ok(frame)) if frame.is_data()) {
            self.inner = None;
        }
        Poll::Ready(frame)
    }

    fn charge(&self, frame: Frame<Bytes>) -> Result<Frame<Bytes>, Status> {
        let data = match frame.into_data() {
            Ok(data) => data,
            Err(trailers) => return Ok(trailers),
        };
        let reservation = self.budget.reserve(data.len()).ok_or_else(|| {
            let message = ResponseBudget::EXHAUSTED;
            error_status(
                Code::ResourceExhausted,
                "OVERLOADED",
                message,
                Applied::Maybe,
            )
        })?;
        Ok(Frame::data(Bytes::from_owner(ChargedBytes {
            data,
            _reservation: reservation,
            _call: Arc::clone(&self.call),
        })))
    }

    /// Ends a response whose headers have been sent. Only gRPC can still report the reason.
    fn abort(&mut self, status: Status) -> Result<Frame<Bytes>, Status> {
        self.inner = None;
        if self.protocol == Protocol::Http {
            return Err(status);
        }
        let mut trailers = HeaderMap::new();
        status.add_header(&mut trailers)?;
        Ok(Frame::trailers(trailers))
    }
}

impl http_body::Body for MeteredBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(frame) = self.prefetched.pop_front() {
            return Poll::Ready(Some(frame));
        }
        let frame = ready!(self.poll_inner(cx));
        Poll::Ready(frame.map(|frame| self.charge(frame?).or_else(|status| self.abort(status))))
    }

    fn is_end_stream(&self) -> bool {
        self.prefetched.is_empty() && self.inner.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        if !self.has_length {
            return SizeHint::default();
        }
        let remaining = self
            .inner
            .as_ref()
            .map_or(Some(0), |inner| inner.size_hint().exact());
        let total: Option<u64> = self
            .prefetched
            .iter()
            .map(|frame| Some(frame.as_ref().ok()?.data_ref()?.len() as u64))
            .chain([remaining])
            .sum();
        total.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt, Full, StreamBody};
    use tenure_admission::SlotClass;

    use super::*;

    const MIB: usize = 1 << 20;

    fn budget(pools: &ResponsePools, client: u8) -> ResponseBudget {
        ResponseBudget {
            pools: pools.clone(),
            client: ClientNetwork::from_address(Some([10, 0, 0, client].into())),
            metrics: Arc::default(),
        }
    }

    fn fill(budget: &ResponseBudget, bytes: usize) -> Vec<Reservation> {
        std::iter::from_fn(|| budget.reserve(bytes + RESPONSE_BYTES_FREE)).collect()
    }

    #[test]
    fn each_client_gets_a_quarter_and_short_responses_have_a_reserve() {
        let pools = ResponsePools::default();
        let held: Vec<_> = (0..5).map(|n| fill(&budget(&pools, n), MIB)).collect();
        let counts: Vec<_> = held.iter().map(Vec::len).collect();
        assert_eq!(counts, [64, 64, 64, 64, 0]);
        let short = fill(&budget(&pools, 0), 32 << 10);
        assert_eq!(short.len() * (32 << 10), SHORT_RESPONSES_RESERVE_BYTES / 4);
        assert!(budget(&pools, 0).reserve(RESPONSE_BYTES_FREE).is_some());
    }

    #[tokio::test]
    async fn bytes_stay_charged_after_the_body_is_dropped() {
        let (pools, calls) = (
            ResponsePools::default(),
            FairLimiter::new(SlotLimits::with_total(16)),
        );
        let call = calls
            .acquire(ClientNetwork::default(), SlotClass::Common)
            .unwrap();
        let body = Body::new(Full::new(Bytes::from(vec![7; MIB])));
        let body = MeteredBody::new(body, Protocol::Http, budget(&pools, 0), call).await;
        let mut body = body.unwrap();
        assert_eq!(body.size_hint().exact(), Some(MIB as u64));
        let frame = body.frame().await.unwrap().unwrap();
        assert!(body.is_end_stream());
        drop(body);
        let charged = || (pools.main.in_use(), calls.in_use());
        assert_eq!(charged(), (MIB - RESPONSE_BYTES_FREE, 1));
        drop(frame);
        assert_eq!(charged(), (0, 0));
    }

    #[tokio::test]
    async fn a_stream_that_exceeds_the_budget_ends_with_a_status() {
        let pools = ResponsePools::default();
        let data = Bytes::from(vec![7; MIB + RESPONSE_BYTES_FREE]);
        let frames = std::iter::repeat(data).map(|data| Ok::<_, Status>(Frame::data(data)));
        let body = Body::new(StreamBody::new(futures_util::stream::iter(frames)));
        let call = pools.main.empty_slot(ClientNetwork::default());
        let body = MeteredBody::new(body, Protocol::Grpc, budget(&pools, 0), call).await;
        let (mut body, mut unread) = (body.unwrap(), Vec::new());
        while let Some(frame) = body.frame().await {
            unread.push(frame.unwrap());
        }
        let trailers = unread.pop().unwrap().into_trailers().unwrap();
        let status = Status::from_header_map(&trailers).unwrap();
        assert_eq!((unread.len(), status.code()), (64, Code::ResourceExhausted));
    }
}
