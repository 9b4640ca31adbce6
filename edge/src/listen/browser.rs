//! Rules for requests from web browsers: the same-origin check, gRPC-Web and WebSockets.
//!
//! A browser presents its TLS client certificate whichever page makes the request. The certificate
//! is therefore hidden from cross-origin requests, and from all gRPC-Web requests.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::Either;
use http::header::{ACCEPT, CONTENT_TYPE, HOST, ORIGIN, UPGRADE};
use http::{HeaderName, Request, Response, StatusCode};
use tonic::Code;
use tonic::body::Body;
use tower::Service;

use super::conn::ConnInfo;
use super::layers::{BoxedService, Middleware, Next};
use super::status::{Applied, error_status};

/// The start of every gRPC-Web content type.
const GRPC_WEB: &[u8] = b"application/grpc-web";

/// Wraps a gRPC service in one that accepts gRPC-Web.
pub type GrpcWebTranslator = fn(BoxedService) -> BoxedService;

/// Sends same-origin gRPC-Web requests through a translator, and all others straight to `stack`.
/// The translator is outside of the middleware, which therefore treats its calls like any other.
#[derive(Clone)]
pub(super) struct TranslateGrpcWeb<S> {
    stack: S,
    translated: Option<Arc<BoxedService>>,
}

impl<S> TranslateGrpcWeb<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S: Clone + Send + Sync + 'static,
    S::Future: Send + 'static,
{
    pub(super) fn new(stack: S, translator: Option<GrpcWebTranslator>) -> Self {
        let translated = translator.map(|wrap| Arc::new(wrap(BoxedService::new(stack.clone()))));
        Self { stack, translated }
    }
}

impl<S> Service<Request<Body>> for TranslateGrpcWeb<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, <BoxedService as Service<Request<Body>>>::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.stack.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        match &self.translated {
            Some(translated) if is_binary_grpc_web(&request) && !is_cross_origin(&request) => {
                hide_client_certificates(&mut request);
                // This header can ask for a base64 response: a copy outside of the memory budget.
                request.headers_mut().remove(ACCEPT);
                Either::Right(BoxedService::clone(translated).call(request))
            }
            _ => Either::Left(self.stack.call(request)),
        }
    }
}

/// Rejects gRPC-Web that was not translated and cross-origin upgrades, and hides certificates from
/// other cross-origin requests.
#[derive(Clone, Debug)]
pub(super) struct GuardBrowsers;

impl Middleware for GuardBrowsers {
    async fn run<N: Next>(&self, mut request: Request<Body>, next: &N) -> Response<Body> {
        let is_cross_origin = is_cross_origin(&request);
        if grpc_web_format(&request).is_some() {
            return grpc_web_rejection(is_cross_origin);
        }
        // CORS does not apply to WebSockets: a page could read the responses.
        if is_cross_origin && request.headers().contains_key(UPGRADE) {
            let message = "connection upgrades from pages of another origin are not allowed";
            let code = Code::PermissionDenied;
            return error_status(code, "PERMISSION_DENIED", message, Applied::No).into_http();
        }
        if is_cross_origin {
            hide_client_certificates(&mut request);
        }
        next.handle(request).await
    }
}

fn grpc_web_rejection(is_cross_origin: bool) -> Response<Body> {
    let (http_status, status) = if is_cross_origin {
        let message = "gRPC-Web requests must come from a page that this server serves";
        let code = Code::PermissionDenied;
        let status = error_status(code, "PERMISSION_DENIED", message, Applied::No);
        (StatusCode::FORBIDDEN, status)
    } else {
        let message = "gRPC-Web requires the content type application/grpc-web+proto; agents do \
                       not support it";
        let status = error_status(Code::Unimplemented, "UNKNOWN_METHOD", message, Applied::No);
        (StatusCode::UNSUPPORTED_MEDIA_TYPE, status)
    };
    let mut response = status.into_http();
    *response.status_mut() = http_status;
    response
}

/// Returns the rest of the content type, if it is one of gRPC-Web's.
fn grpc_web_format<T>(request: &Request<T>) -> Option<&[u8]> {
    let content_type = request.headers().get(CONTENT_TYPE)?;
    content_type.as_bytes().strip_prefix(GRPC_WEB)
}

fn is_binary_grpc_web<T>(request: &Request<T>) -> bool {
    matches!(grpc_web_format(request), Some(b"" | b"+proto"))
}

fn hide_client_certificates<T>(request: &mut Request<T>) {
    if let Some(connection) = request.extensions_mut().get_mut::<ConnInfo>() {
        connection.client_certificates = None;
    }
}

/// Returns whether a browser made the request for a page of another origin. Pages can neither set
/// nor remove the headers that tell, and other clients send none of them.
pub fn is_cross_origin<T>(request: &Request<T>) -> bool {
    static FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
    let headers = request.headers();
    // The browser's own comparison also holds behind a proxy that rewrites the host. Browsers send
    // it only over HTTPS and to loopback addresses.
    if let Some(site) = headers.get(&FETCH_SITE) {
        return !matches!(site.as_bytes(), b"same-origin" | b"none");
    }
    let Some(origin) = headers.get(ORIGIN) else {
        return false;
    };
    let host = request
        .uri()
        .authority()
        .map(|host| host.as_str())
        .or_else(|| headers.get(HOST)?.to_str().ok());
    let connection = request.extensions().get::<ConnInfo>();
    let is_tls = connection.is_some_and(|connection| connection.tls);
    let both = origin.to_str().ok().zip(host);
    !both.is_some_and(|(origin, host)| is_origin_of(origin, host, is_tls))
}

fn is_origin_of(origin: &str, host: &str, is_tls: bool) -> bool {
    let (name, default_port) = match origin.split_once("://") {
        // A proxy may have terminated TLS.
        Some(("https", name)) => (name, ":443"),
        Some(("http", name)) if !is_tls => (name, ":80"),
        _ => return false,
    };
    name.eq_ignore_ascii_case(host.strip_suffix(default_port).unwrap_or(host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_must_have_the_same_host_and_port() {
        for (origin, host, is_tls, expected) in [
            ("http://a.test:8200", "a.test:8200", false, true),
            ("https://a.test", "A.test:443", true, true),
            ("https://a.test", "a.test", false, true),
            ("http://[::1]:8200", "[::1]:8200", false, true),
            ("http://a.test", "a.test", true, false),
            ("http://a.test", "a.test:443", false, false),
            ("http://a.test:8201", "a.test:8200", false, false),
            ("https://a.test.b.test", "a.test", true, false),
            ("null", "null", false, false),
        ] {
            assert_eq!(
                is_origin_of(origin, host, is_tls),
                expected,
                "{origin} {host}"
            );
        }
    }
}
