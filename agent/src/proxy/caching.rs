//! The proxy's caching decisions: a request's cache key, whether its response is cached, and
//! whether a revocation took effect. Nothing here calls the cluster.

use ::http::HeaderValue;
use percent_encoding::percent_decode_str;
use tenure_client::{APPLIED_HEADER, MFA_HEADER, Relayed, Secret};
use tenure_edge::listen::{APPLIED_KEY, Protocol};
use tonic::Code;
use tonic_types::StatusExt;
use tracing::{debug, warn};

use super::{Exchange, Proxy, RequestToken, WRAP_TTL, grpc, http, paths};
use crate::cache::{self, CacheableRequest, FlightOutcome, Key, response::Leased};

impl Proxy {
    /// Returns the cache key of a cacheable request, and a key for its path under which an
    /// uncacheable response is remembered. The request must be a login, or use the auto-auth token
    /// or a token issued through this agent.
    pub(super) fn cache_keys(&self, exchange: &Exchange) -> Option<(Key, Key)> {
        let body = exchange.plan.cache_body.as_ref()?;
        let headers = exchange.request.headers();
        if headers.contains_key(WRAP_TTL) {
            return None;
        }
        // A cached token would be served for the password alone, or for a replayed code.
        if headers.contains_key(MFA_HEADER) {
            return None;
        }

        let token = match &exchange.caller {
            // A login's result does not depend on the agent's current token.
            RequestToken::Agent(_) | RequestToken::Anonymous if exchange.plan.is_login => "",
            RequestToken::Agent(session) => session.token.expose(),
            RequestToken::Own(token) if self.is_known(token) => token.expose(),
            RequestToken::Own(_) | RequestToken::Anonymous => return None,
        };

        let header = |name: &str| headers.get(name).map_or(&b""[..], HeaderValue::as_bytes);
        // The same bytes mean different things as a form and as JSON.
        let content_type = if body.is_empty() {
            b""
        } else {
            header("content-type")
        };
        let uri = exchange.request.uri();
        let target = uri.path_and_query().map_or("/", |target| target.as_str());
        let protocol: &[u8] = match exchange.protocol {
            Protocol::Grpc => b"grpc",
            Protocol::Http => b"http",
        };
        let method = exchange.request.method().as_str().as_bytes();
        let namespace = exchange.namespace.as_bytes();

        let cache = &self.0.cache;
        let key = cache.request_key(&[
            protocol,
            method,
            namespace,
            target.as_bytes(),
            token.as_bytes(),
            content_type,
            body,
        ]);

        // Use the request's full key as the path key for gRPC, whose path is in the message, and
        // for auth paths, whose result depends on the credentials.
        let path_key = match exchange.protocol {
            Protocol::Http if !paths::is_auth(uri.path()) => {
                cache.request_key(&[method, namespace, uri.path().as_bytes()])
            }
            Protocol::Grpc | Protocol::Http => key,
        };

        Some((key, path_key))
    }

    /// Returns whether a token is the auto-auth token or was issued through this agent.
    fn is_known(&self, token: &Secret) -> bool {
        let session = self.0.sessions.borrow().clone();
        session.is_some_and(|session| self.0.cache.is_same_token(&session.token, token))
            || self.0.cache.contains_token(token)
    }

    /// Returns the accessor under which a known token is tracked.
    fn tracked_accessor(&self, token: &Secret) -> Option<String> {
        let session = self.0.sessions.borrow().clone();
        let cache = &self.0.cache;
        match session.filter(|session| cache.is_same_token(&session.token, token)) {
            Some(session) => Some(cache.track_session(&session)),
            None => cache.find_accessor(token),
        }
    }

    /// Caches a response if it contains a lease or token.
    pub(super) fn cache_response(&self, exchange: &Exchange, response: &Relayed) -> FlightOutcome {
        let Some((key, _)) = exchange.keys else {
            return FlightOutcome::Uncacheable;
        };
        if !is_success(exchange.protocol, response) {
            return FlightOutcome::Failed;
        }

        let info = match (exchange.protocol, &response.rest) {
            (_, Some(_)) => None,
            (Protocol::Grpc, None) => grpc::lease_info(exchange.request.uri().path(), response),
            (Protocol::Http, None) => http::lease_info(response),
        };
        let Some(info) = info.filter(|info| info.renewable || exchange.mode.is_internal) else {
            return FlightOutcome::Uncacheable;
        };

        // The path only resembles a login in a namespace, and its key may omit the token.
        if exchange.plan.is_login && matches!(info.leased, Leased::Lease { .. }) {
            return FlightOutcome::Uncacheable;
        }

        let accessor = match &exchange.caller {
            // The agent may have logged in again since. The lease belongs to the session that
            // requested it.
            RequestToken::Agent(session) => Some(self.0.cache.track_session(session)),
            RequestToken::Own(token) => self.tracked_accessor(token),
            RequestToken::Anonymous => None,
        };
        // The request's token is no longer tracked, so it may have been revoked while the request
        // ran.
        if !exchange.plan.is_login && accessor.is_none() {
            return FlightOutcome::Failed;
        }

        // A response is served again only if a watch can be opened in its namespace.
        let namespace = issuing_namespace(exchange, &info.leased);
        let is_reusable = info.renewable
            && namespace.as_ref().is_some_and(|namespace| {
                self.0
                    .cache
                    .can_watch(&info.leased, namespace, accessor.as_deref())
            });

        let path = exchange.path.as_str();
        if !is_reusable && !exchange.mode.is_internal {
            let reason = match namespace {
                Some(_) => "the cache has reached its limit of namespaces",
                None => "the namespace of the lease or token is unknown",
            };
            warn!(target: cache::LOG, path, "{reason}; the response is neither cached nor renewed");
            return FlightOutcome::Uncacheable;
        }

        let method = exchange.method.as_str();
        let kind = match &info.leased {
            Leased::Lease { .. } => "processing lease response",
            Leased::Token { .. } => "processing auth response",
        };
        debug!(target: cache::LOG, path, method, "{kind}");

        let request = CacheableRequest {
            key,
            is_reusable,
            is_grant: exchange.is_client_grant(),
            namespace: namespace.as_deref().unwrap_or(&exchange.namespace),
            path,
            method,
            token: exchange.caller.token(),
            accessor,
            requested_at: exchange.requested_at,
        };
        let outcome = if is_reusable {
            FlightOutcome::Cached
        } else {
            FlightOutcome::Uncacheable
        };

        let copy = match exchange.protocol {
            Protocol::Grpc => grpc::without_token_expiry(exchange.request.uri().path(), response),
            Protocol::Http => None,
        };
        self.0
            .cache
            .store_response(&request, copy.as_ref().unwrap_or(response), info);
        outcome
    }
}

/// Returns the namespace of a response's lease or token.
fn issuing_namespace(exchange: &Exchange, leased: &Leased) -> Option<String> {
    let path = match &exchange.plan.http_equivalent {
        Some((_, path)) => path.into(),
        None => percent_decode_str(exchange.request.uri().path()).decode_utf8_lossy(),
    };
    let path = format!("{}{}", exchange.namespace, path.strip_prefix("/v1/")?);

    paths::issuing_namespace(&path, leased)
}

fn is_success(protocol: Protocol, response: &Relayed) -> bool {
    match protocol {
        Protocol::Grpc => {
            grpc::response_status(response).is_some_and(|status| status.code() == Code::Ok)
        }
        Protocol::Http => response.status.is_success(),
    }
}

/// Returns whether a call was, or may have been, applied. The target of a rejected revocation is
/// still in use and must still be renewed.
pub(super) fn may_be_applied(protocol: Protocol, response: &Relayed) -> bool {
    is_success(protocol, response)
        || match protocol {
            Protocol::Grpc => grpc::response_status(response)
                .and_then(|status| {
                    status
                        .get_details_error_info()?
                        .metadata
                        .remove(APPLIED_KEY)
                })
                .is_some_and(|applied| applied == "maybe"),
            Protocol::Http => response
                .headers
                .get(APPLIED_HEADER)
                .is_some_and(|applied| applied == "maybe"),
        }
}

#[cfg(test)]
mod tests {
    use tenure_edge::listen::{Applied, error_status};

    use super::*;
    use crate::proxy::errors::from_status;

    #[test]
    fn unapplied_revocation_evicts_nothing() {
        for protocol in [Protocol::Grpc, Protocol::Http] {
            for (code, applied, expected) in [
                (Code::Unavailable, Applied::No, false),
                (Code::InvalidArgument, Applied::No, false),
                (Code::Unavailable, Applied::Maybe, true),
            ] {
                let response = from_status(protocol, &error_status(code, "ANY", "", applied));
                assert_eq!(
                    may_be_applied(protocol, &response),
                    expected,
                    "{response:?}"
                );
            }
        }
    }
}
