//! Serves gRPC-Web, for the console and for clients behind a proxy that does not forward HTTP/2.

use bytes::Bytes;
use futures_util::stream;
use http::{HeaderMap, HeaderName, HeaderValue, Response};
use http_body::Frame;
use http_body_util::StreamBody;
use tenure_edge::listen::BoxedService;
use tonic::{Status, body::Body};
use tonic_web::GrpcWebLayer;
use tower::{Layer, ServiceExt};

/// The largest status that is sent in headers. By default, nginx replaces a response that has over
/// 4 KiB of headers with a 502.
const HEADER_STATUS_BYTES_MAX: usize = 2048;

static STATUS_FIELDS: [HeaderName; 3] = [
    Status::GRPC_STATUS,
    Status::GRPC_MESSAGE,
    Status::GRPC_STATUS_DETAILS,
];

/// Wraps a listener's gRPC service in one that accepts gRPC-Web.
pub fn translate(service: BoxedService) -> BoxedService {
    BoxedService::new(GrpcWebLayer::new().layer(service.map_response(prepare_for_proxies)))
}

fn prepare_for_proxies(mut response: Response<Body>) -> Response<Body> {
    // nginx would otherwise hold back a watch's events, and write large responses to its disk.
    let headers = response.headers_mut();
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));

    let fields = STATUS_FIELDS.iter().filter_map(|name| headers.get(name));
    if fields.map(HeaderValue::len).sum::<usize>() <= HEADER_STATUS_BYTES_MAX {
        return response;
    }

    let trailers: HeaderMap = STATUS_FIELDS
        .iter()
        .filter_map(|name| Some((name.clone(), headers.remove(name)?)))
        .collect();
    let frame: Result<Frame<Bytes>, Status> = Ok(Frame::trailers(trailers));

    response.map(|_| Body::new(StreamBody::new(stream::iter([frame]))))
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;

    #[tokio::test]
    async fn a_long_status_moves_to_the_trailers() {
        let message = "x".repeat(4096);

        let response = prepare_for_proxies(Status::invalid_argument(&message).into_http());
        assert!(Status::from_header_map(response.headers()).is_none());

        let body = response.into_body().collect().await.unwrap();
        let status = Status::from_header_map(body.trailers().unwrap()).unwrap();
        assert_eq!(status.message(), message);
    }
}
