//! Formats audit records. Each is one line of JSON with Vault's fields, so that tools for Vault's
//! audit log can read it. Tenure adds the deciding policy rule, as `policy_results.rule`, the
//! token's namespace, as `auth.namespace`, and the outcome of an ACME request, as `response.summary`.
//!
//! Tokens, accessors and values are replaced with HMACs. Names, paths, policies and addresses are
//! in plaintext.

mod auth;
mod clip;
mod hashes;
mod input;
mod namespace;
mod parts;
mod response;

use std::time::SystemTime;

use serde::Serialize;
use tenure_core::{barrier::Barrier, policy::Operation};
use tenure_json::Verbatim;

use self::{
    auth::{Auth, auth},
    clip::{clip_text, clip_warnings},
    hashes::DeviceHasher,
    parts::{Lease, MountPart, RequestPart, ResponsePart, WrapPart},
};
pub use self::{
    input::{AuditedHeader, AuditedOutcome, AuditedRequest},
    namespace::AuditedNamespace,
    response::AuditedResponse,
};
use super::json_text::escape_line_separators;
use crate::config::AuditDevice;

/// Which records to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordKind {
    /// The request record, written before the request has any effect.
    Request,
    /// The response record.
    Response,
    /// Both records, for a request without side effects.
    Both,
}

#[derive(Serialize)]
struct Line<'a> {
    time: &'a str,
    #[serde(rename = "type")]
    kind: &'static str,
    auth: &'a Verbatim,
    request: &'a Verbatim,
    #[serde(skip_serializing_if = "Option::is_none")]
    response: Option<&'a ResponsePart<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a str>,
}

/// Formats a request's records for one device, each ending with a newline. Without a barrier there
/// is no HMAC key, so the records hold only the path, address and result.
pub fn format_records(
    record: RecordKind,
    device: &AuditDevice,
    barrier: Option<&Barrier>,
    request: &AuditedRequest<'_>,
    outcome: &AuditedOutcome<'_>,
) -> Vec<u8> {
    let hasher = barrier.map(|barrier| DeviceHasher {
        key: barrier.audit_key(&device.path),
        hmac_accessor: device.hmac_accessor,
    });
    let hasher = hasher.as_ref();

    let token = hasher.and_then(|hasher| Some(hasher.key.hash(request.token?)));
    let auth = hasher.map_or_else(Auth::unauthenticated, |hasher| {
        auth(hasher, request, token.clone())
    });
    let request_part =
        RequestPart::new(hasher, request, token.as_deref(), auth.accessor.as_deref());

    // Both records have these parts, so they are serialized only once.
    let request_part = serialized(&request_part);
    let auth = serialized(&auth);

    let error = outcome
        .error
        .map(|error| clip_text(DeviceHasher::redact_tokens(hasher, error)));
    let time = prost_types::Timestamp::from(SystemTime::now()).to_string();

    let mut lines = Vec::with_capacity(4 << 10);
    let mut push = |kind, auth: &Verbatim, response, error| {
        let line = Line {
            time: &time,
            kind,
            auth,
            request: &request_part,
            response,
            error,
        };
        // This cannot fail, because all keys are strings.
        let json = tenure_json::to_string(&line).unwrap_or_default();

        lines.extend_from_slice(device.prefix.as_bytes());
        lines.extend_from_slice(escape_line_separators(json).as_bytes());
        lines.push(b'\n');
    };

    if record != RecordKind::Response {
        // The request record includes the error only if the request was not authorized.
        let denial = error.as_deref().filter(|_| request.allowed != Some(true));
        push("request", &auth, None, denial);
    }
    if record == RecordKind::Request {
        return lines;
    }

    let parsed_response = &outcome.response;
    let issued = hasher.zip(parsed_response.auth.as_ref());
    let issued = issued.map(|(hasher, issued)| issued.to_audited(hasher, request));
    let response = ResponsePart {
        auth: issued.as_ref(),
        mount: request.mount.map(MountPart::new),
        secret: Some(&*parsed_response.lease_id)
            .filter(|id| !id.is_empty())
            .map(|lease_id| Lease { lease_id }),
        data: hasher.zip(parsed_response.data).and_then(|(hasher, data)| {
            let non_hmac_keys = request.mount.map_or(&[][..], |mount| &mount.audit.response);
            // `true` marks the data as a response body.
            hasher.hash_data((data, true), request.fields, non_hmac_keys)
        }),
        summary: parsed_response.summary.as_ref(),
        warnings: clip_warnings(&parsed_response.warnings),
        wrap_info: hasher
            .zip(outcome.wrap_info)
            .map(|(hasher, info)| WrapPart::new(hasher, info)),
    };

    // For a login, the record describes the newly issued token, or else its user.
    let auth = match (&issued, &parsed_response.login) {
        (Some(issued), _) if request.caller.is_none() => serialized(issued),
        (_, Some(login)) => serialized(&login.to_audited(request)),
        _ => auth,
    };
    push("response", &auth, Some(&response), error.as_deref());
    lines
}

fn serialized(part: &impl Serialize) -> Verbatim {
    // This cannot fail, because all keys are strings.
    Verbatim::serialized(part).unwrap_or_default()
}

/// Returns the record used to test a device. It is the same as Vault's.
pub fn test_line() -> Vec<u8> {
    let request = AuditedRequest {
        operation: Some(Operation::Update),
        path: "sys/audit/test",
        ..AuditedRequest::default()
    };
    let device = AuditDevice::default();
    format_records(
        RecordKind::Request,
        &device,
        None,
        &request,
        &AuditedOutcome::default(),
    )
}

#[cfg(test)]
mod tests;
