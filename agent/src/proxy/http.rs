//! Inspects HTTP requests and responses for the cache.

use bytes::Bytes;
use http::{HeaderValue, Method, Request};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde_json::Value;
use std::time::Duration;
use tenure_client::{REQUEST_ID_HEADER, Relayed, Secret};
use tenure_edge::listen::RequestId;

use super::paths;
use super::plan::RequestPlan;
use crate::cache::response::{LeaseInfo, Leased, TtlLocation};

/// Inspects a request, and adds a request ID if it may create a lease or token, so that a retry
/// cannot create two.
pub fn plan(request: &mut Request<Bytes>) -> RequestPlan {
    let path = percent_decode_str(request.uri().path()).decode_utf8_lossy();
    let Some(path) = path.strip_prefix("/v1/") else {
        return RequestPlan::default();
    };
    let path = path.trim_end_matches('/').to_owned();

    let is_read = !matches!(
        *request.method(),
        Method::POST | Method::PUT | Method::PATCH | Method::DELETE
    );
    let is_write = matches!(*request.method(), Method::POST | Method::PUT);
    let is_get = *request.method() == Method::GET;

    let headers = request.headers_mut();
    if !headers.contains_key(REQUEST_ID_HEADER)
        && (is_get || is_write && paths::creates_credential(&path))
        && let Ok(id) = HeaderValue::from_str(&RequestId::next().to_string())
    {
        headers.insert(REQUEST_ID_HEADER, id);
    }

    let has_id = headers.contains_key(REQUEST_ID_HEADER);
    let is_cacheable = (is_get || is_write) && paths::is_cacheable(&path);
    let is_repeatable_write =
        has_id && paths::takes_request_id(&path) || paths::is_repeatable_revocation(&path);
    RequestPlan {
        repeatable: is_read || is_write && is_repeatable_write,
        cache_body: is_cacheable.then(|| request.body().clone()),
        is_login: is_write && paths::is_login(&path),
        is_grant: is_write && paths::is_grant(&path),
        renewed_leases: if is_write {
            paths::renewed_leases(&path, request.body())
        } else {
            Vec::new()
        },
        revocation: if is_write {
            paths::revocation(&path, request.body())
        } else if *request.method() == Method::DELETE {
            paths::deletion(&path)
        } else {
            None
        },
        returns_own_token: paths::returns_own_token(&path),
        http_equivalent: None,
    }
}

#[derive(Deserialize)]
struct Envelope {
    #[serde(default)]
    lease_id: String,
    #[serde(default)]
    renewable: bool,
}

#[derive(Deserialize)]
struct Auth {
    client_token: String,
    #[serde(default)]
    accessor: String,
    #[serde(default)]
    renewable: bool,
    #[serde(default)]
    orphan: bool,
    #[serde(default)]
    num_uses: i64,
}

/// Returns the lease or token in a response.
pub fn lease_info(response: &Relayed) -> Option<LeaseInfo> {
    let body = str::from_utf8(&response.body).ok()?;
    let envelope: Envelope = serde_json::from_str(body).ok()?;
    let mut fields = tenure_json::object(body)?;
    fields.retain(|_, value| *value != "null");
    if fields.contains_key("wrap_info") {
        return None;
    }

    let (leased, renewable, seconds) = match fields.get("auth") {
        Some(text) => {
            let auth: Auth = serde_json::from_str(text).ok()?;
            let token = Secret::new(auth.client_token);
            // A batch token has no accessor, and renewals would consume a use-limited token's uses.
            if auth.num_uses != 0 || token.is_empty() || auth.accessor.is_empty() {
                return None;
            }

            let leased = Leased::Token {
                token,
                accessor: auth.accessor,
                is_orphan: auth.orphan,
            };
            (
                leased,
                auth.renewable,
                tenure_json::field(text, "lease_duration")?,
            )
        }
        None if !envelope.lease_id.is_empty() => {
            let id = envelope.lease_id;
            (
                Leased::Lease { id },
                envelope.renewable,
                *fields.get("lease_duration")?,
            )
        }
        None => return None,
    };

    let ttl: u64 = seconds.parse().ok().filter(|ttl| *ttl > 0)?;
    // `seconds` borrows from the body, so the pointer difference is its offset.
    let start = (seconds.as_ptr() as usize).checked_sub(response.body.as_ptr() as usize)?;
    Some(LeaseInfo {
        leased,
        renewable,
        ttl: Duration::from_secs(ttl),
        ttl_location: TtlLocation::Json(start..start + seconds.len()),
    })
}

/// Removes the agent's token and accessor from a response, which callers must not see.
pub fn redact_token(response: &mut Relayed) {
    if let Some(body) = redact_json(&response.body) {
        response.body = body.into();
    }
}

/// Redacts a JSON response envelope or its `data`. Returns `None` if `text` is not an object.
pub fn redact_json(text: &[u8]) -> Option<Vec<u8>> {
    let mut value: Value = serde_json::from_slice(text).ok()?;
    let fields = value.as_object_mut()?;
    fields.remove("id");
    fields.remove("accessor");
    if let Some(data) = fields.get_mut("data").and_then(Value::as_object_mut) {
        data.remove("id");
        data.remove("accessor");
    }
    if let Some(auth) = fields.get_mut("auth").and_then(Value::as_object_mut) {
        auth.insert("client_token".to_owned(), "".into());
        auth.insert("accessor".to_owned(), "".into());
    }
    Some(value.to_string().into_bytes())
}

#[cfg(test)]
mod tests {
    use http::{HeaderMap, StatusCode};

    use super::*;
    use crate::cache::response::CachedResponse;

    fn relayed(body: &'static str) -> Relayed {
        Relayed {
            status: StatusCode::OK,
            headers: HeaderMap::new(),
            body: Bytes::from_static(body.as_bytes()),
            trailers: None,
            rest: None,
        }
    }

    /// Returns the body that a cache hit serves with seven seconds remaining.
    fn cached_body(body: &'static str) -> String {
        let response = relayed(body);
        let info = lease_info(&response).unwrap();
        let cached =
            CachedResponse::new(&response, info.ttl_location).to_response(Duration::from_secs(7));
        String::from_utf8(cached.body.to_vec()).unwrap()
    }

    #[test]
    fn cache_hit_changes_only_the_ttl() {
        assert_eq!(
            cached_body(
                r#"{"request_id":"q", "lease_id":"a/b","renewable":true,"lease_duration": 3600,"data":{"n":1.10}}"#
            ),
            r#"{"request_id":"q", "lease_id":"a/b","renewable":true,"lease_duration": 7,"data":{"n":1.10}}"#
        );
        assert_eq!(
            cached_body(
                r#"{"lease_id":"","lease_duration":0,"auth":{"client_token":"t","accessor":"a","renewable":true,"lease_duration":60}}"#
            ),
            r#"{"lease_id":"","lease_duration":0,"auth":{"client_token":"t","accessor":"a","renewable":true,"lease_duration":7}}"#
        );
    }

    #[test]
    fn non_renewable_responses_are_flagged() {
        for body in [
            r#"{"lease_id":"a","renewable":false,"lease_duration":60}"#,
            r#"{"auth":{"client_token":"t","accessor":"a","renewable":false,"lease_duration":60}}"#,
        ] {
            assert!(!lease_info(&relayed(body)).unwrap().renewable, "{body}");
        }
    }

    #[test]
    fn responses_without_a_trackable_lease_are_ignored() {
        for body in [
            r#"{"lease_id":"","renewable":false,"lease_duration":0,"data":{"a":1}}"#,
            r#"{"lease_id":"a","renewable":true,"lease_duration":0}"#,
            r#"{"lease_id":"a","renewable":true,"lease_duration":60,"wrap_info":{"token":"w"}}"#,
            r#"{"auth":{"client_token":"hvb.x","accessor":"","renewable":true,"lease_duration":60}}"#,
            r#"{"auth":{"client_token":"t","accessor":"a","renewable":true,"num_uses":2,"lease_duration":60}}"#,
            r#"{"errors":[]}"#,
            "",
        ] {
            assert!(lease_info(&relayed(body)).is_none(), "{body}");
        }
    }

    #[test]
    fn agent_token_is_redacted() {
        for (body, expected) in [
            (
                r#"{"data":{"accessor":"canary","id":"canary","path":"p"}}"#,
                r#"{"data":{"path":"p"}}"#,
            ),
            (
                r#"{"auth":{"accessor":"canary","client_token":"canary","renewable":true}}"#,
                r#"{"auth":{"accessor":"","client_token":"","renewable":true}}"#,
            ),
            (
                r#"{"data":{"id":"canary","meta":{"$serde_json::private::RawValue":"x"}}}"#,
                r#"{"data":{"meta":{"$serde_json::private::RawValue":"x"}}}"#,
            ),
        ] {
            let mut response = relayed(body);
            redact_token(&mut response);
            assert_eq!(response.body, expected);
        }
    }

    #[test]
    fn creating_requests_get_an_id_and_are_repeatable() {
        let check = |method: &str, path: &str| {
            let request = Request::builder().method(method).uri(path);
            let mut request = request.body(Bytes::new()).unwrap();
            let plan = plan(&mut request);
            let id = request.headers().contains_key(REQUEST_ID_HEADER);
            (plan.repeatable, id)
        };
        assert_eq!(check("GET", "/v1/database/creds/a"), (true, true));
        assert_eq!(check("LIST", "/v1/secret/metadata"), (true, false));
        assert_eq!(check("POST", "/v1/auth/token/create"), (true, true));
        assert_eq!(check("POST", "/v1/secret/data/a"), (false, false));
        assert_eq!(check("POST", "/v1/auth/userpass/login/ann"), (false, false));
        assert_eq!(check("DELETE", "/v1/secret/data/a"), (false, false));
    }
}
