//! Reads the status, lease or token of a gRPC response, and removes the agent's token from it.

use std::time::{Duration, SystemTime};

use http::{HeaderMap, HeaderValue, StatusCode, header::CONTENT_TYPE};
use prost::Message;
use serde_json::Value;
use tenure_client::{Relayed, Secret, proto};
use tonic::Status;

use super::message::{
    CREATE_TOKEN, GRANT, ISSUE_AWS, ISSUE_DATABASE, LOGIN, LOOKUP_SELF, READ, RENEW_SELF, WRITE,
    single_message,
};
use crate::cache::response::{LeaseInfo, Leased, TtlLocation, framed};
use crate::proxy::http::redact_json;

/// Returns a successful response with an encoded message.
pub fn success(message: &[u8]) -> Relayed {
    let content_type = (CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    let ok = (Status::GRPC_STATUS, HeaderValue::from_static("0"));

    Relayed {
        status: StatusCode::OK,
        headers: HeaderMap::from_iter([content_type]),
        body: framed(message).into(),
        trailers: Some(HeaderMap::from_iter([ok])),
        rest: None,
    }
}

/// Returns a response's gRPC status.
pub fn response_status(response: &Relayed) -> Option<Status> {
    response
        .trailers
        .as_ref()
        .and_then(Status::from_header_map)
        .or_else(|| Status::from_header_map(&response.headers))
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

fn lease_with_ttl(seconds: i64) -> Option<proto::CredentialLease> {
    Some(proto::CredentialLease {
        lease_duration: proto_seconds(seconds),
        ..Default::default()
    })
}

/// Returns the renewable lease or token in a response.
pub fn lease_info(method: &str, response: &Relayed) -> Option<LeaseInfo> {
    let message = single_message(&response.body)?;

    match method {
        // The typed logins, such as `LoginAppRole`, respond with the same fields.
        _ if method.starts_with(LOGIN) => {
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
        ISSUE_DATABASE => {
            let response = proto::IssueDatabaseCredentialResponse::decode(message).ok()?;
            credential_lease(response.lease?, |seconds| {
                let ttl_override = proto::IssueDatabaseCredentialResponse {
                    lease: lease_with_ttl(seconds),
                    ..Default::default()
                };
                ttl_override.encode_to_vec()
            })
        }
        ISSUE_AWS => {
            let response = proto::IssueAwsCredentialResponse::decode(message).ok()?;
            credential_lease(response.lease?, |seconds| {
                let ttl_override = proto::IssueAwsCredentialResponse {
                    lease: lease_with_ttl(seconds),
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
                    expire_time: SystemTime::now().checked_add(remaining).map(Into::into),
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

fn credential_lease(
    found: proto::CredentialLease,
    ttl_override: fn(i64) -> Vec<u8>,
) -> Option<LeaseInfo> {
    lease(
        found.lease_id,
        (found.renewable, found.lease_duration),
        ttl_override,
    )
}

/// Returns a copy of a response for the cache, if it must differ. The agent renews the lease's
/// token, so a cached `token_expire_time` would soon be too early.
pub fn without_token_expiry(method: &str, response: &Relayed) -> Option<Relayed> {
    fn clear<M: Message + Default>(
        message: &[u8],
        take: fn(&mut M) -> Option<prost_types::Timestamp>,
    ) -> Option<Vec<u8>> {
        let mut decoded = M::decode(message).ok()?;
        take(&mut decoded).map(|_| decoded.encode_to_vec())
    }

    let message = single_message(&response.body)?;
    let message = match method {
        READ => clear::<proto::ReadResponse>(message, |read| read.token_expire_time.take()),
        WRITE => clear::<proto::WriteResponse>(message, |write| write.token_expire_time.take()),
        GRANT => {
            clear::<proto::GrantLeaseResponse>(message, |grant| grant.token_expire_time.take())
        }
        ISSUE_DATABASE => clear::<proto::IssueDatabaseCredentialResponse>(message, |issued| {
            issued.lease.as_mut()?.token_expire_time.take()
        }),
        ISSUE_AWS => clear::<proto::IssueAwsCredentialResponse>(message, |issued| {
            issued.lease.as_mut()?.token_expire_time.take()
        }),
        _ => None,
    }?;

    Some(Relayed {
        status: response.status,
        headers: response.headers.clone(),
        body: framed(&message).into(),
        trailers: response.trailers.clone(),
        rest: None,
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
    use super::*;
    use crate::cache::response::CachedResponse;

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
    fn cached_credential_has_the_remaining_ttl_and_no_token_expiry() {
        let issued = |seconds, token_expire_time| proto::IssueDatabaseCredentialResponse {
            password: "p".into(),
            lease: Some(proto::CredentialLease {
                lease_id: "l".into(),
                lease_duration: proto_seconds(seconds),
                renewable: true,
                token_expire_time,
            }),
            ..Default::default()
        };
        let response = relayed(&issued(3600, Some(SystemTime::now().into())));
        let info = lease_info(ISSUE_DATABASE, &response).unwrap();
        let copy = without_token_expiry(ISSUE_DATABASE, &response).unwrap();
        let cached =
            CachedResponse::new(&copy, info.ttl_location).to_response(Duration::from_secs(7));
        assert_eq!(
            Message::decode(single_message(&cached.body).unwrap()),
            Ok(issued(7, None))
        );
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
}
