//! The agent's own `/agent/v1/…` API. As in Vault Agent, it requires no token: anyone who can reach
//! the listener can use and clear the cache.

use std::time::SystemTime;

use bytes::Bytes;
use http::{HeaderValue, Method, Request, StatusCode, header::CONTENT_TYPE};
use serde::Deserialize;
use tenure_client::{Relayed, Secret};
use tenure_edge::telemetry::{Metrics, OPEN_METRICS, summary};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::{errors::json, namespace, paths};
use crate::cache::{self, Cache, ClearTarget};
use crate::config;

/// Its route patterns, used as metric labels.
pub const PATTERNS: [&str; 3] = [METRICS, "/agent/v1/cache-clear", "/agent/v1/quit"];
/// The metrics endpoint's path.
pub const METRICS: &str = "/agent/v1/metrics";

/// The body of a cache-clear request.
#[derive(Deserialize)]
struct CacheClearRequest {
    #[serde(default, rename = "type")]
    kind: String,
    #[serde(default)]
    value: String,
    #[serde(default)]
    namespace: String,
}

/// Handles a request. `quit` is set if the listener enables the quit endpoint. The request's
/// namespace is relative to `base_namespace`.
pub fn handle(
    request: &Request<Bytes>,
    base_namespace: &str,
    cache: &Cache,
    metrics: &Metrics,
    quit: Option<&CancellationToken>,
) -> Relayed {
    let is_write = matches!(*request.method(), Method::POST | Method::PUT);
    match (request.uri().path(), quit) {
        (METRICS, _) if *request.method() == Method::GET => metrics_response(request, metrics),
        ("/agent/v1/cache-clear", _) if is_write => {
            match parse_clear_request(request, base_namespace) {
                Ok(clear) => {
                    cache.clear(&clear);
                    empty_ok()
                }
                Err(problem) => json(StatusCode::BAD_REQUEST, &problem),
            }
        }
        ("/agent/v1/quit", Some(quit)) if *request.method() == Method::POST => {
            debug!(target: "tenure_agent", "received quit request");
            quit.cancel();
            empty_ok()
        }
        (METRICS | "/agent/v1/cache-clear", _) | ("/agent/v1/quit", Some(_)) => {
            json(StatusCode::METHOD_NOT_ALLOWED, "unsupported operation")
        }
        _ => json(StatusCode::NOT_FOUND, "unsupported agent API path"),
    }
}

fn empty_ok() -> Relayed {
    let mut response = json(StatusCode::OK, "");
    response.body = Bytes::new();
    response.headers.remove(CONTENT_TYPE);
    response
}

fn parse_clear_request(
    request: &Request<Bytes>,
    base_namespace: &str,
) -> Result<ClearTarget, String> {
    let headers = request.headers();
    let request: CacheClearRequest = serde_json::from_slice(request.body()).map_err(|_| {
        "the body must be a JSON object with the string fields type and value".to_owned()
    })?;

    let kind = request.kind.as_str();
    let is_secret = matches!(kind, "token" | "token_accessor");
    let value = if is_secret { "…" } else { &request.value };
    let namespace = &request.namespace;
    debug!(
        target: cache::LOG,
        "received cache-clear request: type={kind} namespace={namespace} value={value}"
    );

    let namespace = if namespace.is_empty() {
        namespace::from_headers(headers).map_err(|status| status.message().to_owned())?
    } else {
        config::namespace::parse(namespace).map_err(|problem| format!("namespace: {problem}"))?
    };
    let namespace = format!("{base_namespace}{namespace}");

    let required_value = || {
        if request.value.is_empty() {
            Err(format!("value is required for type {kind}"))
        } else {
            Ok(request.value.clone())
        }
    };

    Ok(match kind {
        "all" => ClearTarget::All,
        "request_path" => {
            let path = namespace::full_path(&namespace, &required_value()?);
            ClearTarget::RequestPath(paths::redact_for_log(&path))
        }
        "lease" => ClearTarget::Lease(required_value()?),
        "token" => ClearTarget::Token(Secret::new(required_value()?)),
        "token_accessor" => ClearTarget::Accessor(required_value()?),
        "" => {
            return Err(
                "type is required: request_path, lease, token, token_accessor or all".into(),
            );
        }
        _ => {
            let types = "request_path, lease, token, token_accessor or all";
            return Err(format!("type must be one of {types}"));
        }
    })
}

/// Returns the metrics as JSON, like Vault Agent, or in the Prometheus text format.
fn metrics_response(request: &Request<Bytes>, metrics: &Metrics) -> Relayed {
    let query = request.uri().query().unwrap_or_default();
    let format = query
        .split('&')
        .find_map(|pair| pair.strip_prefix("format="));
    let Ok(text) = metrics.encode() else {
        let message = "failed to encode the metrics";
        return json(StatusCode::INTERNAL_SERVER_ERROR, message);
    };

    let accepted = request.headers().get("accept");
    let accepted = accepted.and_then(|accepted| accepted.to_str().ok());
    let is_scraper = accepted.is_some_and(|accepted| accepted.contains("openmetrics"));
    let mut response = json(StatusCode::OK, "");
    match format {
        Some("prometheus") => {}
        None | Some("") if is_scraper => {}
        None | Some("" | "json") => {
            response.body = summary(&text, SystemTime::now()).to_string().into();
            return response;
        }
        Some(_) => return json(StatusCode::BAD_REQUEST, "format must be json or prometheus"),
    }

    let kind = HeaderValue::from_static(OPEN_METRICS);
    response.headers.insert(CONTENT_TYPE, kind);
    response.body = text.into();
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lifetimes::Lifetimes;

    fn parse(body: &'static [u8]) -> Result<ClearTarget, String> {
        parse_clear_request(&Request::new(Bytes::from_static(body)), "shop/")
    }

    #[test]
    fn a_cleared_path_starts_at_the_root_namespace() {
        let target = parse(br#"{"type":"request_path","value":"/v1/a","namespace":"eu"}"#);

        assert!(matches!(target, Ok(ClearTarget::RequestPath(path)) if path == "/v1/shop/eu/a"));
        assert!(parse(br#"{"type":"all","namespace":"a//b"}"#).is_err());
    }

    #[test]
    fn cache_clear_requires_type_and_value() {
        for body in ["", "[]", "{}", r#"{"type":"nope"}"#, r#"{"type":"lease"}"#] {
            assert!(parse(body.as_bytes()).is_err(), "{body}");
        }
        let lease = parse(br#"{"type":"lease","value":"a/b"}"#);
        assert!(matches!(lease, Ok(ClearTarget::Lease(id)) if id == "a/b"));
        assert!(matches!(parse(br#"{"type":"all"}"#), Ok(ClearTarget::All)));
    }

    #[tokio::test]
    async fn quit_works_only_where_enabled() {
        let metrics = Metrics::new();
        let (_clients, clients) = tokio::sync::watch::channel(crate::testing::unreachable_client());
        let (_publish, sessions) = tokio::sync::watch::channel(None);
        let lifetimes = Lifetimes::new(clients, sessions);
        let cache = Cache::new(&metrics, lifetimes).unwrap();
        let quit = CancellationToken::new();
        let status = |method: &str, path: &str, quit| {
            let request = Request::builder().method(method).uri(path);
            let request = request.body(Bytes::new()).unwrap();
            handle(&request, "", &cache, &metrics, quit).status.as_u16()
        };
        assert_eq!(status("POST", "/agent/v1/quit", None), 404);
        assert_eq!(status("GET", "/agent/v1/quit", Some(&quit)), 405);
        assert!(!quit.is_cancelled());
        assert_eq!(status("POST", "/agent/v1/quit", Some(&quit)), 200);
        assert!(quit.is_cancelled());
        assert_eq!(
            status("GET", "/agent/v1/metrics?format=prometheus", None),
            200
        );
        assert_eq!(status("GET", "/agent/v1/metrics?format=x", None), 400);
    }
}
