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

use super::http::json_without_token;
use super::paths;
use super::plan::Plan;
use crate::cache::Ends;
use crate::cache::kept::{Found, Held, LifeAt, PREFIX_BYTES, framed};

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
const READING: [&str; 6] = ["Count", "Get", "List", "Lookup", "Read", "Scan"];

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
fn message_of(body: &Bytes) -> Option<&[u8]> {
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
pub fn plan(request: &mut Request<Bytes>) -> Option<Plan> {
    let method = request.uri().path().to_owned();
    let name = method.rsplit('/').next().unwrap_or_default();
    let mut plan = Plan {
        repeatable: READING.iter().any(|verb| name.starts_with(verb)),
        ..Plan::default()
    };
    let body = request.body().clone();
    let message = message_of(&body)?;
    match method.as_str() {
        READ => read(request, message, &mut plan),
        _ => {
            // The cluster rejects an undecodable message itself.
            let _ = look(&method, message, &body, &mut plan);
        }
    }
    Some(plan)
}

fn read(request: &mut Request<Bytes>, message: &[u8], plan: &mut Plan) {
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
    plan.over_http = Some((Method::GET, format!("/v1/{path}")));
    plan.tells_own_token = paths::tells_own_token(path);
    if paths::may_be_kept(path) {
        plan.kept_by = without_field(message, READ_ID);
    }
}

/// Returns `message` without one field, leaving the other bytes unchanged.
fn without_field(message: &[u8], number: u32) -> Option<Bytes> {
    let (mut rest, mut kept) = (message, Vec::with_capacity(message.len()));
    while !rest.is_empty() {
        let before = rest;
        let (found, kind) = decode_key(&mut rest).ok()?;
        skip_field(kind, found, &mut rest, DecodeContext::default()).ok()?;
        let field = before.get(..before.len() - rest.len())?;
        if found != number {
            kept.extend_from_slice(field);
        }
    }
    Some(kept.into())
}

fn look(
    method: &str,
    message: &[u8],
    body: &Bytes,
    plan: &mut Plan,
) -> Result<(), prost::DecodeError> {
    let mut under = |id: String| plan.repeatable = !id.is_empty();
    let mut posts = |path: &str| {
        plan.over_http = Some((Method::POST, format!("/v1/{}", path.trim_end_matches('/'))))
    };
    match method {
        LOGIN => {
            let call = proto::LoginRequest::decode(message)?;
            posts(&format!("auth/{}", call.path.trim_matches('/')));
            (plan.is_login, plan.kept_by) = (true, Some(body.clone()));
        }
        CREATE_TOKEN => {
            let call = proto::CreateTokenRequest::decode(message)?;
            under(call.request_id);
            match call.orphan {
                true => posts("auth/token/create-orphan"),
                false => posts(&format!("auth/token/create/{}", call.role)),
            }
            plan.kept_by = without_field(message, CREATE_TOKEN_ID);
        }
        GRANT => {
            let call = proto::GrantLeaseRequest::decode(message)?;
            under(call.request_id);
            posts(&format!("sys/leases/grant/{}", call.path));
            plan.kept_by = without_field(message, GRANT_ID);
        }
        PATCH => under(proto::PatchRequest::decode(message)?.request_id),
        MOUNT => under(proto::MountRequest::decode(message)?.request_id),
        WRITE => {
            let call = proto::WriteRequest::decode(message)?;
            under(call.request_id);
            let path = call.path.trim_matches('/');
            posts(path);
            if paths::may_be_kept(path) {
                plan.kept_by = without_field(message, WRITE_ID);
            }
            plan.is_login = paths::is_login(path);
            plan.tells_own_token = paths::tells_own_token(path);
            plan.ends = paths::ends(path, &call.data);
        }
        LOOKUP_SELF | RENEW_SELF => plan.tells_own_token = true,
        REVOKE_SELF => {
            posts("auth/token/revoke-self");
            plan.ends = Some(Ends::OwnToken);
        }
        REVOKE_TOKEN => {
            let token = proto::RevokeTokenRequest::decode(message)?.token;
            posts("auth/token/revoke");
            plan.ends = Some(Ends::Token(Secret::new(token)));
        }
        REVOKE_ORPHAN => {
            let token = proto::RevokeOrphanRequest::decode(message)?.token;
            posts("auth/token/revoke-orphan");
            plan.ends = Some(Ends::Orphaning(Secret::new(token)));
        }
        REVOKE_ACCESSOR => {
            let accessor = proto::RevokeAccessorRequest::decode(message)?.accessor;
            posts("auth/token/revoke-accessor");
            plan.ends = Some(Ends::Accessor(accessor));
        }
        REVOKE_LEASE => {
            let id = proto::RevokeLeaseRequest::decode(message)?.lease_id;
            posts("sys/leases/revoke");
            plan.ends = Some(Ends::Lease(id));
        }
        REVOKE_PREFIX => {
            let prefix = proto::RevokePrefixRequest::decode(message)?.prefix;
            posts(&format!("sys/leases/revoke-prefix/{prefix}"));
            plan.ends = Some(Ends::Prefix(prefix));
        }
        _ => {}
    }
    Ok(())
}

/// Returns a response's gRPC status.
pub fn status_of(answer: &Relayed) -> Option<Status> {
    let trailers = answer.trailers.as_ref().and_then(Status::from_header_map);
    trailers.or_else(|| Status::from_header_map(&answer.headers))
}

fn lasting(seconds: i64) -> Option<proto::Duration> {
    Some(proto::Duration { seconds, nanos: 0 })
}

fn auth_with(seconds: i64) -> Option<proto::Auth> {
    Some(proto::Auth {
        lease_duration: lasting(seconds),
        ..Default::default()
    })
}

/// Returns the renewable lease or token in a response.
pub fn found(method: &str, answer: &Relayed) -> Option<Found> {
    let message = message_of(&answer.body)?;
    match method {
        LOGIN => {
            let auth = proto::LoginResponse::decode(message).ok()?.auth?;
            token(auth, |seconds| {
                let auth = auth_with(seconds);
                let said = proto::LoginResponse {
                    auth,
                    ..Default::default()
                };
                said.encode_to_vec()
            })
        }
        CREATE_TOKEN => {
            let auth = proto::CreateTokenResponse::decode(message).ok()?.auth?;
            token(auth, |seconds| {
                let auth = auth_with(seconds);
                proto::CreateTokenResponse { auth }.encode_to_vec()
            })
        }
        READ => {
            let answer = proto::ReadResponse::decode(message).ok()?;
            let life = (answer.renewable, answer.lease_duration);
            lease(answer.lease_id, life, |seconds| {
                let said = proto::ReadResponse {
                    lease_duration: lasting(seconds),
                    ..Default::default()
                };
                said.encode_to_vec()
            })
        }
        WRITE => {
            let answer = proto::WriteResponse::decode(message).ok()?;
            if let Some(auth) = answer.auth {
                return token(auth, |seconds| {
                    let said = proto::WriteResponse {
                        auth: auth_with(seconds),
                        ..Default::default()
                    };
                    said.encode_to_vec()
                });
            }
            let life = (answer.renewable, answer.lease_duration);
            lease(answer.lease_id, life, |seconds| {
                let said = proto::WriteResponse {
                    lease_duration: lasting(seconds),
                    ..Default::default()
                };
                said.encode_to_vec()
            })
        }
        GRANT => {
            let answer = proto::GrantLeaseResponse::decode(message).ok()?;
            let life = (answer.renewable, answer.lease_duration);
            lease(answer.lease_id, life, |seconds| {
                let left = Duration::from_secs(u64::try_from(seconds).unwrap_or_default());
                let said = proto::GrantLeaseResponse {
                    lease_duration: lasting(seconds),
                    expire_time: (SystemTime::now().checked_add(left)).map(Into::into),
                    ..Default::default()
                };
                said.encode_to_vec()
            })
        }
        _ => None,
    }
}

fn life_of(duration: Option<proto::Duration>) -> Option<Duration> {
    let seconds = u64::try_from(duration?.seconds).ok()?;
    (seconds > 0).then(|| Duration::from_secs(seconds))
}

fn lease(
    id: String,
    (renewable, duration): (bool, Option<proto::Duration>),
    said: fn(i64) -> Vec<u8>,
) -> Option<Found> {
    let life = life_of(duration).filter(|_| renewable && !id.is_empty())?;
    Some(Found {
        held: Held::Lease { id },
        life,
        renewable: true,
        life_at: LifeAt::Message(said),
    })
}

fn token(auth: proto::Auth, said: fn(i64) -> Vec<u8>) -> Option<Found> {
    let is_kept = auth.renewable && !auth.accessor.is_empty() && !auth.client_token.is_empty();
    // Renewals would consume a use-limited token's uses.
    let life = life_of(auth.lease_duration).filter(|_| is_kept && auth.num_uses.is_none())?;
    Some(Found {
        held: Held::Token {
            token: Secret::new(auth.client_token),
            accessor: auth.accessor,
            is_orphan: auth.orphan,
        },
        life,
        renewable: true,
        life_at: LifeAt::Message(said),
    })
}

/// Removes the agent's token and accessor from a response, which callers must not see.
pub fn without_token(method: &str, answer: &mut Relayed) {
    let hidden = message_of(&answer.body).and_then(|message| hide(method, message));
    if let Some(message) = hidden {
        answer.body = framed(&message).into();
    }
}

fn hide(method: &str, message: &[u8]) -> Option<Vec<u8>> {
    let of_auth = |auth: &mut Option<proto::Auth>| {
        if let Some(auth) = auth {
            auth.client_token.clear();
            auth.accessor.clear();
        }
    };
    let of_data = |data: &mut Vec<u8>| {
        if serde_json::from_slice::<Value>(data).is_ok() {
            *data = json_without_token(data).unwrap_or_default();
        }
    };
    Some(match method {
        LOOKUP_SELF => {
            let mut answer = proto::LookupSelfResponse::decode(message).ok()?;
            if let Some(token) = &mut answer.token {
                token.id.clear();
                token.accessor.clear();
            }
            answer.encode_to_vec()
        }
        RENEW_SELF => {
            let mut answer = proto::RenewSelfResponse::decode(message).ok()?;
            of_auth(&mut answer.auth);
            answer.encode_to_vec()
        }
        READ => {
            let mut answer = proto::ReadResponse::decode(message).ok()?;
            of_data(&mut answer.data);
            answer.encode_to_vec()
        }
        WRITE => {
            let mut answer = proto::WriteResponse::decode(message).ok()?;
            of_auth(&mut answer.auth);
            of_data(&mut answer.data);
            answer.encode_to_vec()
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use http::{HeaderMap, StatusCode};

    use super::*;
    use crate::cache::kept::Kept;

    fn call<R: Rpc>(message: &R) -> Request<Bytes> {
        let body = framed(&message.encode_to_vec());
        Request::builder().uri(R::METHOD).body(body.into()).unwrap()
    }

    fn read_of(path: &str, request_id: &str) -> (Plan, Request<Bytes>) {
        let mut request = call(&proto::ReadRequest {
            path: path.into(),
            request_id: request_id.into(),
            ..Default::default()
        });
        (plan(&mut request).unwrap(), request)
    }

    #[test]
    fn reads_that_differ_in_their_ids_are_one() {
        let (one, sent) = read_of("database/creds/a", "1");
        assert_eq!(one.kept_by, read_of("database/creds/a", "2").0.kept_by);
        assert_ne!(one.kept_by, read_of("database/creds/b", "1").0.kept_by);
        assert!(one.repeatable);
        assert_eq!(sent.body(), read_of("database/creds/a", "1").1.body());
        // A read without an ID gets one.
        let (none, sent) = read_of("database/creds/a", "");
        assert_eq!(none.kept_by, one.kept_by);
        let sent = proto::ReadRequest::decode(message_of(sent.body()).unwrap()).unwrap();
        assert!(!sent.request_id.is_empty() && sent.path == "database/creds/a");
    }

    #[test]
    fn writes_that_differ_in_their_ids_are_one() {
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
            calls.map(|mut call| plan(&mut call).unwrap().kept_by.unwrap())
        };
        assert_eq!(keys("1", "a"), keys("2", "a"));
        for (one, other) in keys("1", "a").into_iter().zip(keys("1", "b")) {
            assert_ne!(one, other);
        }
    }

    #[test]
    fn changes_are_repeatable_by_their_ids() {
        let of = |request_id: &str| {
            let message = proto::CreateTokenRequest {
                request_id: request_id.into(),
                ..Default::default()
            };
            plan(&mut call(&message)).unwrap().repeatable
        };
        assert!(of("1") && !of(""));
        let login = plan(&mut call(&proto::LoginRequest::default()));
        let list = plan(&mut call(&proto::ListLeasesRequest::default()));
        let renewal = plan(&mut call(&proto::RenewSelfRequest::default()));
        assert!(!login.unwrap().repeatable && list.unwrap().repeatable);
        assert!(!renewal.unwrap().repeatable);
    }

    fn answer(message: &impl Message) -> Relayed {
        Relayed {
            status: StatusCode::OK,
            headers: HeaderMap::new(),
            body: framed(&message.encode_to_vec()).into(),
            trailers: None,
            rest: None,
        }
    }

    #[test]
    fn a_hit_says_what_is_left_and_nothing_else_changes() {
        let answer = answer(&proto::LoginResponse {
            auth: Some(proto::Auth {
                client_token: "t".into(),
                accessor: "a".into(),
                renewable: true,
                policies: vec!["p".into()],
                lease_duration: lasting(3600),
                ..Default::default()
            }),
            warnings: vec!["w".into()],
        });
        let found = found(LOGIN, &answer).unwrap();
        assert_eq!(found.life, Duration::from_secs(3600));
        let again = Kept::new(&answer, found.life_at).answer(Duration::from_secs(7));
        let again = proto::LoginResponse::decode(message_of(&again.body).unwrap()).unwrap();
        let auth = again.auth.unwrap();
        assert_eq!(auth.lease_duration, lasting(7));
        assert_eq!((auth.policies.len(), again.warnings.len()), (1, 1));
        assert_eq!(auth.client_token, "t");
    }

    #[test]
    fn the_token_of_the_agent_is_not_shown() {
        let mut answer = answer(&proto::LookupSelfResponse {
            token: Some(proto::TokenInfo {
                id: "canary".into(),
                accessor: "canary".into(),
                path: "p".into(),
                ..Default::default()
            }),
        });
        without_token(LOOKUP_SELF, &mut answer);
        let text = String::from_utf8_lossy(&answer.body);
        assert!(!text.contains("canary") && text.contains('p'));
    }

    #[test]
    fn what_cannot_be_looked_into_is_not_passed_on() {
        for body in [&[1, 0, 0, 0, 0][..], &[0, 0, 0, 0, 0, 0, 0, 0, 0, 0], &[]] {
            let mut request = call(&proto::LookupSelfRequest::default());
            assert!(plan(&mut request).is_some());
            *request.body_mut() = Bytes::from_static(body);
            assert!(plan(&mut request).is_none(), "{body:?}");
        }
    }

    #[test]
    fn streams_are_no_unary_methods() {
        let unary = unary_methods();
        assert!(unary.contains(READ) && unary.contains(LOGIN));
        assert!(!unary.contains(proto::WatchRequest::METHOD));
        assert!(!unary.contains(proto::KeepAliveRequest::METHOD));
    }
}
