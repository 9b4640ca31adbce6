//! Maps pipeline and listener errors to HTTP responses. Messages contain no secrets, and all
//! authorization failures start with the same message.

use http::{Response, StatusCode};
use tenure_core::vault_errors::{INVALID_TOKEN, parse_reason, vault_message};
use tenure_edge::listen::APPLIED_KEY;
use tenure_proto::v1::ErrorReason as Reason;
use tonic::{Code, Status, body::Body};
use tonic_types::{ErrorInfo, StatusExt};

use super::{reply::Reply, token::mfa_requirement_reply};
use crate::error::MOUNT;

/// Returns the HTTP status of an error. It also depends on the route `pattern`, because Vault and
/// OpenBao map some errors differently per endpoint.
///
/// | Error | HTTP |
/// |---|---|
/// | missing, unknown, expired or revoked token | 403, with `permission denied` and `invalid token` |
/// | permission denied | 403, with `permission denied` and the missing capability |
/// | lookup of an unknown token | 403 |
/// | revocation of an unknown lease | 204, with a warning in a header |
/// | the same without sudo, since the lease may be another token's | 403 |
/// | any other unknown token, accessor, lease or member | 400 |
/// | no backup of key shares | 400 |
/// | unknown mount | 403 under `sys/internal/ui/mounts`, else 400 |
/// | path under no mount, unknown to its engine, or without data | 404 |
/// | token option that the caller may not use | 400 |
/// | invalid request or failed precondition | 400 |
/// | unsupported operation on the path | 405 |
/// | too large | 413 |
/// | PATCH with the wrong content type | 415 |
/// | sealed, uninitialized, no active node, or overloaded | 503 |
/// | no writable audit device | 500 |
/// | unknown pki issuer or key, as hvac and Terraform expect | 500 |
/// | disallowed transit backup, or restore over a key, as hvac expects | 500 |
/// | unsupported feature (clients read 501 as uninitialized) | 400 |
fn http_status(code: Code, reason: Reason, pattern: &str) -> StatusCode {
    let is_token_create = pattern.starts_with("/v1/auth/token/create");
    match (code, reason) {
        (_, Reason::TokenNotFound) if pattern == "/v1/auth/token/lookup" => StatusCode::FORBIDDEN,
        (_, Reason::LeaseNotFound) if pattern.starts_with("/v1/sys/leases/revoke") => {
            StatusCode::NO_CONTENT
        }
        (_, Reason::TokenNotFound | Reason::LeaseNotFound | Reason::NoSuchMember) => {
            StatusCode::BAD_REQUEST
        }
        (_, Reason::HeaderNotFound | Reason::NoBackup) => StatusCode::BAD_REQUEST,
        (_, Reason::NotAudited | Reason::PkiReferenceNotFound) => StatusCode::INTERNAL_SERVER_ERROR,
        (_, Reason::TransitBackupDisallowed | Reason::TransitKeyExists) => {
            StatusCode::INTERNAL_SERVER_ERROR
        }
        (_, Reason::MountNotFound) if pattern.starts_with("/v1/sys/internal/ui/mounts") => {
            StatusCode::FORBIDDEN
        }
        (_, Reason::MountNotFound) if pattern.starts_with("/v1/sys/") => StatusCode::BAD_REQUEST,
        (_, Reason::ReservedPath) => StatusCode::NOT_FOUND,
        (_, Reason::UnsupportedMediaType) => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        (_, Reason::PoliciesNotSubset) => StatusCode::BAD_REQUEST,
        (_, Reason::RootRequired | Reason::SudoRequired) if is_token_create => {
            StatusCode::BAD_REQUEST
        }
        (_, Reason::MessageTooLarge | Reason::TooLarge) => StatusCode::PAYLOAD_TOO_LARGE,
        (_, Reason::NotInitialized | Reason::Overloaded | Reason::Conflict) => {
            StatusCode::SERVICE_UNAVAILABLE
        }
        (_, Reason::UnsupportedOperation) => StatusCode::METHOD_NOT_ALLOWED,
        (_, Reason::UnknownMethod) => StatusCode::NOT_FOUND,
        (Code::Unauthenticated | Code::PermissionDenied, _) => StatusCode::FORBIDDEN,
        (Code::NotFound, _) => StatusCode::NOT_FOUND,
        (
            Code::InvalidArgument
            | Code::OutOfRange
            | Code::FailedPrecondition
            | Code::AlreadyExists
            | Code::Unimplemented,
            _,
        ) => StatusCode::BAD_REQUEST,
        (Code::ResourceExhausted, _) => StatusCode::TOO_MANY_REQUESTS,
        (Code::Unavailable | Code::Aborted | Code::Cancelled, _) => StatusCode::SERVICE_UNAVAILABLE,
        (Code::DeadlineExceeded, _) => StatusCode::GATEWAY_TIMEOUT,
        (Code::Internal | Code::Unknown | Code::DataLoss | Code::Ok, _) => {
            StatusCode::INTERNAL_SERVER_ERROR
        }
    }
}

/// Returns an error's reason, or `Unspecified` if it has none or one that only a newer node knows.
fn reason_of(info: Option<&ErrorInfo>) -> Reason {
    info.map_or(Reason::Unspecified, |info| parse_reason(&info.reason))
}

/// Returns whether the error requires a redirect to the active node.
pub fn needs_redirect(error: &Status) -> bool {
    reason_of(error.get_details_error_info().as_ref()) == Reason::NotPassedOn
}

/// Converts an error to a reply with the body `{"errors": [...]}`. As in Vault, a login that waits
/// for its second factor is a 200 instead.
pub fn error_reply(error: &Status, pattern: &str, is_retry: bool) -> Reply {
    let info = error.get_details_error_info();
    let reason = reason_of(info.as_ref());
    let metadata = |name| info.as_ref().and_then(|info| info.metadata.get(name));
    if let Some(requirement) = metadata(tenure_proto::MFA_REQUIREMENT) {
        let mut reply = mfa_requirement_reply(requirement, error.message());
        reply.add_rate_limits(error.metadata());
        return reply;
    }

    let searched_only_own_leases = metadata(tenure_proto::ONLY_OWN_LEASES_SEARCHED).is_some();
    let mount = metadata(MOUNT).map_or("", String::as_str);
    let text = vault_message(reason, pattern, mount, error.message());

    let status = match http_status(error.code(), reason, pattern) {
        StatusCode::NO_CONTENT if searched_only_own_leases => StatusCode::FORBIDDEN,
        status => status,
    };

    let message = match status {
        StatusCode::NO_CONTENT => {
            let warning = (!is_retry).then(|| tenure_proto::LEASE_NOT_MATCHED.to_owned());
            return Reply::no_content().with_warning_headers(Vec::from_iter(warning));
        }
        // A caller that may look up tokens may learn that one does not exist.
        StatusCode::FORBIDDEN if reason == Reason::TokenNotFound => &text,
        // Do not reveal whether a token was unknown, expired or revoked.
        StatusCode::FORBIDDEN => "permission denied",
        // A missing secret is a 404 without a message.
        _ if reason == Reason::SecretNotFound => "",
        _ if reason == Reason::NotAVersionedPath => {
            return Reply::json_data(Vec::new(), 0, vec![text.into_owned()]).not_found();
        }
        _ => &text,
    };

    let mut reply = Reply::error(status, error.code(), message);
    if status == StatusCode::FORBIDDEN {
        match error.code() {
            Code::Unauthenticated => reply.explain(INVALID_TOKEN),
            // Only an authenticated caller learns which permission it lacks. The message quotes
            // the path, which could contain the phrase.
            Code::PermissionDenied => {
                reply.explain(&error.message().replace(INVALID_TOKEN, "invalid%20token"));
            }
            _ => {}
        }
    }

    reply.add_rate_limits(error.metadata());

    // A 4xx means that nothing was applied, unless this header says otherwise. For example, a lease
    // may be revoked while its credential still exists.
    if let Some(applied) = metadata(APPLIED_KEY)
        && (status.is_server_error() || applied == "maybe")
    {
        reply.add_applied(applied);
    }

    reply
}

/// Returns the response for an error that occurred before routing.
pub fn error_response(error: &Status) -> Response<Body> {
    error_reply(error, "", false).into_response(None)
}

#[cfg(test)]
mod tests {
    use tenure_core::lease::LeaseError;
    use tenure_edge::listen::Applied;

    use super::*;
    use crate::error::Error;

    #[tokio::test]
    async fn only_an_unusable_token_is_called_invalid() {
        let denial = "permission denied: read on kv/invalid token";
        for (error, expected) in [
            (Error::invalid_token(), true),
            (
                Error::new(Code::PermissionDenied, "PERMISSION_DENIED", denial),
                false,
            ),
        ] {
            let body = error_response(&error.into()).into_body();
            let body = http_body_util::BodyExt::collect(body)
                .await
                .unwrap()
                .to_bytes();
            assert_eq!(
                str::from_utf8(&body).unwrap().contains("invalid token"),
                expected
            );
        }
    }

    #[test]
    fn errors_map_to_http_statuses() {
        let lookup = "/v1/auth/token/lookup";
        let rows = [
            (Error::invalid_token(), "", 403),
            (
                Error::new(Code::PermissionDenied, "PERMISSION_DENIED", "x"),
                "",
                403,
            ),
            (Error::sealed(), "", 503),
            (Error::not_initialized(), "", 503),
            (Error::no_active_node(), "", 503),
            (Error::active_node_lost(Applied::Maybe), "", 503),
            (Error::deadline(Applied::No), "", 504),
            (Error::invalid_argument("x"), "", 400),
            (Error::internal("x"), "", 500),
            (Error::needs_active_node(), "", 400),
            (
                Error::new(Code::NotFound, "TOKEN_NOT_FOUND", "x"),
                lookup,
                403,
            ),
            (
                Error::new(Code::NotFound, "TOKEN_NOT_FOUND", "x"),
                "/v1/auth/token/renew",
                400,
            ),
            (Error::new(Code::NotFound, "LEASE_NOT_FOUND", "x"), "", 400),
            (
                Error::new(Code::NotFound, "LEASE_NOT_FOUND", "x"),
                "/v1/sys/leases/revoke",
                204,
            ),
            (
                Error::from(LeaseError::NotFoundAmongOwn(None)),
                "/v1/sys/leases/revoke",
                403,
            ),
            (Error::new(Code::NotFound, "NO_ROUTE", "x"), "", 404),
            (
                Error::new(Code::NotFound, "MOUNT_NOT_FOUND", "x"),
                "/v1/{path...}",
                404,
            ),
            (
                Error::new(Code::NotFound, "MOUNT_NOT_FOUND", "x"),
                "/v1/sys/internal/ui/mounts/{path...}",
                403,
            ),
            (
                Error::new(Code::NotFound, "MOUNT_NOT_FOUND", "x"),
                "/v1/sys/remount",
                400,
            ),
            (
                Error::new(Code::NotFound, "NOT_A_VERSIONED_PATH", "x"),
                "",
                404,
            ),
            (Error::new(Code::NotFound, "SECRET_NOT_FOUND", ""), "", 404),
            (
                Error::new(Code::Unimplemented, "RESERVED_PATH", "x"),
                "",
                404,
            ),
            (
                Error::new(Code::InvalidArgument, "UNSUPPORTED_MEDIA_TYPE", "x"),
                "",
                415,
            ),
            (
                Error::new(Code::PermissionDenied, "ROOT_REQUIRED", "x"),
                "/v1/auth/token/create",
                400,
            ),
            (
                Error::new(Code::PermissionDenied, "ROOT_REQUIRED", "x"),
                lookup,
                403,
            ),
            (
                Error::new(Code::PermissionDenied, "POLICIES_NOT_SUBSET", "x"),
                "",
                400,
            ),
            (Error::new(Code::AlreadyExists, "X", "x"), "", 400),
            (Error::new(Code::Unimplemented, "NOT_OFFERED", "x"), "", 400),
            (
                Error::new(Code::Unimplemented, "UNSUPPORTED_OPERATION", "x"),
                "",
                405,
            ),
            (
                Error::new(Code::ResourceExhausted, "MESSAGE_TOO_LARGE", "x"),
                "",
                413,
            ),
            (
                Error::new(Code::ResourceExhausted, "OVERLOADED", "x"),
                "",
                503,
            ),
            (Error::new(Code::ResourceExhausted, "BUSY", "x"), "", 429),
            (Error::new(Code::Aborted, "CONFLICT", "x"), "", 503),
        ];
        for (error, pattern, expected) in rows {
            let description = format!("{error:?}");
            let reply = error_reply(&Status::from(error), pattern, false).into_response(None);
            assert_eq!(
                reply.status().as_u16(),
                expected,
                "{description} at {pattern}"
            );
        }
        // Statuses without details, as the gRPC library produces them, are also mapped.
        for code in 0..=16 {
            let reply = error_response(&Status::new(Code::from_i32(code), "x"));
            assert!(reply.status().as_u16() >= 400, "{code}");
        }
    }
}
