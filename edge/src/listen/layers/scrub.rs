//! Removes the headers that proxies and nodes use to describe other clients, so that they cannot be
//! spoofed. A client is identified only by its connection and its token. Nodes forward requests
//! over the peer port, so they need no such headers here.

use http::{HeaderMap, HeaderName, Request, Response};
use tonic::body::Body;

use super::middleware::{Middleware, Next};

/// Headers with these prefixes are removed.
const PREFIXES: [&str; 6] = [
    "x-tenure-internal-",
    "x-tenure-forward",
    "x-vault-internal-",
    "x-vault-forward",
    "x-forwarded-",
    "x-ssl-client-",
];
/// Headers with these names are removed.
const NAMES: [&str; 6] = [
    "forwarded",
    "x-real-ip",
    "x-client-ip",
    "true-client-ip",
    "x-client-cert",
    "x-request-id",
];
/// Headers that hold secrets. They are marked sensitive, so that `Debug` output hides them.
const SECRET: [&str; 3] = ["authorization", "x-vault-mfa", "x-vault-token"];

#[derive(Clone, Debug)]
pub(in crate::listen) struct ScrubHeaders;

impl Middleware for ScrubHeaders {
    async fn run<N: Next>(&self, mut request: Request<Body>, next: &N) -> Response<Body> {
        scrub(request.headers_mut());
        next.handle(request).await
    }
}

fn scrub(headers: &mut HeaderMap) {
    let is_spoofable = |name: &HeaderName| {
        let name = name.as_str();
        NAMES.contains(&name) || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
    };
    let names: Vec<HeaderName> = headers
        .keys()
        .filter(|name| is_spoofable(name))
        .cloned()
        .collect();
    for name in names {
        headers.remove(name);
    }

    for (name, value) in headers.iter_mut() {
        if SECRET.contains(&name.as_str()) {
            value.set_sensitive(true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spoofable_headers_are_removed() {
        let mut headers = HeaderMap::new();
        for name in [
            "x-tenure-internal-node",
            "X-Tenure-Forwarded-For",
            "x-forwarded-for",
            "forwarded",
            "x-real-ip",
            "x-request-id",
        ] {
            headers.append(
                name.to_lowercase().parse::<HeaderName>().unwrap(),
                "a".parse().unwrap(),
            );
            headers.append(
                name.to_lowercase().parse::<HeaderName>().unwrap(),
                "b".parse().unwrap(),
            );
        }
        headers.append("authorization", "Bearer hvs.canary".parse().unwrap());
        headers.append("x-vault-token", "hvs.canary".parse().unwrap());
        headers.append("te", "trailers".parse().unwrap());
        scrub(&mut headers);
        assert_eq!(headers.len(), 3, "{headers:?}");
        assert!(!format!("{headers:?}").contains("canary"));
    }
}
