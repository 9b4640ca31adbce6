//! The SDK's error type. Errors never contain secrets: messages come from the server, which follows
//! the same rule, or from the transport, which does not see message fields.

mod support_check;

use std::{collections::BTreeMap, error::Error as StdError, fmt, time::Duration};

use tenure_proto::MFA_REQUIREMENT;
use tonic::{Code, ConnectError, Status, TimeoutExpired};
use tonic_types::StatusExt;

use self::support_check::CheckFailure;
use crate::mfa::MfaRequirement;
use crate::retry::{Idempotency, may_retry};
use crate::transport::FALLBACK_NOTE;

/// The domain of Tenure's error details.
pub(crate) const DOMAIN: &str = "tenure";
/// The response header with the ID under which the server logged the request.
pub(crate) const REQUEST_ID: &str = "x-request-id";
/// The error metadata key that states whether the call was applied.
pub(crate) const APPLIED: &str = "applied";
/// The error [reason](Error::reason) for a token that is unknown, expired or revoked.
pub const INVALID_TOKEN: &str = "INVALID_TOKEN";

/// The category of an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The client's configuration or an argument is invalid.
    Config,
    /// No connection could be opened, so the call was never sent.
    Connect,
    /// The connection failed during the call.
    Transport,
    /// The deadline passed.
    Deadline,
    /// The server returned an error.
    Server,
    /// The server's response violates the API.
    Protocol,
    /// The call succeeded and its response was wrapped. See
    /// [`Client::take_wrap_info`](crate::Client::take_wrap_info).
    Wrapped,
    /// A [`Handle`](crate::Handle)'s credential has expired or was revoked, and has not been
    /// replaced yet.
    Expired,
}

/// Whether a failed call may have been applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Applied {
    /// The call was not applied.
    No,
    /// The call may have been applied.
    Maybe,
}

/// An error from a call.
#[derive(Clone, Debug)]
pub struct Error(Box<ErrorInner>);

#[derive(Clone, Debug)]
struct ErrorInner {
    kind: ErrorKind,
    code: Code,
    reason: Option<String>,
    message: String,
    applied: Applied,
    follows_unknown_outcome: bool,
    metadata: BTreeMap<String, String>,
    address: Option<String>,
    request_id: Option<String>,
    retry_after: Option<Duration>,
    is_untrusted_certificate: bool,
    check_failure: Option<CheckFailure>,
    mfa_requirement: Option<MfaRequirement>,
}

impl Error {
    /// Returns the error's category.
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// Returns the gRPC status code, or the closest one for a client-side error.
    pub fn code(&self) -> Code {
        self.0.code
    }

    /// Returns the server's stable error reason, such as `SEALED`.
    pub fn reason(&self) -> Option<&str> {
        self.0.reason.as_deref()
    }

    /// Returns the second factor that a login needs, if it failed with `MFA_REQUIRED`. Complete the
    /// login with [`Client::validate_mfa`](crate::Client::validate_mfa).
    pub fn mfa_requirement(&self) -> Option<&MfaRequirement> {
        self.0.mfa_requirement.as_ref()
    }

    /// Returns whether the events that a watch requested have been deleted. If so, start a new kv
    /// watch without a revision, or list the leases and watch from after the first page's revision.
    pub fn is_compacted(&self) -> bool {
        self.reason() == Some("COMPACTED")
    }

    /// Returns whether a kv watch failed because the path does not support watching. If so, poll
    /// instead.
    pub fn is_watch_unsupported(&self) -> bool {
        self.reason() == Some("NOT_WATCHABLE")
    }

    /// Returns whether a watch timed out behind a proxy that does not forward HTTP/2. If that proxy
    /// buffers responses, no watch works through it, so poll as well.
    pub fn is_watch_buffered(&self) -> bool {
        self.kind() == ErrorKind::Deadline && self.message().contains(FALLBACK_NOTE)
    }

    /// Returns whether the call may succeed later or on another node: the cluster is unreachable,
    /// has no active node, or is rate limiting. This does not mean that a write is safe to retry;
    /// see [`Error::applied`].
    pub fn is_transient(&self) -> bool {
        !self.is_untrusted_certificate() && !self.is_namespace_unsupported() && self.is_outage()
    }

    /// Returns whether the server's certificate failed verification, usually because the client has
    /// the wrong CA certificate. Such an error is not [transient](Error::is_transient).
    pub fn is_untrusted_certificate(&self) -> bool {
        self.0.is_untrusted_certificate
    }

    /// Returns whether the cluster could not serve the call. Background tasks outlast such errors,
    /// also an untrusted certificate or a failed namespace check, which an operator can fix.
    pub(crate) fn is_outage(&self) -> bool {
        may_retry(Idempotency::Repeatable, self) || self.reason() == Some("RATE_LIMITED")
    }

    /// Returns whether the server rejected the call itself, so that repeating it is pointless.
    pub(crate) fn is_permanent(&self) -> bool {
        !self.is_outage()
            && (self.is_rejection()
                || matches!(self.code(), Code::Unauthenticated | Code::Unimplemented))
    }

    /// Returns the human-readable message.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// Returns whether the call may have been applied.
    pub fn applied(&self) -> Applied {
        self.0.applied
    }

    /// Returns the metadata of the server's error details.
    pub fn metadata(&self) -> &BTreeMap<String, String> {
        &self.0.metadata
    }

    /// Returns the address that the call was last sent to.
    pub fn address(&self) -> Option<&str> {
        self.0.address.as_deref()
    }

    /// Returns the ID under which the server logged the request.
    pub fn request_id(&self) -> Option<&str> {
        self.0.request_id.as_deref()
    }

    /// Returns the time after which a retry may succeed, if the server states it, as for
    /// `RATE_LIMITED`.
    pub fn retry_after(&self) -> Option<Duration> {
        self.0.retry_after
    }

    pub(crate) fn config(message: impl Into<String>) -> Self {
        Self::local(
            ErrorKind::Config,
            Code::InvalidArgument,
            message,
            Applied::No,
        )
    }

    pub(crate) fn protocol(message: impl Into<String>) -> Self {
        Self::local(ErrorKind::Protocol, Code::Internal, message, Applied::Maybe)
    }

    pub(crate) fn wrapped() -> Self {
        let message = "the response is wrapped";
        Self::local(ErrorKind::Wrapped, Code::Ok, message, Applied::Maybe)
    }

    /// Creates an error from the server's result for one item of a batch.
    pub(crate) fn from_reason(reason: &str, message: &str) -> Self {
        let code = match reason {
            "PERMISSION_DENIED" => Code::PermissionDenied,
            _ => Code::FailedPrecondition,
        };
        let mut error = Self::local(ErrorKind::Server, code, message, Applied::No);
        error.0.reason = Some(reason.to_owned());
        error
    }

    /// Creates the error for an attempt or a call that timed out after `waited`.
    pub(crate) fn deadline(waited: Duration, address: &str) -> Self {
        let mut error = Self::local(
            ErrorKind::Deadline,
            Code::DeadlineExceeded,
            timeout_message(waited),
            Applied::Maybe,
        );
        error.0.address = Some(address.to_owned());
        error
    }

    /// Like [`Self::deadline`], for a call that was not sent because a probe had no response.
    pub(crate) fn probe_timeout(waited: Duration, address: &str) -> Self {
        let mut error = Self::deadline(waited, address);
        error.0.applied = Applied::No;
        error
    }

    /// Creates the error for a call that waited for its session's login until its deadline. `cause`
    /// is why the last login failed.
    pub(crate) fn login_timeout(cause: Option<&Error>) -> Self {
        let mut message = "timed out while the session was logging in again".to_owned();
        if let Some(cause) = cause {
            message += &format!(": {cause}");
        }
        let kind = ErrorKind::Deadline;
        let code = Code::DeadlineExceeded;
        Self::local(kind, code, message, Applied::No)
    }

    /// Makes the timeout of a call's last attempt report the limit of the whole call. Returns other
    /// errors unchanged.
    pub(crate) fn with_time_limit(mut self, limit: Duration) -> Self {
        if self.kind() == ErrorKind::Deadline && self.address().is_some() {
            self.0.message = timeout_message(limit);
        }
        self
    }

    /// Adds that the call used gRPC-Web, and what follows from that.
    pub(crate) fn with_fallback_note(mut self, consequence: &str) -> Self {
        self.0.message += &format!(" ({FALLBACK_NOTE}; {consequence})");
        self
    }

    /// Returns whether the request itself is unacceptable, as opposed to a fault of the cluster.
    pub(crate) fn is_rejection(&self) -> bool {
        matches!(
            self.code(),
            Code::NotFound
                | Code::PermissionDenied
                | Code::InvalidArgument
                | Code::FailedPrecondition
        ) && !self.is_namespace_unsupported()
    }

    /// Accounts for an earlier attempt, which a failed retry does not undo.
    pub(crate) fn after(mut self, earlier: Option<&Error>) -> Self {
        if earlier.is_some_and(|earlier| earlier.applied() == Applied::Maybe) {
            self.0.applied = Applied::Maybe;
            self.0.follows_unknown_outcome = true;
        }
        self
    }

    /// Returns whether an earlier attempt of the call may have been applied. [`Self::applied`] does
    /// not show that: a first attempt that fails can still spend a use of its token.
    pub(crate) fn follows_unknown_outcome(&self) -> bool {
        self.0.follows_unknown_outcome
    }

    /// Returns whether the server found that no token has the lease. Without `sudo`, it searches only
    /// the caller's own leases, so a lease that is not found may still be valid.
    pub fn is_unknown_lease(&self) -> bool {
        self.reason() == Some("LEASE_NOT_FOUND")
            && !self
                .metadata()
                .contains_key(tenure_proto::ONLY_OWN_LEASES_SEARCHED)
    }

    /// Returns whether [`Client::revoke_self`](crate::Client::revoke_self) failed because the token is
    /// unknown, expired or revoked. Outside its namespace or CIDR blocks, a token is rejected but stays valid.
    pub fn is_unknown_token(&self) -> bool {
        self.reason() == Some(INVALID_TOKEN)
            && !self
                .metadata()
                .contains_key(tenure_proto::TOKEN_MAY_BE_VALID)
    }

    /// Creates the error for an invalid credential. `cause` is why it could not be replaced.
    pub(crate) fn expired(cause: Option<&Error>) -> Self {
        let mut message = "the credential has expired or was revoked".to_owned();
        match cause {
            Some(cause) => message += &format!(", and replacing it failed: {cause}"),
            None => message += ", and has not been replaced yet",
        }
        Self::local(ErrorKind::Expired, Code::Unavailable, message, Applied::No)
    }

    fn local(kind: ErrorKind, code: Code, message: impl Into<String>, applied: Applied) -> Self {
        Self(Box::new(ErrorInner {
            kind,
            code,
            reason: None,
            message: message.into(),
            applied,
            follows_unknown_outcome: false,
            metadata: BTreeMap::new(),
            address: None,
            request_id: None,
            retry_after: None,
            is_untrusted_certificate: false,
            check_failure: None,
            mfa_requirement: None,
        }))
    }

    /// Converts a status from the server or from the transport. Only transport errors have a
    /// source.
    pub(crate) fn from_status(status: &Status, address: &str) -> Self {
        let mut error = match transport_failure(status) {
            Some((kind, code, applied)) => Self::local(kind, code, cause_chain(status), applied),
            None => Self::from_server(status),
        };
        if matches!(
            tls_error(status),
            Some(rustls::Error::InvalidCertificate(_))
        ) {
            error.0.is_untrusted_certificate = true;
            error.0.message = format!(
                "failed to verify the server's certificate ({}); check the CA certificate and the \
                 server name",
                error.0.message
            );
        }
        error.0.address = Some(address.to_owned());
        error
    }

    fn from_server(status: &Status) -> Self {
        let code = status.code();
        let applied = if had_no_effect(code) {
            Applied::No
        } else {
            Applied::Maybe
        };
        let mut error = Self::local(ErrorKind::Server, code, status.message(), applied);
        let id = status.metadata().get(REQUEST_ID);
        error.0.request_id = id.and_then(|id| id.to_str().ok()).map(str::to_owned);

        let details = status.get_error_details();
        error.0.retry_after = details.retry_info().and_then(|info| info.retry_delay);
        let Some(info) = details.error_info().filter(|info| info.domain == DOMAIN) else {
            return error;
        };

        error.0.reason = Some(info.reason.clone());
        match info.metadata.get(APPLIED).map(String::as_str) {
            Some("no") => error.0.applied = Applied::No,
            Some("maybe") => error.0.applied = Applied::Maybe,
            _ => {}
        }
        error.0.metadata = info
            .metadata
            .iter()
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect();

        // `Debug` prints the metadata, and the requirement's request ID is a secret.
        let requirement = error.0.metadata.remove(MFA_REQUIREMENT);
        error.0.mfa_requirement = requirement.as_deref().and_then(MfaRequirement::parse);

        error
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message = match self.0.message.as_str() {
            "" => self.0.code.description(),
            message => message,
        };
        f.write_str(message)?;
        if let Some(reason) = &self.0.reason {
            write!(f, " ({reason})")?;
        }
        if let Some(address) = &self.0.address {
            write!(f, " [{address}]")?;
        }
        if let Some(id) = &self.0.request_id {
            write!(f, " request id {id}")?;
        }
        Ok(())
    }
}

impl StdError for Error {}

fn timeout_message(waited: Duration) -> String {
    format!(
        "timed out after {} ms: the node may be unreachable, overloaded or without a quorum",
        waited.as_millis()
    )
}

/// Returns whether the server uses this code only before it has changed anything.
fn had_no_effect(code: Code) -> bool {
    matches!(
        code,
        Code::InvalidArgument
            | Code::NotFound
            | Code::AlreadyExists
            | Code::PermissionDenied
            | Code::FailedPrecondition
            | Code::Aborted
            | Code::OutOfRange
            | Code::Unimplemented
            | Code::Unauthenticated
    )
}

/// Classifies a transport error. Returns `None` if the status came from the server.
fn transport_failure(status: &Status) -> Option<(ErrorKind, Code, Applied)> {
    let mut source = status.source();
    let mut classification = None;
    while let Some(error) = source {
        if error.is::<ConnectError>() || is_unsent_request_error(error) {
            return Some((ErrorKind::Connect, Code::Unavailable, Applied::No));
        }
        if error.is::<TimeoutExpired>() {
            return Some((ErrorKind::Deadline, Code::DeadlineExceeded, Applied::Maybe));
        }
        classification = Some((ErrorKind::Transport, Code::Unavailable, Applied::Maybe));
        source = error.source();
    }
    classification
}

/// Returns whether a call failed only because its connection was closing, before the server could
/// start it.
pub(crate) fn was_never_sent(status: &Status) -> bool {
    causes(status).any(is_unsent_request_error)
}

/// Returns whether a call, and not the probe before it, was turned away by the server's GOAWAY.
pub(crate) fn was_rejected_by_go_away(status: &Status) -> bool {
    causes(status).any(is_go_away) && !causes(status).any(<dyn StdError>::is::<ConnectError>)
}

pub(crate) fn causes(status: &Status) -> impl Iterator<Item = &(dyn StdError + 'static)> {
    std::iter::successors(status.source(), |&error| error.source())
}

/// Returns the TLS error that caused `status`, if one did.
pub(crate) fn tls_error(status: &Status) -> Option<&rustls::Error> {
    causes(status).find_map(as_tls_error)
}

/// An I/O error does not report the error that it wraps as its source.
fn as_tls_error<'a>(error: &'a (dyn StdError + 'static)) -> Option<&'a rustls::Error> {
    let io = error.downcast_ref::<std::io::Error>();
    match io.and_then(std::io::Error::get_ref) {
        Some(wrapped) => as_tls_error(wrapped),
        None => error.downcast_ref(),
    }
}

/// Returns whether hyper cancelled the request because the connection closed before it was sent, or
/// the server did not accept its stream.
fn is_unsent_request_error(error: &(dyn StdError + 'static)) -> bool {
    let hyper = error.downcast_ref::<hyper::Error>();
    hyper.is_some_and(hyper::Error::is_canceled) || is_go_away(error)
}

/// Returns whether the error is a graceful GOAWAY from the server. Such a GOAWAY fails only streams
/// that the server does not process, or whose body was never sent.
fn is_go_away(error: &(dyn StdError + 'static)) -> bool {
    error.downcast_ref::<h2::Error>().is_some_and(|error| {
        error.is_go_away() && error.is_remote() && error.reason() == Some(h2::Reason::NO_ERROR)
    })
}

/// Joins an error's causes into one line, because tonic's own message is only "transport error".
pub(crate) fn cause_chain(status: &Status) -> String {
    let mut message = String::new();
    for error in causes(status).filter(|error| !is_wrapper(*error)) {
        let text = describe(error);
        if !message.contains(&text) {
            if !message.is_empty() {
                message.push_str(": ");
            }
            message.push_str(&text);
        }
    }
    if message.is_empty() {
        status.message().to_owned()
    } else {
        message
    }
}

fn describe(error: &(dyn StdError + 'static)) -> String {
    // HTTP/2 defines this code as "not processed", but HAProxy also sends it when a server that has
    // received the request dies.
    match error.downcast_ref().and_then(h2::Error::reason) {
        Some(h2::Reason::REFUSED_STREAM) => "the server or a proxy reset the stream".to_owned(),
        _ => error.to_string(),
    }
}

/// Returns whether an error adds nothing to its source. A status would print a debug dump of it.
fn is_wrapper(error: &(dyn StdError + 'static)) -> bool {
    error.source().is_some()
        && (error.is::<Status>()
            || error.is::<ConnectError>()
            || error.is::<tonic::transport::Error>()
            || error.is::<hyper_util::client::legacy::Error>())
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use tonic_types::ErrorDetails;

    use super::*;

    fn status(code: Code, domain: &str, applied: Option<&str>) -> Status {
        let metadata: HashMap<String, String> = applied
            .map(|value| (APPLIED.to_owned(), value.to_owned()))
            .into_iter()
            .collect();
        let details = ErrorDetails::with_error_info("SEALED", domain, metadata);
        Status::with_error_details(code, "the node is sealed", details)
    }

    #[test]
    fn tenure_error_details_are_parsed() {
        let error = Error::from_status(
            &status(Code::Unavailable, "tenure", Some("no")),
            "https://a:1",
        );
        assert_eq!(error.kind(), ErrorKind::Server);
        assert_eq!(error.reason(), Some("SEALED"));
        assert_eq!(error.applied(), Applied::No);
        assert_eq!(
            error.to_string(),
            "the node is sealed (SEALED) [https://a:1]"
        );
    }

    #[test]
    fn rate_limit_is_transient_and_full_quota_is_not() {
        let is_transient = |reason: &str| {
            let details = ErrorDetails::with_error_info(reason, "tenure", HashMap::new());
            let status = Status::with_error_details(Code::ResourceExhausted, "full", details);
            Error::from_status(&status, "a").is_transient()
        };
        assert!(is_transient("RATE_LIMITED") && !is_transient("QUOTA_EXCEEDED"));
    }

    #[test]
    fn error_includes_the_server_request_id() {
        let mut status = Status::permission_denied("no");
        status
            .metadata_mut()
            .insert("x-request-id", "5f2e".parse().unwrap());
        let error = Error::from_status(&status, "a");
        assert_eq!(error.request_id(), Some("5f2e"));
        assert_eq!(error.to_string(), "no [a] request id 5f2e");
    }

    #[test]
    fn error_details_of_another_domain_are_ignored() {
        let error = Error::from_status(&status(Code::Unavailable, "proxy", Some("no")), "a");
        assert_eq!(error.reason(), None);
        assert_eq!(error.applied(), Applied::Maybe);
    }

    #[test]
    fn status_code_determines_applied_without_details() {
        let denied = Error::from_status(&Status::permission_denied("no"), "a");
        assert_eq!(denied.applied(), Applied::No);
        let internal = Error::from_status(&Status::internal("oh"), "a");
        assert_eq!(internal.applied(), Applied::Maybe);
    }

    #[test]
    fn malformed_details_do_not_panic() {
        let status = Status::with_details(Code::Unavailable, "x", vec![0xff; 9].into());
        assert_eq!(Error::from_status(&status, "a").reason(), None);
    }
}
