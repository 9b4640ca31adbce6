//! ACME's errors, which are problem documents (RFC 7807).

use serde_json::{Value, json};
use tenure_core::request_error::RequestError;

use crate::{backend::RawBody, jose::jws::algorithm_names};

/// How long a client waits after an overload or a limit, unless the error has a delay.
const RETRY_SECONDS: u32 = 5;

/// A type of problem, with its HTTP status.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct ProblemKind(pub &'static str, u16);

pub(super) const ACCOUNT_DOES_NOT_EXIST: ProblemKind = ProblemKind("accountDoesNotExist", 400);
pub(super) const ACCOUNT_ENDED: ProblemKind = ProblemKind("unauthorized", 401);
pub(super) const ALREADY_REVOKED: ProblemKind = ProblemKind("alreadyRevoked", 400);
pub(super) const BAD_CSR: ProblemKind = ProblemKind("badCSR", 400);
pub(super) const BAD_NONCE: ProblemKind = ProblemKind("badNonce", 400);
pub(super) const BAD_PUBLIC_KEY: ProblemKind = ProblemKind("badPublicKey", 400);
pub(super) const BAD_REVOCATION_REASON: ProblemKind = ProblemKind("badRevocationReason", 400);
pub(super) const BAD_SIGNATURE_ALGORITHM: ProblemKind = ProblemKind("badSignatureAlgorithm", 400);
pub(super) const BINDING_REQUIRED: ProblemKind = ProblemKind("externalAccountRequired", 403);
pub(super) const INVALID_CONTACT: ProblemKind = ProblemKind("invalidContact", 400);
pub(super) const MALFORMED: ProblemKind = ProblemKind("malformed", 400);
/// RFC 8555 has no type for this.
pub(super) const NOT_FOUND: ProblemKind = ProblemKind("malformed", 404);
pub(super) const ORDER_NOT_READY: ProblemKind = ProblemKind("orderNotReady", 403);
pub(super) const RATE_LIMITED: ProblemKind = ProblemKind("rateLimited", 429);
pub(super) const REJECTED_IDENTIFIER: ProblemKind = ProblemKind("rejectedIdentifier", 400);
pub(super) const SERVER_INTERNAL: ProblemKind = ProblemKind("serverInternal", 500);
pub(super) const UNAUTHORIZED: ProblemKind = ProblemKind("unauthorized", 403);
pub(super) const UNSUPPORTED_CONTACT: ProblemKind = ProblemKind("unsupportedContact", 400);
pub(super) const UNSUPPORTED_IDENTIFIER: ProblemKind = ProblemKind("unsupportedIdentifier", 400);

/// Why an ACME request failed.
pub(super) enum Problem {
    /// The request is rejected with this detail.
    Rejected(ProblemKind, String),
    /// The state is unreadable, or an external call is pending. The pipeline handles both.
    Request(RequestError),
}

impl From<RequestError> for Problem {
    fn from(error: RequestError) -> Self {
        Self::Request(error)
    }
}

impl ProblemKind {
    pub fn because(self, detail: impl Into<String>) -> Problem {
        Problem::Rejected(self, detail.into())
    }

    /// Reports a rule of the pki engine as this type of problem. Other errors stay as they are.
    pub fn for_rejection(self, error: RequestError) -> Problem {
        if error.reason == RequestError::invalid("").reason {
            self.because(error.message)
        } else {
            error.into()
        }
    }

    pub fn to_response(self, detail: &str) -> RawBody {
        let Self(name, status) = self;
        let mut document = document(name, status, detail);
        if self == BAD_SIGNATURE_ALGORITHM {
            document["algorithms"] = algorithm_names().into();
        }

        let body = format!("{document}\n").into_bytes();
        RawBody {
            retry_after_seconds: match status {
                429 | 503 => RETRY_SECONDS,
                _ => 0,
            },
            ..RawBody::new(status, "application/problem+json", body)
        }
    }
}

pub(super) fn document(name: &str, status: u16, detail: &str) -> Value {
    json!({"type": format!("urn:ietf:params:acme:error:{name}"), "status": status, "detail": detail})
}

/// Returns the problem document for a request that failed outside its endpoint, such as on a sealed
/// node or at a rate limit.
pub fn error_document(http_status: u16, message: &str, retry_seconds: Option<u32>) -> RawBody {
    let (kind, detail) = match http_status {
        // A path that is not public needs a token.
        403 => (
            UNAUTHORIZED,
            "no pki mount serves this ACME request; check its URL and method",
        ),
        429 => (RATE_LIMITED, message),
        500.. => (SERVER_INTERNAL, message),
        _ => (MALFORMED, message),
    };

    let mut response = ProblemKind(kind.0, http_status).to_response(detail);
    response.retry_after_seconds = retry_seconds.unwrap_or(response.retry_after_seconds);
    response
}
