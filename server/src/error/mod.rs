//! The errors that clients see: a gRPC code, a machine-readable reason (`google.rpc.ErrorInfo`,
//! domain `tenure`), and whether the request may have been applied. Messages never contain a secret.
//! `convert.rs` maps the errors of the other crates to this type.

mod convert;

use std::{sync::Arc, time::Duration};

use tenure_core::{
    cluster_version::{ClusterVersion, RAISE_COMMAND},
    token::Denial,
    types::{Accessor, TokenId, limits::DENIAL_PART_BYTES_MAX},
};
use tenure_edge::listen::{Applied, error_status_with_details};
use tonic::{Code, Status};

use crate::reason;

/// Error metadata key: the path of the mount that the error concerns, with a trailing slash.
pub const MOUNT: &str = "mount";

/// The reasons of errors about a request's path, or about the object that the path names.
const PATH_REASONS: [&str; 10] = [
    "HEADER_NOT_FOUND",
    "MOUNT_NOT_FOUND",
    "NOT_A_VERSIONED_PATH",
    "NO_ROUTE",
    "POLICY_NOT_FOUND",
    "QUOTA_NOT_FOUND",
    "RESERVED_PATH",
    "ROLE_NOT_FOUND",
    reason::SECRET_NOT_FOUND,
    "UNSUPPORTED_OPERATION",
];

/// An error in the form that is sent to clients.
#[derive(Clone, Debug)]
pub struct Error {
    /// gRPC code.
    pub code: Code,
    /// Machine-readable reason, in UPPER_SNAKE case.
    pub reason: &'static str,
    /// Human-readable message.
    pub message: String,
    /// Whether the request may have been applied.
    pub applied: Applied,
    /// An optional key and value for the `ErrorInfo` metadata.
    pub metadata: Option<(&'static str, String)>,
    /// How long to wait before retrying, if known.
    pub retry_after: Option<Duration>,
    /// Details of a policy denial, for the log.
    pub denial: Option<Arc<Denial>>,
    /// A warning to log if this error becomes the call's result.
    pub log_warning: Option<Arc<String>>,
}

impl Error {
    /// Logs who was denied what, and by which rule. The caller may not be allowed to see all of
    /// this, so operators need it to diagnose denials.
    pub fn log_denial(&self) {
        let Some(denial) = &self.denial else {
            return;
        };
        tracing::info!(
            path = ?denial.path_for_logs(),
            capability = denial.operation.required_capability().as_str(),
            accessor = denial.accessor.as_ref().map_or("", Accessor::as_str),
            rule = denial.explanation(),
            "request denied by policy"
        );
    }

    /// Creates an error for a request that was not applied.
    pub fn new(code: Code, reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            code,
            reason,
            message: message.into(),
            applied: Applied::No,
            metadata: None,
            retry_after: None,
            denial: None,
            log_warning: None,
        }
    }

    /// Adds a path to the message. Tokens in it are redacted, because audit records contain the
    /// message, and it is truncated, because errors are sent in headers.
    pub fn naming(self, path: &str) -> Self {
        let path = TokenId::redact(path, |_| "(a token)".to_owned());
        let path = path.get(..path.floor_char_boundary(DENIAL_PART_BYTES_MAX));
        Self {
            message: format!("{} ({})", self.message, path.unwrap_or_default()),
            ..self
        }
    }

    /// Adds the request's path to an error about that path, unless it already names a mount. The
    /// path follows from the request alone, so it reveals nothing.
    pub fn at_path(self, path: &str) -> Self {
        if PATH_REASONS.contains(&self.reason) && self.metadata.is_none() {
            self.naming(path)
        } else {
            self
        }
    }

    /// The rate limit for key shares was exceeded.
    pub fn too_many_shares(retry_after: Duration) -> Self {
        let message = "too many key shares submitted; try again later";
        Self {
            retry_after: Some(retry_after),
            ..Self::new(Code::ResourceExhausted, "TOO_MANY_SHARES", message)
        }
    }

    /// This node is sealed.
    pub fn sealed() -> Self {
        Self::new(Code::Unavailable, reason::SEALED, "this node is sealed")
    }

    /// The node does not belong to a cluster yet.
    pub fn not_initialized() -> Self {
        let message = "this node is not initialized";
        Self::new(Code::Unavailable, reason::NOT_INITIALIZED, message)
    }

    /// The single error for missing, unknown, expired and revoked tokens.
    pub fn invalid_token() -> Self {
        let message = "permission denied: the token is missing or not valid";
        Self::new(Code::Unauthenticated, reason::INVALID_TOKEN, message)
    }

    /// Like [`Self::invalid_token`], if the caller's token may still be valid.
    pub fn unverified_token() -> Self {
        Self {
            metadata: Some((tenure_proto::TOKEN_MAY_BE_VALID, true.to_string())),
            ..Self::invalid_token()
        }
    }

    /// The single error for unknown and forbidden namespaces.
    pub fn namespace_denied() -> Self {
        let message =
            "permission denied: the namespace does not exist, or the token has no access to it";
        Self::new(Code::PermissionDenied, "PERMISSION_DENIED", message)
    }

    /// The call acts on the whole cluster, but the request names a namespace.
    pub fn root_namespace_only() -> Self {
        let message =
            "this operation is available only in the root namespace; send it without a namespace";
        Self::new(Code::Unimplemented, "NOT_OFFERED", message)
    }

    /// The request's path was split into namespaces on an outdated state.
    pub fn namespace_changed() -> Self {
        let message = "a namespace in the path was created or deleted during the request; retry";
        Self::new(Code::Aborted, reason::NAMESPACE_CHANGED, message)
    }

    /// The request contains an invalid argument.
    pub fn invalid_argument(message: impl Into<String>) -> Self {
        Self::new(Code::InvalidArgument, "INVALID_ARGUMENT", message)
    }

    /// The cluster currently has no active node.
    pub fn no_active_node() -> Self {
        let message = "no node is active at the moment";
        Self::new(Code::Unavailable, reason::NO_ACTIVE_NODE, message)
    }

    /// This node is suspect, and a healthy one can serve. Released clients fail over on this reason.
    pub fn withdrawn() -> Self {
        let message = "this node does not serve requests, because its copy of the data is damaged or \
                       has diverged; use another node";
        Self::new(Code::Unavailable, reason::NO_ACTIVE_NODE, message)
    }

    /// This node waits for its data to be raised. Clients fail over on this reason.
    pub fn below_minimum_version() -> Self {
        let message = format!(
            "this node does not serve requests until the cluster version is raised to {}. An \
             unsealed leader of this release does that by itself. If the active node runs an earlier \
             release, run `{RAISE_COMMAND}` against that node",
            ClusterVersion::MINIMUM
        );
        Self::new(Code::Unavailable, reason::NO_ACTIVE_NODE, message)
    }

    /// The request needs the active node, but the caller disabled forwarding.
    pub fn forwarding_disabled() -> Self {
        let message = "this node is not the active node, and the request disabled forwarding";
        Self::new(Code::FailedPrecondition, "NOT_PASSED_ON", message)
    }

    /// This server is an open snapshot, and the request does more than read it.
    pub fn snapshot_read_only() -> Self {
        let message = "this server is a read-only snapshot: it cannot write, contact other systems \
             or act as a cluster; send the request to a running cluster";
        Self::new(Code::FailedPrecondition, "SNAPSHOT_READ_ONLY", message)
    }

    /// The request is node-local, but only the active node can spend a use of its token.
    pub fn needs_active_node() -> Self {
        let message = "this request is not forwarded, so a token with limited uses must send it to \
             the active node";
        Self::new(Code::FailedPrecondition, "USE_LIMITED_TOKEN", message)
    }

    /// The active node was lost during the request.
    pub fn active_node_lost(applied: Applied) -> Self {
        let message = match applied {
            Applied::No => "the active node was lost; nothing was applied",
            Applied::Maybe => "the active node was lost: the call may have been applied",
        };
        Self {
            applied,
            ..Self::new(Code::Unavailable, "ACTIVE_NODE_LOST", message)
        }
    }

    /// A token or lease has reached its expiry time, but a renewal may still commit.
    pub fn expiry_pending() -> Self {
        let message = "a token or lease has reached its expiry time, but an earlier renewal may \
             still be committed; retry shortly";
        Self::new(Code::Unavailable, reason::EXPIRY_PENDING, message)
    }

    /// Adjusts the error of a request that has spent a use of its token, and so has changed
    /// something whatever else failed.
    pub fn after_token_use(self) -> Self {
        Self {
            applied: Applied::Maybe,
            ..self.after_commit()
        }
    }

    /// Adjusts an error that occurred after a commit, so that no node takes the request for one that
    /// was not started.
    pub fn after_commit(self) -> Self {
        match self.reason {
            reason::NO_ACTIVE_NODE | reason::SEALED => Self::active_node_lost(Applied::Maybe),
            _ => self,
        }
    }

    /// The caller's deadline passed.
    pub fn deadline(applied: Applied) -> Self {
        let message = match applied {
            Applied::No => "the deadline passed; nothing was applied",
            Applied::Maybe => "the deadline passed: the call may have been applied",
        };
        Self {
            applied,
            ..Self::new(Code::DeadlineExceeded, "DEADLINE_EXCEEDED", message)
        }
    }

    /// The events that a watch requested have been deleted.
    pub fn compacted(oldest: u64) -> Self {
        let message = "events at this revision have been compacted; list the leases, then watch from \
             after the list's revision";
        Self {
            metadata: Some(("oldest_revision", oldest.to_string())),
            ..Self::new(Code::OutOfRange, "COMPACTED", message)
        }
    }

    /// A limit on open streams was reached.
    pub fn too_many_streams() -> Self {
        let message =
            "too many open streams for this token, its token tree, this address or this node";
        Self::new(Code::ResourceExhausted, "TOO_MANY_STREAMS", message)
    }

    /// The client does not read its stream fast enough.
    pub fn slow_consumer() -> Self {
        let message = "the client is not reading the stream fast enough; resume it after the last \
             received message";
        Self::new(Code::ResourceExhausted, "SLOW_CONSUMER", message)
    }

    /// The node is shutting down.
    pub fn stopping() -> Self {
        Self::new(Code::Unavailable, "STOPPING", "this node is shutting down")
    }

    /// The client exceeded a rate limit.
    pub fn rate_limited(after: Duration) -> Self {
        let message = "too many requests: a rate limit is exceeded";
        Self {
            retry_after: Some(after),
            ..Self::new(Code::ResourceExhausted, "RATE_LIMITED", message)
        }
    }

    /// An internal error. The message says what failed, and must not include request data.
    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(Code::Internal, "INTERNAL", message)
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        let Error {
            code,
            reason,
            message,
            applied,
            metadata,
            retry_after,
            denial: _,
            log_warning: _,
        } = error;
        error_status_with_details(code, reason, &message, applied, metadata, retry_after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message_at(reason: &'static str, path: &str) -> String {
        let error = Error::new(Code::NotFound, reason, "missing");
        error.at_path(path).message
    }

    #[test]
    fn a_read_that_a_snapshot_interrupts_is_not_a_storage_failure() {
        use tenure_core::state::{ReadError, StoreError};
        let reason = |error| Error::from(ReadError::Store(error)).reason;
        assert_eq!(reason(StoreError::Replaced), "STATE_REPLACED");
        assert_eq!(reason(StoreError::Failed("disk error".into())), "STORAGE");
    }

    #[test]
    fn only_errors_about_a_path_name_it() {
        assert_eq!(message_at("NO_ROUTE", "a/b"), "missing (a/b)");
        assert_eq!(message_at("TOKEN_NOT_FOUND", "a/b"), "missing");
    }

    #[test]
    fn a_long_path_is_truncated_between_characters() {
        let path = format!("a{}", "é".repeat(DENIAL_PART_BYTES_MAX));
        let kept = "é".repeat((DENIAL_PART_BYTES_MAX - 1) / 2);
        assert_eq!(message_at("NO_ROUTE", &path), format!("missing (a{kept})"));
    }
}
