//! Work in an external system that runs after a request's transaction commits. The response waits
//! for it.

use std::fmt;

use tenure_core::{
    barrier::NameChain,
    dedupe::{PendingRequest, WorkLink},
    lease::credential::RevocationTarget,
    state::{ConnectionKey, IssueAttempt, View},
    types::{MountId, UnixMillis},
};
use zeroize::Zeroizing;

use super::{
    aws::AwsCredentialSteps,
    database::{DatabaseCall, DatabaseServer},
    kubernetes::KubernetesCreation,
};

/// The work that a plan leaves for after its commit. None of it is done if the request fails.
#[derive(Default)]
pub struct AfterCommit {
    /// The work in an external system.
    pub follow_up: Option<FollowUp>,
    /// Warnings for the server's log.
    pub log_warnings: Vec<String>,
}

impl AfterCommit {
    /// Returns whether the response is incomplete until the credential exists, because the external
    /// system generates the secret.
    pub fn completes_response(&self) -> bool {
        self.credential()
            .is_some_and(|issue| issue.create.generates_secret_externally())
    }

    /// Identifies the attempt to create an external user, by Raft term, lease and user name.
    /// Returns `None` if the plan creates no user.
    pub fn issue_attempt(&self, term: u64) -> Option<IssueAttempt> {
        let issue = self.credential()?;

        Some(IssueAttempt {
            term,
            lease: issue.lease.clone(),
            username: issue.create.username()?.to_owned(),
        })
    }

    /// Defers the idempotency record until the follow-up completes, so that a retry cannot see the
    /// response earlier. Returns false if the plan neither creates a credential nor rotates a
    /// password.
    pub fn defer_idempotency_record(&mut self, request: &PendingRequest) -> bool {
        match &mut self.follow_up {
            Some(FollowUp::Issue(issue)) => issue.request = Some(request.clone()),
            Some(FollowUp::Rotate(rotation)) => rotation.request = Some(request.clone()),
            _ => return false,
        }
        true
    }

    /// Returns the link for a follow-up that the active node resumes if it is interrupted, unless
    /// an earlier request has that link.
    pub fn work_link(&self, view: &View<'_>) -> Option<WorkLink> {
        match &self.follow_up {
            Some(FollowUp::Rotate(rotation)) if !rotation.inherits_link => {
                Some(rotation.work_link(view))
            }
            _ => None,
        }
    }

    fn credential(&self) -> Option<&PendingCredential> {
        match &self.follow_up {
            Some(FollowUp::Issue(issue)) => Some(issue),
            _ => None,
        }
    }
}

/// Work that follows a commit. Does not implement `Debug` because it may hold secrets.
pub enum FollowUp {
    /// Creates a credential.
    Issue(Box<PendingCredential>),
    /// Waits for the revocation of the credentials whose leases the transaction revoked.
    Revoke(AwaitedRevocation),
    /// Rotates a password.
    Rotate(Box<Rotation>),
    /// Closes a connection's sessions. They are reopened on demand.
    Reset(ConnectionKey),
    /// Runs the mount's periodic task now instead of within the next minute.
    Periodic {
        /// The mount.
        mount: MountId,
        /// The reply's warning that the work is not done, which is removed once the task succeeds. The
        /// copies of the reply that are saved for a retry or wrapped keep it.
        warning: String,
    },
    /// Like `Periodic`, but the response waits only briefly for the task, and gets no warning.
    StartPeriodic(MountId),
}

/// A credential to create.
pub struct PendingCredential {
    /// The key of its lease.
    pub lease: NameChain,
    /// When the lease was created.
    pub started_at: UnixMillis,
    /// The revision on which the lease was planned.
    pub revision: u64,
    /// The external call that creates the credential.
    pub create: CreateCredential,
    /// Identifies the idempotency record for the response, if the request has a request ID.
    pub request: Option<PendingRequest>,
}

/// The external call that creates a credential. Does not implement `Debug` because it holds
/// secrets.
pub enum CreateCredential {
    /// A call to a database server.
    Database(DatabaseCall),
    /// A sequence of AWS actions.
    Aws(AwsCredentialSteps),
    /// Kubernetes objects, and a token.
    Kubernetes(KubernetesCreation),
}

impl CreateCredential {
    /// Returns whether the external system generates the secret, which is then unknown until the
    /// credential exists.
    pub fn generates_secret_externally(&self) -> bool {
        match self {
            Self::Database(_) => false,
            Self::Aws(_) | Self::Kubernetes(_) => true,
        }
    }

    /// Returns the name of the user that the call creates.
    pub fn username(&self) -> Option<&str> {
        match self {
            Self::Database(call) => Some(&call.operation.statements()?.name),
            Self::Aws(steps) => {
                let mut parameters = steps.actions.iter().flat_map(|action| &action.parameters);
                let (_, username) = parameters.find(|(name, _)| name == "UserName")?;
                Some(username)
            }
            Self::Kubernetes(creation) => Some(&creation.objects.name),
        }
    }
}

impl From<DatabaseCall> for CreateCredential {
    fn from(call: DatabaseCall) -> Self {
        Self::Database(call)
    }
}

impl From<AwsCredentialSteps> for CreateCredential {
    fn from(create: AwsCredentialSteps) -> Self {
        Self::Aws(create)
    }
}

/// Credentials that must be revoked before the response is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AwaitedRevocation {
    /// Selects the credentials.
    pub credentials: RevocationTarget,
    /// Whether to abandon credentials that the external system refuses to revoke.
    pub force: bool,
}

/// A password rotation in an external system. Both the old and the new password are stored until it
/// is known which is in effect. Does not implement `Debug` because it holds secrets.
pub struct Rotation {
    /// The connection or static role whose password is rotated.
    pub target: RotationTarget,
    /// When the new password was stored.
    pub started_at: UnixMillis,
    /// The password's status if the outcome of this attempt is never recorded.
    pub status_if_interrupted: RotationStatus,
    /// The call that sets the new password. If the rotation only has to learn the outcome of an
    /// earlier attempt, the call just logs in.
    pub call: DatabaseCall,
    /// Logins with the old and the new password, if only a login can show which is in effect.
    pub probes: Option<PasswordProbes>,
    /// Whether this attempt has taken over an earlier attempt's link to its request.
    pub inherits_link: bool,
    /// Identifies the idempotency record for the response, if the request has a request ID.
    pub request: Option<PendingRequest>,
}

impl Rotation {
    /// Returns the link to the request that started this rotation. The new password identifies the
    /// rotation, so an attempt that replaces the password also moves the link.
    pub fn work_link(&self, view: &View<'_>) -> WorkLink {
        let password = match self.call.operation.statements() {
            Some(statements) => &statements.password,
            None => &self.call.server.next_password,
        };
        let password = password.as_ref().map_or("", |password| password.expose());

        self.target.work_link(view, password)
    }
}

impl RotationTarget {
    /// Returns the link of the rotation that sets this password.
    pub(crate) fn work_link(&self, view: &View<'_>, password: &str) -> WorkLink {
        let name = [
            self.mount.as_bytes(),
            self.name.as_bytes(),
            b"/",
            password.as_bytes(),
        ];
        WorkLink::new(view, &Zeroizing::new(name.concat()))
    }
}

/// The settings for logging in to one server with the old and the new password.
pub struct PasswordProbes {
    /// Uses the old password.
    pub old: DatabaseServer,
    /// Uses the new password.
    pub new: DatabaseServer,
}

/// Identifies the connection or static role whose password is rotated.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RotationTarget {
    /// The mount's ID.
    pub mount: MountId,
    /// True for a connection's root password, false for a static role's.
    pub is_root: bool,
    /// The name of the connection or role.
    pub name: String,
}

/// The outcome of an attempt to rotate a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RotationOutcome {
    /// The new password is in effect.
    Changed,
    /// The old password is in effect.
    Unchanged,
    /// The external system set the new password, but no login has verified it yet.
    Unverified,
    /// This attempt changed nothing, but an earlier one may have.
    NotApplied,
    /// Either password may be in effect, and no attempt is in progress.
    Unknown,
    /// Either password may be in effect, and the attempt may still be applied.
    Pending,
}

/// An attempt to rotate a password, after the external system has responded or timed out.
#[derive(Clone, Copy)]
pub struct FinishedAttempt<'a> {
    /// The connection or static role whose password is rotated.
    pub target: &'a RotationTarget,
    /// When the attempt started.
    pub started_at: UnixMillis,
    /// Which password is in effect.
    pub outcome: RotationOutcome,
    /// The cause of the failure, if any. It contains no password.
    pub error: Option<&'a str>,
}

/// What happens to a password without another request. Its `Display` text ends the error of a failed
/// rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RotationStatus {
    /// The stored password is in effect, and no rotation is due.
    Idle,
    /// The stored password is in effect, and a rotation is due.
    Due,
    /// A static role's new password may be in effect. Unless the first attempt is rejected, it is set
    /// again until that succeeds.
    Pending,
    /// Like `Pending`, for the user of a static role that is not served.
    SwitchPending,
    /// A connection's new password may be in effect. It is verified, but not set again.
    Unverified,
}

impl RotationStatus {
    /// Returns whether an attempt may have taken effect.
    pub fn may_be_applied(self) -> bool {
        !matches!(self, Self::Idle | Self::Due)
    }
}

impl fmt::Display for RotationStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Idle => "the password is unchanged",
            Self::Due => "the password is unchanged, but a rotation is due, so retries continue",
            Self::Pending => {
                "the password may have changed or may still change, because retries continue while \
                 the role reports rotation_pending"
            }
            Self::SwitchPending => {
                "the served credential stays valid, but the role may still switch users, so read it \
                 before you repeat the request"
            }
            Self::Unverified => {
                "the password may have changed, so Tenure stores the old and the new one until a \
                 login shows which is in effect"
            }
        })
    }
}
