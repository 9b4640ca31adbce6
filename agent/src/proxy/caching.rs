//! The proxy's caching decisions: a request's cache key, whether its response is cached, and
//! whether a revocation took effect. Nothing here calls the cluster.

use ::http::HeaderValue;
use tenure_client::{APPLIED_HEADER, Relayed, Secret};
use tenure_edge::listen::{APPLIED_KEY, Protocol};
use tonic::Code;
use tonic_types::StatusExt;
use tracing::debug;

use super::{Caller, Exchange, Proxy, WRAP_TTL, grpc, http};
use crate::cache::{self, Asked, Key, Outcome};

impl Proxy {
    /// Returns the request and path keys of a cacheable request. It must be a login, or use the
    /// auto-auth token or a token issued through this agent.
    pub(super) fn keys_of(&self, exchange: &Exchange) -> Option<(Key, Key)> {
        let body = exchange.plan.kept_by.as_ref()?;
        let headers = exchange.request.headers();
        if headers.contains_key(WRAP_TTL) {
            return None;
        }
        let token = match &exchange.caller {
            // A login's result does not depend on the agent's current token.
            Caller::Agent(_) | Caller::Nobody if exchange.plan.is_login => "",
            Caller::Agent(session) => session.token.expose(),
            Caller::Own(token) if self.is_known(token) => token.expose(),
            Caller::Own(_) | Caller::Nobody => return None,
        };
        let header = |name: &str| headers.get(name).map_or(&b""[..], HeaderValue::as_bytes);
        // The same bytes mean different things as a form and as JSON.
        let kind = match body.is_empty() {
            true => b"",
            false => header("content-type"),
        };
        let uri = exchange.request.uri();
        let target = uri.path_and_query().map_or("/", |target| target.as_str());
        let protocol: &[u8] = match exchange.protocol {
            Protocol::Grpc => b"grpc",
            Protocol::Http => b"http",
        };
        let method = exchange.request.method().as_str().as_bytes();
        let cache = &self.0.cache;
        let key = cache.key_of(&[
            protocol,
            method,
            target.as_bytes(),
            token.as_bytes(),
            header("x-vault-namespace"),
            kind,
            body,
        ]);
        // Use the full key for gRPC, whose path is in the message, and for auth paths, whose result
        // depends on the credentials.
        let path = match exchange.protocol {
            Protocol::Http if !uri.path().starts_with("/v1/auth/") => {
                cache.key_of(&[method, uri.path().as_bytes()])
            }
            Protocol::Grpc | Protocol::Http => key,
        };
        Some((key, path))
    }

    /// Returns whether a token is the auto-auth token or was issued through this agent.
    fn is_known(&self, token: &Secret) -> bool {
        let session = self.0.sessions.borrow().clone();
        session.is_some_and(|session| self.0.cache.is_same(&session.token, token))
            || self.0.cache.knows(token)
    }

    /// Returns the accessor under which a known token is tracked.
    fn accessor_of(&self, token: &Secret) -> Option<String> {
        let session = self.0.sessions.borrow().clone();
        let cache = &self.0.cache;
        match session.filter(|session| cache.is_same(&session.token, token)) {
            Some(session) => Some(cache.keep_session(&session)),
            None => cache.accessor_of(token),
        }
    }

    /// Caches a response if it contains a lease or token.
    pub(super) fn keep(&self, exchange: &Exchange, answer: &Relayed) -> Outcome {
        let Some((key, _)) = exchange.keys else {
            return Outcome::Plain;
        };
        if !is_success(exchange.protocol, answer) {
            return Outcome::Failed;
        }
        let found = match (exchange.protocol, &answer.rest) {
            (_, Some(_)) => None,
            (Protocol::Grpc, None) => grpc::found(exchange.request.uri().path(), answer),
            (Protocol::Http, None) => http::found(answer),
        };
        let Some(found) = found.filter(|found| found.renewable || exchange.manner.follows_all)
        else {
            return Outcome::Plain;
        };
        let accessor = match &exchange.caller {
            // The agent may have logged in again since. The lease belongs to the session that
            // requested it.
            Caller::Agent(session) => Some(self.0.cache.keep_session(session)),
            Caller::Own(token) => self.accessor_of(token),
            Caller::Nobody => None,
        };
        // Its token may have been revoked meanwhile.
        if !exchange.plan.is_login && accessor.is_none() {
            return Outcome::Failed;
        }
        let (path, method) = (exchange.path.as_str(), exchange.method.as_str());
        let kind = match &found.held {
            cache::kept::Held::Lease { .. } => "processing lease response",
            cache::kept::Held::Token { .. } => "processing auth response",
        };
        debug!(target: cache::LOG, path, method, "{kind}");
        let asked = Asked {
            key,
            path,
            method,
            token: exchange.caller.token(),
            accessor,
            asked_at: exchange.asked_at,
        };
        let outcome = match found.renewable {
            true => Outcome::Kept,
            false => Outcome::Plain,
        };
        self.0.cache.keep(&asked, answer, found);
        outcome
    }
}

fn is_success(protocol: Protocol, answer: &Relayed) -> bool {
    match protocol {
        Protocol::Grpc => grpc::status_of(answer).is_some_and(|status| status.code() == Code::Ok),
        Protocol::Http => answer.status.is_success(),
    }
}

/// Returns whether a call was, or may have been, applied. The target of a rejected revocation is
/// still in use and must still be renewed.
pub(super) fn may_be_done(protocol: Protocol, answer: &Relayed) -> bool {
    is_success(protocol, answer)
        || match protocol {
            Protocol::Grpc => grpc::status_of(answer)
                .and_then(|status| {
                    status
                        .get_details_error_info()?
                        .metadata
                        .remove(APPLIED_KEY)
                })
                .is_some_and(|applied| applied == "maybe"),
            Protocol::Http => answer
                .headers
                .get(APPLIED_HEADER)
                .is_some_and(|applied| applied == "maybe"),
        }
}

#[cfg(test)]
mod tests {
    use tenure_edge::listen::{Applied, refusal};

    use super::*;
    use crate::proxy::refusal::said;

    #[test]
    fn a_revocation_that_was_not_begun_ends_nothing() {
        for protocol in [Protocol::Grpc, Protocol::Http] {
            for (code, applied, wanted) in [
                (Code::Unavailable, Applied::No, false),
                (Code::InvalidArgument, Applied::No, false),
                (Code::Unavailable, Applied::Maybe, true),
            ] {
                let answer = said(protocol, &refusal(code, "ANY", "", applied));
                assert_eq!(may_be_done(protocol, &answer), wanted, "{answer:?}");
            }
        }
    }
}
