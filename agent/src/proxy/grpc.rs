//! Inspects unary gRPC calls for the cache. Messages are forwarded as raw bytes, and only those of
//! the methods below are decoded.

use std::collections::HashSet;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{Method, Request};
use prost::Message;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use prost_types::FileDescriptorSet;
use serde_json::Value;
use tenure_client::{
    Relayed, Secret,
    proto::{self, Rpc},
};
use tenure_edge::listen::RequestId;
use tonic::Status;

use super::http::redact_json;
use super::paths;
use super::plan::RequestPlan;
use crate::cache::Revocation;
use crate::cache::response::{LeaseInfo, Leased, PREFIX_BYTES, TtlLocation, framed};

const LOGIN: &str = proto::LoginRequest::METHOD;
const CREATE_TOKEN: &str = proto::CreateTokenRequest::METHOD;
const GRANT: &str = proto::GrantLeaseRequest::METHOD;
const READ: &str = proto::ReadRequest::METHOD;
const WRITE: &str = proto::WriteRequest::METHOD;
const PATCH: &str = proto::PatchRequest::METHOD;
const MOUNT: &str = proto::MountRequest::METHOD;
const LOOKUP_SELF: &str = proto::LookupSelfRequest::METHOD;
const RENEW_SELF: &str = proto::RenewSelfRequest::METHOD;
const REVOKE_SELF: &str = proto::RevokeSelfRequest::METHOD;
const REVOKE_TOKEN: &str = proto::RevokeTokenRequest::METHOD;
const REVOKE_ORPHAN: &str = proto::RevokeOrphanRequest::METHOD;
const REVOKE_ACCESSOR: &str = proto::RevokeAccessorRequest::METHOD;
const REVOKE_LEASE: &str = proto::RevokeLeaseRequest::METHOD;
const REVOKE_PREFIX: &str = proto::RevokePrefixRequest::METHOD;

/// Field numbers of `request_id` in cacheable requests. It differs per call, so it is excluded from
/// the cache key.
const READ_ID: u32 = 3;
const WRITE_ID: u32 = 3;
const GRANT_ID: u32 = 5;
const CREATE_TOKEN_ID: u32 = 13;
/// Name prefixes of read-only methods.
const READ_ONLY_PREFIXES: [&str; 6] = ["Count", "Get", "List", "Lookup", "Read", "Scan"];

/// Returns the API's unary methods. Any other method is treated as a stream.
pub fn unary_methods() -> HashSet<String> {
    let files = FileDescriptorSet::decode(proto::FILE_DESCRIPTOR_SET).unwrap_or_default();
    let mut unary = HashSet::new();
    for file in &files.file {
        for service in &file.service {
            let methods = service.method.iter();
            let methods = methods
                .filter(|method| !method.client_streaming() && !method.server_streaming())
                .map(|method| format!("/{}.{}/{}", file.package(), service.name(), method.name()));
            unary.extend(methods);
        }
    }
    unary
}

/// Returns the body's single message, unless it is compressed.
fn single_message(body: &Bytes) -> Option<&[u8]> {
    let (prefix, message) = body.split_at_checked(PREFIX_BYTES)?;
    let [0, length @ ..] = prefix else {
        return None;
    };
    let length = u32::from_be_bytes(length.try_into().ok()?);
    (length as usize == message.len()).then_some(message)
}

/// Inspects a call, and adds a request ID to a read that lacks one, since reads can create leases.
/// Returns `None` unless the body is one uncompressed message, because the cluster might accept a
/// body that the proxy cannot inspect.
pub fn plan(request: &mut Request<Bytes>) -> Option<RequestPlan> {
    let method = request.uri().path().to_owned();
    let name = method.rsplit('/').next().unwrap_or_default();
    let mut plan = RequestPlan {
        repeatable: READ_ONLY_PREFIXES.iter().any(|verb| name.starts_with(verb)),
        ..RequestPlan::default()
    };
    let body = request.body().clone();
    let message = single_message(&body)?;
    match method.as_str() {
        READ => plan_read(request, message, &mut plan),
        _ => {
            // The cluster rejects an undecodable message itself.
            let _ = plan_by_method(&method, message, &body, &mut plan);
        }
    }
    Some(plan)
}

fn plan_read(request: &mut Request<Bytes>, message: &[u8], plan: &mut RequestPlan) {
    let Ok(call) = proto::ReadRequest::decode(message) else {
        return;
    };
    if call.request_id.is_empty() {
        let id = proto::ReadRequest {
            request_id: RequestId::next().to_string(),
            ..Default::default()
        };
        let message = [message, &id.encode_to_vec()].concat();
        *request.body_mut() = framed(&message).into();
    }
    let path = call.path.trim_matches('/');
    plan.http_equivalent = Some((Method::GET, format!("/v1/{path}")));
    plan.returns_own_token = paths::returns_own_token(path);
    if paths::is_cacheable(path) {
        plan.cache_body = without_field(message, READ_ID);
    }
}

/// Returns `message` without one field, leaving the other bytes unchanged.
fn without_field(message: &[u8], number: u32) -> Option<Bytes> {
    let (mut rest, mut remaining_fields) = (message, Vec::with_capacity(message.len()));
    while !rest.is_empty() {
        let before = rest;
        let (field_number, kind) = decode_key(&mut rest).ok()?;
        skip_field(kind, field_number, &mut rest, DecodeContext::default()).ok()?;
        let field = before.get(..before.len() - rest.len())?;
        if field_number != number {
            remaining_fields.extend_from_slice(field);
        }
    }
    Some(remaining_fields.into())
}

fn plan_by_method(
    method: &str,
    message: &[u8],
    body: &Bytes,
    plan: &mut RequestPlan,
) -> Result<(), prost::DecodeError> {
    let mut set_request_id = |id: String| plan.repeatable = !id.is_empty();
    let mut set_http_path = |path: &str| {
        plan.http_equivalent = Some((Method::POST, format!("/v1/{}", path.trim_end_matches('/'))))
    };
    match method {
        LOGIN => {
            let call = proto::LoginRequest::decode(message)?;
            set_http_path(&format!("auth/{}", call.path.trim_matches('/')));
            (plan.is_login, plan.cache_body) = (true, Some(body.clone()));
        }
        CREATE_TOKEN => {
            let call = proto::CreateTokenRequest::decode(message)?;
            set_request_id(call.request_id);
            match call.orphan {
                true => set_http_path("auth/token/create-orphan"),
                false => set_http_path(&format!("auth/token/create/{}", call.role)),
            }
            plan.cache_body = without_field(message, CREATE_TOKEN_ID);
        }
        GRANT => {
            let call = proto::GrantLeaseRequest::decode(message)?;
            set_request_id(call.request_id);
            set_http_path(&format!("sys/leases/grant/{}", call.path));
            plan.cache_body = without_field(message, GRANT_ID);
        }
        PATCH => set_request_id(proto::PatchRequest::decode(message)?.request_id),
        MOUNT => set_request_id(proto::MountRequest::decode(message)?.request_id),
        WRITE => {
            let call = proto::WriteRequest::decode(message)?;
            set_request_id(call.request_id);
            let path = call.path.trim_matches('/');
            set_http_path(path);
            if paths::is_cacheable(path) {
                plan.cache_body = without_field(message, WRITE_ID);
            }
            plan.is_login = paths::is_login(path);
            plan.returns_own_token = paths::returns_own_token(path);
            plan.revocation = paths::revocation(path, &call.data);
        }
        LOOKUP_SELF | RENEW_SELF => plan.returns_own_token = true,
        REVOKE_SELF => {
            set_http_path("auth/token/revoke-self");
            plan.revocation = Some(Revocation::OwnToken);
        }
        REVOKE_TOKEN => {
            let token = proto::RevokeTokenRequest::decode(message)?.token;
            set_http_path("auth/token/revoke");
            plan.revocation = Some(Revocation::Token(Secret::new(token)));
        }
        REVOKE_ORPHAN => {
            let token = proto::RevokeOrphanRequest::decode(message)?.token;
            set_http_path("auth/token/revoke-orphan");
            plan.revocation = Some(Revocation::Orphaning(Secret::new(token)));
        }
        REVOKE_ACCESSOR => {
            let accessor = proto::RevokeAccessorRequest::decode(message)?.accessor;
            set_http_path("auth/token/revoke-accessor");
            plan.revocation = Some(Revocation::Accessor(accessor));
        }
        REVOKE_LEASE => {
            let id = proto::RevokeLeaseRequest::decode(message)?.lease_id;
            set_http_path("sys/leases/revoke");
            plan.revocation = Some(Revocation::Lease(id));
        }
        REVOKE_PREFIX => {
            let prefix = proto::RevokePrefixRequest::decode(message)?.prefix;
            set_http_path(&format!("sys/leases/revoke-prefix/{prefix}"));
            plan.revocation = Some(Revocation::Prefix(prefix));
        }
        _ => {}
    }
    Ok(())
}

/// Returns a response's gRPC status.
pub fn response_status(response: &Relayed) -> Option<Status> {
    let trailers = response.trailers.as_ref().and_then(Status::from_header_map);
    trailers.or_else(|| Status::from_header_map(&response.headers))
}

fn proto_seconds(seconds: i64) -> Option<proto::Duration> {
    Some(proto::Duration { seconds, nanos: 0 })
}

fn auth_with_ttl(seconds: i64) -> Option<proto::Auth> {
    Some(proto::Auth {
        lease_duration: proto_seconds(seconds),
        ..Default::default()
    })
}

/// Returns the renewable lease or token in a response.
pub fn lease_info(method: &str, response: &Relayed) -> Option<LeaseInfo> {
    let message = single_message(&response.body)?;
    match method {
        LOGIN => {
            let auth = proto::LoginResponse::decode(message).ok()?.auth?;
            token(auth, |seconds| {
                let auth = auth_with_ttl(seconds);
                let ttl_override = proto::LoginResponse {
                    auth,
                    ..Default::default()
                };
                ttl_override.encode_to_vec()
            })
        }
        CREATE_TOKEN => {
            let auth = proto::CreateTokenResponse::decode(message).ok()?.auth?;
            token(auth, |seconds| {
                let auth = auth_with_ttl(seconds);
                proto::CreateTokenResponse { auth }.encode_to_vec()
            })
        }
        READ => {
            let response = proto::ReadResponse::decode(message).ok()?;
            let ttl = (response.renewable, response.lease_duration);
            lease(response.lease_id, ttl, |seconds| {
                let ttl_override = proto::ReadResponse {
                    lease_duration: proto_seconds(seconds),
                    ..Default::default()
                };
                ttl_override.encode_to_vec()
            })
        }
        WRITE => {
            let response = proto::WriteResponse::decode(message).ok()?;
            if let Some(auth) = response.auth {
                return token(auth, |seconds| {
                    let ttl_override = proto::WriteResponse {
                        auth: auth_with_ttl(seconds),
                        ..Default::default()
                    };
                    ttl_override.encode_to_vec()
                });
            }
            let ttl = (response.renewable, response.lease_duration);
            lease(response.lease_id, ttl, |seconds| {
                let ttl_override = proto::WriteResponse {
                    lease_duration: proto_seconds(seconds),
                    ..Default::default()
                };
                ttl_override.encode_to_vec()
            })
        }
        GRANT => {
            let response = proto::GrantLeaseResponse::decode(message).ok()?;
            let ttl = (response.renewable, response.lease_duration);
            lease(response.lease_id, ttl, |seconds| {
                let remaining = Duration::from_secs(u64::try_from(seconds).unwrap_or_default());
                let ttl_override = proto::GrantLeaseResponse {
                    lease_duration: proto_seconds(seconds),
                    expire_time: (SystemTime::now().checked_add(remaining)).map(Into::into),
                    ..Default::default()
                };
                ttl_override.encode_to_vec()
            })
        }
        _ => None,
    }
}

fn positive_ttl(duration: Option<proto::Duration>) -> Option<Duration> {
    let seconds = u64::try_from(duration?.seconds).ok()?;
    (seconds > 0).then(|| Duration::from_secs(seconds))
}

fn lease(
    id: String,
    (renewable, duration): (bool, Option<proto::Duration>),
    ttl_override: fn(i64) -> Vec<u8>,
) -> Option<LeaseInfo> {
    let ttl = positive_ttl(duration).filter(|_| renewable && !id.is_empty())?;
    Some(LeaseInfo {
        leased: Leased::Lease { id },
        ttl,
        renewable: true,
        ttl_location: TtlLocation::Message(ttl_override),
    })
}

fn token(auth: proto::Auth, ttl_override: fn(i64) -> Vec<u8>) -> Option<LeaseInfo> {
    let is_cacheable = auth.renewable && !auth.accessor.is_empty() && !auth.client_token.is_empty();
    // Renewals would consume a use-limited token's uses.
    let ttl =
        positive_ttl(auth.lease_duration).filter(|_| is_cacheable && auth.num_uses.is_none())?;
    Some(LeaseInfo {
        leased: Leased::Token {
            token: Secret::new(auth.client_token),
            accessor: auth.accessor,
            is_orphan: auth.orphan,
        },
        ttl,
        renewable: true,
        ttl_location: TtlLocation::Message(ttl_override),
    })
}

/// Removes the agent's token and accessor from a response, which callers must not see.
pub fn redact_token(method: &str, response: &mut Relayed) {
    let redacted =
        single_message(&response.body).and_then(|message| redact_message(method, message));
    if let Some(message) = redacted {
        response.body = framed(&message).into();
    }
}

fn redact_message(method: &str, message: &[u8]) -> Option<Vec<u8>> {
    let redact_auth = |auth: &mut Option<proto::Auth>| {
        if let Some(auth) = auth {
            auth.client_token.clear();
            auth.accessor.clear();
        }
    };
    let redact_data = |data: &mut Vec<u8>| {
        if serde_json::from_slice::<Value>(data).is_ok() {
            *data = redact_json(data).unwrap_or_default();
        }
    };
    Some(match method {
        LOOKUP_SELF => {
            let mut response = proto::LookupSelfResponse::decode(message).ok()?;
            if let Some(token) = &mut response.token {
                token.id.clear();
                token.accessor.clear();
            }
            response.encode_to_vec()
        }
        RENEW_SELF => {
            let mut response = proto::RenewSelfResponse::decode(message).ok()?;
            redact_auth(&mut response.auth);
            response.encode_to_vec()
        }
        READ => {
            let mut response = proto::ReadResponse::decode(message).ok()?;
            redact_data(&mut response.data);
            response.encode_to_vec()
        }
        WRITE => {
            let mut response = proto::WriteResponse::decode(message).ok()?;
            redact_auth(&mut response.auth);
            redact_data(&mut response.data);
            response.encode_to_vec()
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use http::{HeaderMap, StatusCode};

    use super::*;
    use crate::cache::response::CachedResponse;

    fn call<R: Rpc>(message: &R) -> Request<Bytes> {
        let body = framed(&message.encode_to_vec());
        Request::builder().uri(R::METHOD).body(body.into()).unwrap()
    }

    fn plan_for_read(path: &str, request_id: &str) -> (RequestPlan, Request<Bytes>) {
        let mut request = call(&proto::ReadRequest {
            path: path.into(),
            request_id: request_id.into(),
            ..Default::default()
        });
        (plan(&mut request).unwrap(), request)
    }

    #[test]
    fn read_cache_key_ignores_request_id() {
        let (one, sent) = plan_for_read("database/creds/a", "1");
        assert_eq!(
            one.cache_body,
            plan_for_read("database/creds/a", "2").0.cache_body
        );
        assert_ne!(
            one.cache_body,
            plan_for_read("database/creds/b", "1").0.cache_body
        );
        assert!(one.repeatable);
        assert_eq!(sent.body(), plan_for_read("database/creds/a", "1").1.body());
        // A read without an ID gets one.
        let (none, sent) = plan_for_read("database/creds/a", "");
        assert_eq!(none.cache_body, one.cache_body);
        let sent = proto::ReadRequest::decode(single_message(sent.body()).unwrap()).unwrap();
        assert!(!sent.request_id.is_empty() && sent.path == "database/creds/a");
    }

    #[test]
    fn write_cache_key_ignores_request_id() {
        let keys = |id: &str, name: &str| {
            let calls = [
                call(&proto::CreateTokenRequest {
                    request_id: id.into(),
                    role: name.into(),
                    ..Default::default()
                }),
                call(&proto::GrantLeaseRequest {
                    request_id: id.into(),
                    path: name.into(),
                    ..Default::default()
                }),
                call(&proto::WriteRequest {
                    request_id: id.into(),
                    path: name.into(),
                    ..Default::default()
                }),
            ];
            calls.map(|mut call| plan(&mut call).unwrap().cache_body.unwrap())
        };
        assert_eq!(keys("1", "a"), keys("2", "a"));
        for (one, other) in keys("1", "a").into_iter().zip(keys("1", "b")) {
            assert_ne!(one, other);
        }
    }

    #[test]
    fn writes_are_repeatable_only_with_a_request_id() {
        let is_repeatable = |request_id: &str| {
            let message = proto::CreateTokenRequest {
                request_id: request_id.into(),
                ..Default::default()
            };
            plan(&mut call(&message)).unwrap().repeatable
        };
        assert!(is_repeatable("1") && !is_repeatable(""));
        let login = plan(&mut call(&proto::LoginRequest::default()));
        let list = plan(&mut call(&proto::ListLeasesRequest::default()));
        let renewal = plan(&mut call(&proto::RenewSelfRequest::default()));
        assert!(!login.unwrap().repeatable && list.unwrap().repeatable);
        assert!(!renewal.unwrap().repeatable);
    }

    fn relayed(message: &impl Message) -> Relayed {
        Relayed {
            status: StatusCode::OK,
            headers: HeaderMap::new(),
            body: framed(&message.encode_to_vec()).into(),
            trailers: None,
            rest: None,
        }
    }

    #[test]
    fn cache_hit_changes_only_the_ttl() {
        let response = relayed(&proto::LoginResponse {
            auth: Some(proto::Auth {
                client_token: "t".into(),
                accessor: "a".into(),
                renewable: true,
                policies: vec!["p".into()],
                lease_duration: proto_seconds(3600),
                ..Default::default()
            }),
            warnings: vec!["w".into()],
        });
        let info = lease_info(LOGIN, &response).unwrap();
        assert_eq!(info.ttl, Duration::from_secs(3600));
        let cached =
            CachedResponse::new(&response, info.ttl_location).to_response(Duration::from_secs(7));
        let cached = proto::LoginResponse::decode(single_message(&cached.body).unwrap()).unwrap();
        let auth = cached.auth.unwrap();
        assert_eq!(auth.lease_duration, proto_seconds(7));
        assert_eq!((auth.policies.len(), cached.warnings.len()), (1, 1));
        assert_eq!(auth.client_token, "t");
    }

    #[test]
    fn agent_token_is_redacted() {
        let mut response = relayed(&proto::LookupSelfResponse {
            token: Some(proto::TokenInfo {
                id: "canary".into(),
                accessor: "canary".into(),
                path: "p".into(),
                ..Default::default()
            }),
        });
        redact_token(LOOKUP_SELF, &mut response);
        let text = String::from_utf8_lossy(&response.body);
        assert!(!text.contains("canary") && text.contains('p'));
    }

    #[test]
    fn uninspectable_body_is_not_forwarded() {
        for body in [&[1, 0, 0, 0, 0][..], &[0, 0, 0, 0, 0, 0, 0, 0, 0, 0], &[]] {
            let mut request = call(&proto::LookupSelfRequest::default());
            assert!(plan(&mut request).is_some());
            *request.body_mut() = Bytes::from_static(body);
            assert!(plan(&mut request).is_none(), "{body:?}");
        }
    }

    #[test]
    fn streams_are_not_unary_methods() {
        let unary = unary_methods();
        assert!(unary.contains(READ) && unary.contains(LOGIN));
        assert!(!unary.contains(proto::WatchRequest::METHOD));
        assert!(!unary.contains(proto::KeepAliveRequest::METHOD));
    }
}
