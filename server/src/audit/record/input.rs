//! The details of a request and its result, from which audit records are formatted.

use tenure_backends::AuditedFields;
use tenure_core::{
    policy::{DecidingRule, Operation},
    state::MountRecord,
    token::CallerToken,
};
use tenure_proto::v1;

use super::{namespace::AuditedNamespace, response::AuditedResponse};

/// The request details for a record. It has no `Debug`, because it holds secrets.
#[derive(Default)]
pub struct AuditedRequest<'a> {
    /// The request ID, as it appears in logs.
    pub id: &'a str,
    /// The client's address and port.
    pub remote: &'a str,
    /// The token that the client presented, valid or not.
    pub token: Option<&'a str>,
    /// The authenticated caller.
    pub caller: Option<&'a CallerToken>,
    /// The requested operation.
    pub operation: Option<Operation>,
    /// The request's namespace.
    pub namespace: AuditedNamespace<'a>,
    /// The logical path in that namespace.
    pub path: &'a str,
    /// The request data, as the text of a JSON object.
    pub data: Option<&'a str>,
    /// The response wrapping TTL, in seconds.
    pub wrap_ttl: Option<u64>,
    /// The headers to include.
    pub headers: &'a [AuditedHeader],
    /// The mount that serves the path.
    pub mount: Option<&'a MountRecord>,
    /// The endpoint's audit field settings. If `None`, all values are hashed, whatever their type.
    pub fields: Option<AuditedFields>,
    /// Whether the request was authorized, or `None` if it did not reach authorization.
    pub allowed: Option<bool>,
    /// The policy rule that decided.
    pub rule: Option<&'a DecidingRule>,
}

/// The result of a request. It has no `Debug`, because it holds secrets.
#[derive(Default)]
pub struct AuditedOutcome<'a> {
    /// The response, which is empty if the request failed or was wrapped.
    pub response: AuditedResponse<'a>,
    /// The wrapping token's details, if the response was wrapped.
    pub wrap_info: Option<&'a v1::WrapInfo>,
    /// The error message, if the request failed.
    pub error: Option<&'a str>,
}

/// A request header that is included in audit records. It has no `Debug`, because it may be secret.
#[derive(Clone)]
pub struct AuditedHeader {
    /// The header name, in lower case.
    pub name: String,
    /// The header value.
    pub value: String,
    /// Whether the value is recorded as an HMAC.
    pub hashed: bool,
}
