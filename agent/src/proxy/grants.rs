//! Hands a granted lease over to its client. Once the client renews the lease, the agent must not,
//! or the lease would outlive the client.

use std::sync::Arc;

use http::Request;
use http_body_util::BodyExt;
use tenure_client::Secret;
use tenure_client::proto::{KeepAliveRequest, Rpc};
use tonic::body::Body;

use super::{Exchange, Proxy, grpc};
use crate::cache::Cache;

impl Proxy {
    /// Hands over the leases that a request renews. The renewal need not succeed: a client that fails
    /// to renew gives its lease up.
    pub(super) fn release_renewed_grants(&self, exchange: &Exchange) {
        let Some(token) = exchange.caller.token() else {
            return;
        };

        for id in &exchange.plan.renewed_leases {
            self.0.cache.release_grant(id, token);
        }
    }

    /// Makes a `KeepAlive` stream hand over the leases in each message. `token` is the stream's.
    pub(super) fn observe_renewals(
        &self,
        request: Request<Body>,
        token: Option<&Secret>,
    ) -> Request<Body> {
        let Some(token) = token.filter(|_| request.uri().path() == KeepAliveRequest::METHOD) else {
            return request;
        };

        let (cache, token) = (Arc::clone(&self.0.cache), token.clone());
        request.map(|body| {
            Body::new(body.map_frame(move |frame| {
                if let Some(message) = frame.data_ref().and_then(grpc::keep_alive_message) {
                    release_all(&cache, message, &token);
                }
                frame
            }))
        })
    }
}

fn release_all(cache: &Cache, message: KeepAliveRequest, own_token: &Secret) {
    for renewal in &message.renewals {
        cache.release_grant(&renewal.lease_id, own_token);
    }

    for named in message.tokens {
        let token = Secret::new(named.token);
        for renewal in &named.renewals {
            cache.release_grant(&renewal.lease_id, &token);
        }
    }
}
