//! Classifies the errors that clients get. One that a correct server would not return for the call
//! ends the run.

use std::{error::Error as _, time::Duration};

use tonic::{Code, ConnectError, Status};
use tonic_types::StatusExt as _;

use crate::{machine, model::Effect, world::world};

/// The reasons for which any call may fail while there are faults.
const TRANSIENT: &[&str] = &[
    "ACTIVE_NODE_LOST",
    "CONFLICT",
    "DEADLINE_EXCEEDED",
    "EXPIRY_PENDING",
    "NOT_INITIALIZED",
    "NO_ACTIVE_NODE",
    "OVERLOADED",
    "SEALED",
    "STATE_REPLACED",
    "STOPPING",
];

/// A failed call.
#[derive(Debug)]
pub struct Failure {
    /// The server's reason, or one that starts with a lowercase letter if there is none.
    pub reason: String,
    pub effect: Effect,
    /// The JSON that comes with the reason `MFA_REQUIRED`.
    pub mfa_requirement: Option<String>,
}

impl Failure {
    /// Creates a failure that the server did not report.
    pub fn local(reason: &str, effect: Effect) -> Self {
        let reason = reason.to_owned();
        Self {
            reason,
            effect,
            mfa_requirement: None,
        }
    }

    pub fn gave_up() -> Self {
        Self::local("gave up", Effect::Unknown)
    }
}

/// The properties of a call that decide which errors it may get.
#[derive(Clone, Copy)]
pub struct Target {
    pub node: usize,
    /// The name of the method, without its service.
    pub method: &'static str,
    /// Whether the caller's token can expire, be revoked or lack a permission.
    pub is_restricted: bool,
    pub is_in_namespace: bool,
    /// The true time at which the call started.
    pub started: Duration,
}

impl Target {
    /// Classifies an error, and ends the run if it is unexpected.
    pub fn failure(self, status: &Status) -> Failure {
        let failure = self.classify(status);
        let is_transient = TRANSIENT.contains(&&*failure.reason);
        let is_local = failure.reason.starts_with(char::is_lowercase);
        if (is_transient || is_local) && world().promise.covers(self) {
            self.fail(&format!("{} in a liveness run", failure.reason), status);
        }
        failure
    }

    fn classify(self, status: &Status) -> Failure {
        let Some(info) = status.get_details_error_info() else {
            let mut causes = std::iter::successors(status.source(), |error| (*error).source());
            return match status.source() {
                // Only the errors of the client's own transport have a cause.
                None => self.fail("an error without a reason", status),
                Some(_) if causes.any(|error| error.is::<ConnectError>()) => {
                    Failure::local("connection refused", Effect::NotApplied)
                }
                Some(_) => Failure::local("connection lost", Effect::Unknown),
            };
        };
        let reason = info.reason;
        let is_expected = match status.code() {
            Code::Internal | Code::DataLoss | Code::Unimplemented => false,
            Code::InvalidArgument => self.may_be_invalid(&reason),
            _ => TRANSIENT.contains(&&*reason) || self.expects(&reason),
        };
        if !is_expected {
            self.fail(&reason, status);
        }
        if matches!(&*reason, "SEALED" | "NOT_INITIALIZED") {
            world().machines[self.node].may_be_sealed.set(true);
        }
        let effect = match info.metadata.get("applied").map(String::as_str) {
            Some("no") => Effect::NotApplied,
            _ => Effect::Unknown,
        };
        Failure {
            reason,
            effect,
            mfa_requirement: info.metadata.get(tenure_proto::MFA_REQUIREMENT).cloned(),
        }
    }

    /// Returns whether the method can fail for this reason. If the reason is a statement about the
    /// state, the caller passes it to the model.
    fn expects(self, reason: &str) -> bool {
        match (self.method, reason) {
            ("GetSecret", "SECRET_NOT_FOUND") if self.is_in_namespace => true,
            (_, "INVALID_TOKEN") | ("GetSecret" | "Write" | "WritePolicy", "PERMISSION_DENIED") => {
                self.is_restricted
            }
            ("GetSecret", "SECRET_NOT_FOUND") | ("GrantLease", "QUOTA_EXCEEDED") => {
                !self.is_restricted
            }
            ("Unseal", "FENCED") => {
                world().plan.is_history() || world().counted("fault", "region lost") > 0
            }
            ("Fence", "NOT_RECOVERED")
            | ("RestoreSnapshot", "RESTORE_NEEDS_EXACT")
            | ("Unseal", "JOIN_REFUSED")
            | ("PromotePeer" | "DemotePeer", "NO_SUCH_MEMBER") => world().plan.is_history(),
            ("PutSecret", "CAS_MISMATCH")
            | ("ReadNamespace", "NAMESPACE_NOT_FOUND")
            | ("DeleteNamespace", "NAMESPACE_HAS_CHILDREN")
            | ("Login", "MFA_REQUIRED")
            | ("ValidateMfa", "MFA_DENIED" | "MFA_LOCKED")
            | ("LookupToken", "TOKEN_NOT_FOUND")
            | ("LookupLease" | "RenewLease" | "RevokeLease", "LEASE_NOT_FOUND")
            | ("Watch", "COMPACTED" | "SLOW_CONSUMER")
            | ("Unseal", "NOT_REPLICATED" | "NO_MEMBER_REACHED" | "TOO_MANY_SHARES")
            | ("StartRekey" | "UpdateRekey" | "VerifyRekey", "NO_ATTEMPT" | "ATTEMPT_UNDER_WAY")
            | ("CancelRekey" | "UpdateRekey" | "VerifyRekey", "BEING_JUDGED")
            | ("StepDown", "NO_TARGET" | "HAND_OVER_UNDER_WAY" | "HAND_OVER_FAILED")
            | ("RemovePeer", "LEADER" | "NO_SUCH_MEMBER" | "NOT_REMOVED")
            | ("PromotePeer" | "DemotePeer", "ROLE_NOT_CHANGED")
            | ("DemotePeer", "LEADER")
            | ("SaveSnapshot", "SNAPSHOT_BROKEN_OFF")
            | ("RestoreSnapshot", "RESTORE_UNDER_WAY" | "RESTORE_LOST")
            | ("RaiseClusterVersion", "MEMBERS_NOT_READY")
            | ("ResumeExpiration", "NOT_HELD") => true,
            _ => false,
        }
    }

    /// Returns whether the method's credentials can be outdated in this way.
    fn may_be_invalid(self, reason: &str) -> bool {
        matches!(
            (self.method, reason),
            ("LoginAppRole", "WRONG_CREDENTIALS")
                | ("ValidateMfa", "INVALID_MFA_REQUEST")
                | ("Unseal" | "UpdateRekey", "WRONG_SHARES" | "INVALID_SHARE")
                | ("UpdateRekey" | "VerifyRekey", "WRONG_NONCE")
        )
    }

    fn fail(self, error: &str, status: &Status) -> ! {
        let (node, method) = (machine::name(self.node), self.method);
        let (code, message) = (status.code(), status.message());
        world().fail(format_args!(
            "{node} returned {error} for {method}: {code:?}, {message}"
        ))
    }
}
