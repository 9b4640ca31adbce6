//! Chooses between gRPC and gRPC-Web with probes: calls that carry no token and change nothing.
//!
//! A proxy that accepts HTTP/2 may still forward HTTP/1.1. The server then executes a call, but its
//! status is lost with the trailers. A probe therefore has to receive a status.

use std::time::Duration;

use http::{
    HeaderValue, Method, Request, Response, Uri, Version,
    header::{CONTENT_TYPE, TE},
};
use http_body_util::{BodyExt, Full};
use prost::bytes::Bytes;
use rustls::AlertDescription::NoApplicationProtocol;
use tenure_proto::{Rpc, v1};
use tokio::time::{Instant, timeout};
use tonic::{Code, ConnectError, Status, body::Body};

use super::{
    GRPC, Transport,
    failure::{BadResponse, is_gateway_error},
};
use crate::{
    call::VAULT_REQUEST_HEADER,
    error::{causes, tls_error},
    health::HEALTH_CHECK,
    limits::{FALLBACK_ROUTE_MS, LAST_PROBE_MARGIN_MS, UNCERTAIN_ROUTE_MS},
};

/// The request header of a call that only tests the connection. An agent responds to such a health
/// check itself, so that its cache stays reachable while the cluster is not.
pub const PROBE_HEADER: &str = "x-tenure-probe";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HttpVersion {
    One,
    Two,
}

/// How gRPC calls are encoded.
#[derive(Clone)]
pub(super) enum Framing {
    Grpc,
    GrpcWeb,
    /// Only HTTP requests get through, for this reason.
    Unsupported(Status),
}

/// How requests reach the server.
#[derive(Clone)]
pub(super) struct Route {
    pub(super) version: HttpVersion,
    pub(super) framing: Framing,
    /// The probe that found this route.
    probe: Probe,
    expires_at: Option<Instant>,
}

#[derive(Clone, Copy)]
enum Probe {
    /// The cheapest call.
    Health,
    /// A call on one of Tenure's own paths, which a proxy may route differently.
    SealStatus,
}

impl Transport {
    pub(super) async fn negotiate(&self) -> Result<Route, Status> {
        let started = Instant::now();
        let version = match self.probe_grpc(Probe::Health).await {
            Ok(code @ (Code::Ok | Code::Unavailable | Code::DeadlineExceeded)) => {
                return Ok(Route::grpc(Probe::Health, code));
            }
            // An error has no trailers to lose, and may be the proxy's own.
            Ok(_) => HttpVersion::Two,
            Err(failure) if BadResponse::find(&failure).is_some() => HttpVersion::Two,
            Err(failure) if rejects_http2(&failure) => {
                let web = self.probe_grpc_web(HttpVersion::One).await;
                return Route::fallback(HttpVersion::One, web, FALLBACK_ROUTE_MS);
            }
            Err(failure) if is_unreachable(&failure) => return Err(failure),
            Err(_) => HttpVersion::One,
        };

        let web = self.probe_grpc_web(version).await;

        // The first probe may have met a node that was stopping, or a proxy's rule for its path.
        let limit = started.elapsed() + Duration::from_millis(LAST_PROBE_MARGIN_MS);
        let grpc = timeout(limit, self.probe_grpc(Probe::SealStatus)).await;

        match grpc {
            Ok(Ok(code)) if code == Code::Ok || !matches!(web, Ok(Code::Ok)) => {
                Ok(Route::grpc(Probe::SealStatus, code))
            }
            Ok(Err(failure)) if !is_outage(&failure) => {
                Route::fallback(version, web, FALLBACK_ROUTE_MS).map_err(|_| failure)
            }
            _ => Route::fallback(version, web, UNCERTAIN_ROUTE_MS),
        }
    }

    /// Repeats the probe that found `route`.
    pub(super) async fn probe_route(&self, route: &Route) -> Result<(), Status> {
        match route.framing {
            Framing::Grpc => self.probe_grpc(route.probe).await.map(drop),
            Framing::GrpcWeb => self.probe_grpc_web(route.version).await.map(drop),
            Framing::Unsupported(_) => Ok(()),
        }
    }

    async fn probe_grpc(&self, probe: Probe) -> Result<Code, Status> {
        read_code(self.send_grpc(probe.request()).await?).await
    }

    async fn probe_grpc_web(&self, version: HttpVersion) -> Result<Code, Status> {
        let request = Probe::SealStatus.request();
        read_code(self.send_grpc_web(version, request).await?).await
    }
}

impl Route {
    /// Returns the route to an address that has no proxy.
    #[cfg(test)]
    pub(super) fn direct() -> Self {
        Self::grpc(Probe::Health, Code::Ok)
    }

    fn grpc(probe: Probe, code: Code) -> Self {
        Self {
            version: HttpVersion::Two,
            framing: Framing::Grpc,
            probe,
            expires_at: (code != Code::Ok).then(|| after(UNCERTAIN_ROUTE_MS)),
        }
    }

    /// Returns the route that a gRPC-Web probe found. Fails if the probe got no HTTP response.
    fn fallback(
        version: HttpVersion,
        probed: Result<Code, Status>,
        lifetime_ms: u64,
    ) -> Result<Self, Status> {
        let (framing, lifetime_ms) = match probed {
            Ok(_) => (Framing::GrpcWeb, lifetime_ms),
            Err(failure) if BadResponse::find(&failure).is_none() => return Err(failure),
            Err(failure) => (Framing::Unsupported(failure), UNCERTAIN_ROUTE_MS),
        };

        Ok(Self {
            version,
            framing,
            probe: Probe::SealStatus,
            expires_at: Some(after(lifetime_ms)),
        })
    }

    pub(super) fn is_current(&self) -> bool {
        self.expires_at.is_none_or(|at| Instant::now() < at)
    }
}

impl Probe {
    fn request(self) -> Request<Body> {
        let (path, frame): (_, &[u8]) = match self {
            // Unlike the default service's check, this one does not wait for the disk.
            Self::Health => (HEALTH_CHECK, b"\0\0\0\0\x0e\x0a\x0ctenure.ready"),
            Self::SealStatus => (v1::GetSealStatusRequest::METHOD, &[0; 5]),
        };

        let mut request = Request::new(Body::new(Full::new(Bytes::from_static(frame))));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = Uri::from_static(path);
        *request.version_mut() = Version::HTTP_2;

        let headers = request.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(GRPC));
        headers.insert(TE, HeaderValue::from_static("trailers"));
        headers.insert(VAULT_REQUEST_HEADER, HeaderValue::from_static("true"));
        headers.insert(PROBE_HEADER, HeaderValue::from_static("true"));

        request
    }
}

/// Returns the gRPC code of a response, and discards its messages.
async fn read_code(response: Response<Body>) -> Result<Code, Status> {
    let (head, mut body) = response.into_parts();
    let mut fields = head.headers;

    loop {
        if let Some(code) = fields.get(Status::GRPC_STATUS) {
            return Ok(Code::from_bytes(code.as_bytes()));
        }

        let frame = body.frame().await.ok_or(BadResponse::MissingTrailers)??;
        fields = frame.into_trailers().unwrap_or_default();
    }
}

fn rejects_http2(failure: &Status) -> bool {
    matches!(
        tls_error(failure),
        Some(rustls::Error::AlertReceived(NoApplicationProtocol))
    )
}

/// Returns whether the failure says nothing about the protocols that the address supports.
fn is_outage(failure: &Status) -> bool {
    match BadResponse::find(failure) {
        Some(BadResponse::Status(status)) => is_gateway_error(*status),
        _ => is_unreachable(failure),
    }
}

/// Returns whether the address failed in a way that HTTP/1.1 would too.
fn is_unreachable(failure: &Status) -> bool {
    causes(failure).any(|cause| {
        let hyper = cause.downcast_ref::<hyper::Error>();
        cause.is::<ConnectError>() || hyper.is_some_and(hyper::Error::is_timeout)
    })
}

fn after(milliseconds: u64) -> Instant {
    Instant::now() + Duration::from_millis(milliseconds)
}
