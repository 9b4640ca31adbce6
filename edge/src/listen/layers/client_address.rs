//! Applies `X-Forwarded-For` from trusted proxies. Everything downstream then sees the client's
//! address, including rate limits, bound CIDRs, admission and the active node.

use std::net::SocketAddr;

use http::{Request, Response};
use tonic::Code;
use tonic::body::Body;
use tonic::transport::server::TcpConnectInfo;

use super::super::status::{Applied, error_status};
use super::middleware::{Middleware, Next};
use crate::config::ForwardedFor;

/// Returns the client's address, if it is known.
pub(in crate::listen) fn client_address<T>(request: &Request<T>) -> Option<SocketAddr> {
    request.extensions().get::<TcpConnectInfo>()?.remote_addr
}

#[derive(Clone, Debug)]
pub(in crate::listen) struct ResolveClient(pub Option<ForwardedFor>);

impl Middleware for ResolveClient {
    async fn run<N: Next>(&self, mut request: Request<Body>, next: &N) -> Response<Body> {
        if let Some(rule) = &self.0
            && let Some(remote) = client_address(&request)
        {
            match rule.client_address(request.headers(), remote) {
                Ok(client) if client != remote => {
                    tracing::Span::current().record("client", tracing::field::display(client));
                    if let Some(info) = request.extensions_mut().get_mut::<TcpConnectInfo>() {
                        info.remote_addr = Some(client);
                    }
                }
                Ok(_) => {}
                Err(message) => {
                    let code = Code::InvalidArgument;
                    let reason = "INVALID_ARGUMENT";
                    return error_status(code, reason, message, Applied::No).into_http();
                }
            }
        }

        next.handle(request).await
    }
}
