//! Serves `GET /metrics` over plain HTTP/1 for Prometheus. It has no other routes and reads no
//! request body.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tenure_admission::{ClientNetwork, FairLimiter, PreemptionSignal, SlotClass, SlotLimits};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::Metrics;
use crate::limits::{ACCEPT_BACKOFF_MS, METRICS_CONNECTIONS_MAX, METRICS_REQUEST_MS_MAX};
use crate::listen::bindable_address;

/// The media type of the encoded metrics.
pub const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// A metrics listener that is bound but not yet serving.
#[derive(Debug)]
pub struct MetricsListener {
    tcp: TcpListener,
    address: SocketAddr,
}

impl MetricsListener {
    /// Binds the address.
    pub async fn bind(address: SocketAddr) -> std::io::Result<Self> {
        let tcp = tenure_platform::net::listen(bindable_address(address))?;
        let address = tcp.local_addr()?;
        Ok(Self { tcp, address })
    }

    /// Returns the bound address, with the actual port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

/// Serves metrics until `stop` is cancelled. Each connection gets one request, with a timeout.
pub fn serve_metrics(
    listener: MetricsListener,
    metrics: Arc<Metrics>,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(serve(listener, metrics, stop))
}

async fn serve(listener: MetricsListener, metrics: Arc<Metrics>, stop: CancellationToken) {
    let limiter = FairLimiter::new(SlotLimits::with_total(METRICS_CONNECTIONS_MAX));
    let time_limit = Duration::from_millis(METRICS_REQUEST_MS_MAX);

    loop {
        let accepted = tokio::select! {
            biased;
            () = stop.cancelled() => return,
            accepted = listener.tcp.accept() => accepted,
        };
        let Ok((stream, from)) = accepted else {
            tokio::time::sleep(Duration::from_millis(ACCEPT_BACKOFF_MS)).await;
            continue;
        };

        // A real scraper sends its request immediately, so the oldest connection is the one to
        // preempt.
        let signal = Arc::new(PreemptionSignal::default());
        let from = ClientNetwork::from_address(Some(from.ip()));
        let Ok(slot) = limiter.acquire_preemptible(from, SlotClass::Unrestricted, signal.clone())
        else {
            continue;
        };

        let metrics = metrics.clone();
        let stop = stop.clone();
        tokio::spawn(async move {
            let service = service_fn(|request: Request<Incoming>| {
                let response = respond(&request, &metrics);
                async move { Ok::<_, Infallible>(response) }
            });
            let connection = http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(time_limit)
                .keep_alive(false)
                .serve_connection(TokioIo::new(stream), service);

            // Connection errors are ignored; the scraper reports its own failures.
            tokio::select! {
                () = stop.cancelled() => {}
                () = signal.preempted() => {}
                _ = tokio::time::timeout(time_limit, connection) => {}
            }
            drop(slot);
        });
    }
}

fn respond<B>(request: &Request<B>, metrics: &Metrics) -> Response<Full<Bytes>> {
    let (status, content_type, body) = match (request.method(), request.uri().path()) {
        (&Method::GET | &Method::HEAD, "/metrics") => match metrics.encode() {
            Ok(text) => (StatusCode::OK, OPEN_METRICS, text),
            Err(_) => (
                StatusCode::INTERNAL_SERVER_ERROR,
                "text/plain",
                "failed to encode metrics\n".to_owned(),
            ),
        },
        (_, "/metrics") => (
            StatusCode::METHOD_NOT_ALLOWED,
            "text/plain",
            "method not allowed; use GET\n".to_owned(),
        ),
        _ => (
            StatusCode::NOT_FOUND,
            "text/plain",
            "not found; use /metrics\n".to_owned(),
        ),
    };

    let mut response = Response::new(Full::from(body));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(
        header::CONTENT_TYPE,
        header::HeaderValue::from_static(content_type),
    );
    headers.insert(
        header::CACHE_CONTROL,
        header::HeaderValue::from_static("no-store"),
    );

    response
}
