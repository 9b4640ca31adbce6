//! Classifies a gRPC request: its cache key, whether it can be repeated, and what it revokes.

use bytes::Bytes;
use http::{Method, Request};
use prost::Message;
use tenure_client::{Secret, proto};
use tenure_edge::listen::RequestId;

use super::message::{
    CREATE_TOKEN, DELETE, DELETE_NAMESPACE, GRANT, LOGIN, LOOKUP_SELF, MOUNT, PATCH, READ,
    RENEW_LEASE, RENEW_SELF, REVOKE_ACCESSOR, REVOKE_LEASE, REVOKE_ORPHAN, REVOKE_PREFIX,
    REVOKE_SELF, REVOKE_TOKEN, WRITE, single_message, without_field,
};
use super::typed::plan_typed;
use crate::cache::Revocation;
use crate::cache::response::framed;
use crate::proxy::paths;
use crate::proxy::plan::RequestPlan;

/// Field numbers of `request_id` in cacheable requests. It differs per call, so it is excluded from
/// the cache key.
const READ_REQUEST_ID_FIELD: u32 = 3;
const WRITE_REQUEST_ID_FIELD: u32 = 3;
const GRANT_REQUEST_ID_FIELD: u32 = 5;
const CREATE_TOKEN_REQUEST_ID_FIELD: u32 = 13;

/// Inspects a call, and adds a request ID to a read that lacks one, since reads can create leases.
/// Returns `None` unless the body is one uncompressed message, because the cluster might accept a
/// body that the proxy cannot inspect.
pub fn plan(request: &mut Request<Bytes>) -> Option<RequestPlan> {
    let method = request.uri().path().to_owned();
    let mut plan = RequestPlan {
        repeatable: proto::IDEMPOTENT_METHODS.contains(&method.as_str()),
        ..RequestPlan::default()
    };
    let body = request.body().clone();
    let message = single_message(&body)?;
    match method.as_str() {
        READ => plan_read(request, message, &mut plan),
        _ => {
            // The cluster rejects an undecodable message itself.
            let _ = plan_by_method(&method, message, &body, &mut plan);
            let _ = plan_typed(request, message, &mut plan);
        }
    }
    Some(plan)
}

/// Returns the `KeepAlive` message in a frame of a request body. The listener has put each message
/// into a frame of its own, uncompressed.
pub fn keep_alive_message(frame: &Bytes) -> Option<proto::KeepAliveRequest> {
    proto::KeepAliveRequest::decode(single_message(frame)?).ok()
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
    plan.repeatable = true;

    let path = call.path.trim_matches('/');
    plan.http_equivalent = Some((Method::GET, format!("/v1/{path}")));
    plan.returns_own_token = paths::returns_own_token(path);
    if paths::is_cacheable(path) {
        plan.cache_body = without_field(message, READ_REQUEST_ID_FIELD);
    }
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
            if call.orphan {
                set_http_path("auth/token/create-orphan");
            } else {
                set_http_path(&format!("auth/token/create/{}", call.role));
            }
            plan.cache_body = without_field(message, CREATE_TOKEN_REQUEST_ID_FIELD);
        }
        GRANT => {
            let call = proto::GrantLeaseRequest::decode(message)?;
            set_request_id(call.request_id);
            set_http_path(&format!("sys/leases/grant/{}", call.path));
            plan.cache_body = without_field(message, GRANT_REQUEST_ID_FIELD);
            plan.is_grant = true;
        }
        RENEW_LEASE => {
            plan.renewed_leases = vec![proto::RenewLeaseRequest::decode(message)?.lease_id];
        }
        PATCH => set_request_id(proto::PatchRequest::decode(message)?.request_id),
        MOUNT => set_request_id(proto::MountRequest::decode(message)?.request_id),
        WRITE => {
            let call = proto::WriteRequest::decode(message)?;
            set_request_id(call.request_id);
            let path = call.path.trim_matches('/');
            set_http_path(path);
            if paths::is_cacheable(path) {
                plan.cache_body = without_field(message, WRITE_REQUEST_ID_FIELD);
            }
            plan.repeatable |= paths::is_repeatable_revocation(path);
            plan.is_login = paths::is_login(path);
            plan.is_grant = paths::is_grant(path);
            plan.renewed_leases = paths::renewed_leases(path, &call.data);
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
            plan.revocation = Some(Revocation::Prefix {
                namespace: String::new(),
                prefix,
            });
        }
        DELETE => {
            let path = proto::DeleteRequest::decode(message)?.path;
            plan.revocation = paths::deletion(path.trim_matches('/'));
        }
        DELETE_NAMESPACE => {
            let name = proto::DeleteNamespaceRequest::decode(message)?.name;
            plan.revocation = Some(Revocation::Namespace(format!(
                "{}/",
                name.trim_matches('/')
            )));
        }
        _ => {}
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use tenure_client::proto::Rpc;

    use super::*;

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
    fn writes_are_repeatable_only_if_idempotent_or_with_a_request_id() {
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
        assert!(!login.unwrap().repeatable && list.unwrap().repeatable);

        let write = |path: &str| proto::WriteRequest {
            path: path.into(),
            ..Default::default()
        };
        for (mut request, expected) in [
            (call(&write("auth/token/revoke")), true),
            (call(&write("kv/auth/token/revoke")), false),
            (call(&proto::RenewSelfRequest::default()), true),
            (call(&proto::RevokeTokenRequest::default()), true),
            (call(&proto::RevokeAccessorRequest::default()), true),
            (call(&proto::RevokeOrphanRequest::default()), false),
            (call(&proto::RevokePrefixRequest::default()), false),
        ] {
            let repeatable = plan(&mut request).unwrap().repeatable;
            assert_eq!(repeatable, expected, "{}", request.uri());
        }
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
}
