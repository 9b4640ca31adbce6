//! The agent's own `/agent/v1/…` API. As in Vault Agent, it requires no token: anyone who can reach
//! the listener can use and clear the cache.

use bytes::Bytes;
use http::{HeaderValue, Method, Request, StatusCode, header::CONTENT_TYPE};
use serde::Deserialize;
use tenure_client::{Relayed, Secret};
use tenure_edge::telemetry::{Metrics, OPEN_METRICS, summary};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::refusal::json;
use crate::cache::{self, Cache, Clear};

/// Its route patterns, used as metric labels.
pub const PATTERNS: [&str; 3] = [METRICS, "/agent/v1/cache-clear", "/agent/v1/quit"];
/// The metrics endpoint's path.
pub const METRICS: &str = "/agent/v1/metrics";

/// The body of a cache-clear request.
#[derive(Deserialize)]
struct Wish {
    #[serde(default, rename = "type")]
    kind: String,
    #[serde(default)]
    value: String,
    #[serde(default)]
    namespace: String,
}

/// Handles a request. `quit` is set if the listener enables the quit endpoint.
pub fn answer(
    request: &Request<Bytes>,
    cache: &Cache,
    metrics: &Metrics,
    quit: Option<&CancellationToken>,
) -> Relayed {
    let writes = matches!(*request.method(), Method::POST | Method::PUT);
    match (request.uri().path(), quit) {
        (METRICS, _) if *request.method() == Method::GET => counted(request, metrics),
        ("/agent/v1/cache-clear", _) if writes => match wish(request.body()) {
            Ok(clear) => {
                cache.clear(&clear);
                done()
            }
            Err(problem) => json(StatusCode::BAD_REQUEST, &problem),
        },
        ("/agent/v1/quit", Some(quit)) if *request.method() == Method::POST => {
            debug!(target: "tenure_agent", "received quit request");
            quit.cancel();
            done()
        }
        (METRICS | "/agent/v1/cache-clear", _) | ("/agent/v1/quit", Some(_)) => {
            json(StatusCode::METHOD_NOT_ALLOWED, "unsupported operation")
        }
        _ => json(StatusCode::NOT_FOUND, "unsupported agent API path"),
    }
}

fn done() -> Relayed {
    let mut answer = json(StatusCode::OK, "");
    answer.body = Bytes::new();
    answer.headers.remove(CONTENT_TYPE);
    answer
}

fn wish(body: &[u8]) -> Result<Clear, String> {
    let wish: Wish = serde_json::from_slice(body).map_err(|_| {
        "the body must be a JSON object with the string fields type and value".to_owned()
    })?;
    let kind = wish.kind.as_str();
    let is_secret = matches!(kind, "token" | "token_accessor");
    let value = if is_secret { "…" } else { &wish.value };
    let namespace = &wish.namespace;
    debug!(
        target: cache::LOG,
        "received cache-clear request: type={kind} namespace={namespace} value={value}"
    );
    let needed = || match wish.value.is_empty() {
        true => Err(format!("value is required for type {kind}")),
        false => Ok(wish.value.clone()),
    };
    Ok(match kind {
        "all" => Clear::All,
        "request_path" => Clear::RequestPath(super::paths::logged(&needed()?)),
        "lease" => Clear::Lease(needed()?),
        "token" => Clear::Token(Secret::new(needed()?)),
        "token_accessor" => Clear::Accessor(needed()?),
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
fn counted(request: &Request<Bytes>, metrics: &Metrics) -> Relayed {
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
    let mut answer = json(StatusCode::OK, "");
    match format {
        Some("prometheus") => {}
        None | Some("") if is_scraper => {}
        None | Some("" | "json") => {
            answer.body = summary(&text).to_string().into();
            return answer;
        }
        Some(_) => return json(StatusCode::BAD_REQUEST, "format must be json or prometheus"),
    }
    let kind = HeaderValue::from_static(OPEN_METRICS);
    answer.headers.insert(CONTENT_TYPE, kind);
    answer.body = text.into();
    answer
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lifetimes::Lifetimes;

    #[test]
    fn what_is_to_be_forgotten_has_to_be_said() {
        for body in ["", "[]", "{}", r#"{"type":"nope"}"#, r#"{"type":"lease"}"#] {
            assert!(wish(body.as_bytes()).is_err(), "{body}");
        }
        let lease = wish(br#"{"type":"lease","value":"a/b"}"#);
        assert!(matches!(lease, Ok(Clear::Lease(id)) if id == "a/b"));
        assert!(matches!(wish(br#"{"type":"all"}"#), Ok(Clear::All)));
    }

    #[tokio::test]
    async fn the_agent_ends_only_where_it_may_be_told_to() {
        let metrics = Metrics::new();
        let client = tenure_client::Client::builder().address("http://127.0.0.1:1");
        let (_clients, clients) = tokio::sync::watch::channel(client.build().unwrap());
        let (_publish, sessions) = tokio::sync::watch::channel(None);
        let lifetimes = Lifetimes::new(clients, sessions);
        let cache = Cache::new(&metrics, lifetimes).unwrap();
        let quit = CancellationToken::new();
        let asked = |method: &str, path: &str, quit| {
            let request = Request::builder().method(method).uri(path);
            let request = request.body(Bytes::new()).unwrap();
            answer(&request, &cache, &metrics, quit).status.as_u16()
        };
        assert_eq!(asked("POST", "/agent/v1/quit", None), 404);
        assert_eq!(asked("GET", "/agent/v1/quit", Some(&quit)), 405);
        assert!(!quit.is_cancelled());
        assert_eq!(asked("POST", "/agent/v1/quit", Some(&quit)), 200);
        assert!(quit.is_cancelled());
        assert_eq!(
            asked("GET", "/agent/v1/metrics?format=prometheus", None),
            200
        );
        assert_eq!(asked("GET", "/agent/v1/metrics?format=x", None), 400);
    }
}
