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
use tokio::time::Instant;
use tonic::{Code, ConnectError, Status, body::Body};

use super::{GRPC, Transport, failure::BadResponse};
use crate::{
    call::VAULT_REQUEST_HEADER,
    error::{causes, tls_error},
    health::HEALTH_CHECK,
    limits::{FALLBACK_ROUTE_MS, UNCERTAIN_ROUTE_MS},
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
        let grpc_failure = match self.probe_grpc(Probe::Health).await {
            Ok(route) => return Ok(route),
            Err(failure) => failure,
        };

        let rejects_http2 = matches!(
            tls_error(&grpc_failure),
            Some(rustls::Error::AlertReceived(NoApplicationProtocol))
        );
        let version = if BadResponse::find(&grpc_failure).is_some() {
            HttpVersion::Two
        } else if self.0.http1.is_some() && (rejects_http2 || !is_unreachable(&grpc_failure)) {
            HttpVersion::One
        } else {
            return Err(grpc_failure);
        };

        let framing = match self.probe_grpc_web(version).await {
            Ok(()) => Framing::GrpcWeb,
            Err(failure) => match BadResponse::find(&failure) {
                Some(response) if response.is_outage() => return Err(failure),
                Some(_) => Framing::Unsupported(failure),
                None if rejects_http2 => return Err(failure),
                None => return Err(grpc_failure),
            },
        };

        // The first probe may have met a node that was stopping, or a proxy's rule for its path.
        if !rejects_http2 && let Ok(route) = self.probe_grpc(Probe::SealStatus).await {
            return Ok(route);
        }

        Ok(Route::fallback(version, framing))
    }

    /// Repeats the probe that found `route`.
    pub(super) async fn probe_route(&self, route: &Route) -> Result<(), Status> {
        match route.framing {
            Framing::Grpc => self.probe_grpc(route.probe).await.map(drop),
            Framing::GrpcWeb => self.probe_grpc_web(route.version).await,
            Framing::Unsupported(_) => Ok(()),
        }
    }

    async fn probe_grpc(&self, probe: Probe) -> Result<Route, Status> {
        let code = read_code(self.send_grpc(probe.request()).await?).await?;

        // An error has no trailers to lose, so it proves little. These errors soon pass.
        let is_uncertain = matches!(
            code,
            Code::Unavailable | Code::ResourceExhausted | Code::DeadlineExceeded
        );

        Ok(Route {
            version: HttpVersion::Two,
            framing: Framing::Grpc,
            probe,
            expires_at: is_uncertain.then(|| after(UNCERTAIN_ROUTE_MS)),
        })
    }

    async fn probe_grpc_web(&self, version: HttpVersion) -> Result<(), Status> {
        let sending = self.send_grpc_web(version, Probe::SealStatus.request());
        read_code(sending.await?).await.map(drop)
    }
}

impl Route {
    fn fallback(version: HttpVersion, framing: Framing) -> Self {
        let lifetime_ms = match framing {
            Framing::Unsupported(_) => UNCERTAIN_ROUTE_MS,
            _ => FALLBACK_ROUTE_MS,
        };

        Self {
            version,
            framing,
            probe: Probe::SealStatus,
            expires_at: Some(after(lifetime_ms)),
        }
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
