//! Classifies the typed calls, so that their tokens and leases are cached, renewed and evicted like
//! those of the equivalent generic calls.

use bytes::Bytes;
use http::{Method, Request};
use prost::Message;
use tenure_client::proto::{self, Rpc};
use tenure_edge::listen::RequestId;

use super::message::{ISSUE_AWS, ISSUE_DATABASE, without_field};
use crate::cache::response::framed;
use crate::proxy::plan::RequestPlan;

/// Field numbers of `request_id`.
const DATABASE_REQUEST_ID_FIELD: u32 = 3;
const AWS_REQUEST_ID_FIELD: u32 = 8;

/// Fills in `plan` for a typed call that creates a token or a lease, or writes a secret. Leaves it
/// unchanged for any other call.
pub(super) fn plan_typed(
    request: &mut Request<Bytes>,
    message: &[u8],
    plan: &mut RequestPlan,
) -> Result<(), prost::DecodeError> {
    macro_rules! login {
        ($request:ident, $default_mount:literal) => {{
            let call = proto::$request::decode(message)?;
            let path = format!("/v1/auth/{}/login", mount_or(&call.mount, $default_mount));
            plan.http_equivalent = Some((Method::POST, path));
            (plan.is_login, plan.cache_body) = (true, Some(request.body().clone()));
        }};
    }

    macro_rules! kv_write {
        ($request:ident) => {
            plan.repeatable = !proto::$request::decode(message)?.request_id.is_empty()
        };
    }

    match request.uri().path() {
        proto::LoginAppRoleRequest::METHOD => login!(LoginAppRoleRequest, "approle"),
        proto::LoginCertRequest::METHOD => login!(LoginCertRequest, "cert"),
        proto::LoginKubernetesRequest::METHOD => login!(LoginKubernetesRequest, "kubernetes"),
        proto::LoginGithubRequest::METHOD => login!(LoginGithubRequest, "github"),
        proto::LoginAwsRequest::METHOD => login!(LoginAwsRequest, "aws"),
        proto::LoginJwtRequest::METHOD => login!(LoginJwtRequest, "jwt"),
        proto::LoginUserpassRequest::METHOD => {
            login!(LoginUserpassRequest, "userpass");
            if let Some((_, path)) = &mut plan.http_equivalent {
                *path = format!(
                    "{path}/{}",
                    proto::LoginUserpassRequest::decode(message)?.username
                );
            }
        }
        ISSUE_DATABASE => {
            let call = proto::IssueDatabaseCredentialRequest::decode(message)?;
            let path = format!(
                "/v1/{}/creds/{}",
                mount_or(&call.mount, "database"),
                call.role
            );
            plan.http_equivalent = Some((Method::GET, path));

            plan_issue(
                request,
                message,
                DATABASE_REQUEST_ID_FIELD,
                &call.request_id,
                plan,
            );
        }
        ISSUE_AWS => {
            let call = proto::IssueAwsCredentialRequest::decode(message)?;
            let (method, endpoint) = if call.sts {
                (Method::POST, "sts")
            } else {
                (Method::GET, "creds")
            };
            let path = format!(
                "/v1/{}/{endpoint}/{}",
                mount_or(&call.mount, "aws"),
                call.role
            );
            plan.http_equivalent = Some((method, path));

            plan_issue(
                request,
                message,
                AWS_REQUEST_ID_FIELD,
                &call.request_id,
                plan,
            );
        }
        proto::PutSecretRequest::METHOD => kv_write!(PutSecretRequest),
        proto::PatchSecretRequest::METHOD => kv_write!(PatchSecretRequest),
        proto::DeleteSecretRequest::METHOD => kv_write!(DeleteSecretRequest),
        proto::UndeleteSecretRequest::METHOD => kv_write!(UndeleteSecretRequest),
        proto::DestroySecretRequest::METHOD => kv_write!(DestroySecretRequest),
        _ => {}
    }

    Ok(())
}

/// Excludes the request ID from the cache key. A call without one gets one, so that a retry cannot
/// create a second credential.
fn plan_issue(
    request: &mut Request<Bytes>,
    message: &[u8],
    id_field: u32,
    id: &str,
    plan: &mut RequestPlan,
) {
    (plan.cache_body, plan.repeatable) = (without_field(message, id_field), true);
    if id.is_empty() {
        let mut with_id = message.to_vec();
        prost::encoding::string::encode(id_field, &RequestId::next().to_string(), &mut with_id);
        *request.body_mut() = framed(&with_id).into();
    }
}

fn mount_or<'a>(mount: &'a str, default: &'a str) -> &'a str {
    match mount.trim_matches('/') {
        "" => default,
        mount => mount,
    }
}

#[cfg(test)]
mod tests {
    use super::super::message::single_message;
    use super::super::plan;
    use super::*;

    fn call<R: Rpc>(message: &R) -> Request<Bytes> {
        let body = framed(&message.encode_to_vec());
        Request::builder().uri(R::METHOD).body(body.into()).unwrap()
    }

    /// A typed call that is added later must be classified too.
    #[test]
    fn every_typed_call_is_classified() {
        macro_rules! calls {
            ($($request:ty,)*) => { [$(call(&<$request>::default())),*] };
        }
        for mut request in tenure_proto::typed_requests!(calls) {
            let name = request.uri().path().rsplit('/').next().unwrap().to_owned();
            let plan = plan(&mut request).unwrap();
            let is_login = name.starts_with("Login");
            // A SPIFFE identity has no lease, so a cached one would be served after its denial.
            let is_issue = name.starts_with("Issue") && name != "IssueSvid";
            let is_write = name.ends_with("Secret") && !name.starts_with("Get");
            let issues_token = is_login || name == "ValidateMfa";
            assert_eq!(plan.is_login, is_login, "{name}");
            assert_eq!(plan.cache_body.is_some(), is_login || is_issue, "{name}");
            assert_eq!(plan.repeatable, !issues_token && !is_write, "{name}");
        }
    }

    #[test]
    fn credential_request_gets_an_id_outside_its_cache_key() {
        let issue = |role: &str, id: &str| {
            let (role, request_id) = (role.to_owned(), id.to_owned());
            let mut database = call(&proto::IssueDatabaseCredentialRequest {
                role: role.clone(),
                request_id: request_id.clone(),
                ..Default::default()
            });
            let mut aws = call(&proto::IssueAwsCredentialRequest {
                role,
                request_id,
                ..Default::default()
            });
            let keys =
                [&mut database, &mut aws].map(|request| plan(request).unwrap().cache_body.unwrap());
            let ids = [
                proto::IssueDatabaseCredentialRequest::decode(
                    single_message(database.body()).unwrap(),
                )
                .unwrap()
                .request_id,
                proto::IssueAwsCredentialRequest::decode(single_message(aws.body()).unwrap())
                    .unwrap()
                    .request_id,
            ];
            (keys, ids)
        };
        let ((keys, ids), (keys_without_id, added_ids)) = (issue("a", "1"), issue("a", ""));
        assert_eq!(keys, keys_without_id);
        assert_ne!(keys, issue("b", "1").0);
        assert_eq!(ids, ["1", "1"]);
        assert!(added_ids.iter().all(|id| !id.is_empty()));
    }
}
