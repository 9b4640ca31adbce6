//! Authorization. A token's policies decide by the logical path and operation of each action. A
//! path means the same over every protocol.
//!
//! Every operation requires a [`Permit`], and only [`authorize`] creates one.

use std::{borrow::Cow, sync::Arc};

use super::{Caller, Context, Denial, Denied, Entry, TokenError};
use crate::{
    policy::{Acl, Operation, Parameters, Refusal, RequestParameters},
    types::{Accessor, RoleName, TokenId, Ttl, TtlRequest},
};

/// The token that a request operates on.
#[derive(Clone, Debug)]
pub enum Target {
    /// The caller's own token.
    Caller,
    /// The token with this ID.
    Id(TokenId),
    /// The token with this accessor.
    Accessor(Accessor),
}

impl Target {
    fn path(
        &self,
        own: &'static str,
        id: &'static str,
        accessor: &'static str,
    ) -> Cow<'static, str> {
        match self {
            Self::Caller => own.into(),
            Self::Id(_) => id.into(),
            Self::Accessor(_) => accessor.into(),
        }
    }
}

/// The access that an action requires from the caller's policies.
pub struct RequiredAccess<'a> {
    /// The operation to perform.
    pub operation: Operation,
    /// The logical path, without a leading slash.
    pub path: Cow<'a, str>,
    /// Whether `sudo` on the path is also required.
    pub root_protected: bool,
    /// A prefix. Any access under it also allows this action.
    pub or_in: Option<&'a str>,
    /// An alternative path. The same operation there also allows this action, without `sudo`,
    /// unless `path` is explicitly denied.
    pub or_at: Option<&'a str>,
    /// Whether any valid token is allowed. The result then depends on the token's permissions.
    pub of_everybody: bool,
}

impl<'a> RequiredAccess<'a> {
    /// Requires `operation` on `path`.
    pub fn new(operation: Operation, path: impl Into<Cow<'a, str>>) -> Self {
        Self {
            operation,
            path: path.into(),
            root_protected: false,
            or_in: None,
            or_at: None,
            of_everybody: false,
        }
    }

    /// Also accepts the same operation on another path.
    pub fn or_at(self, path: &'a str) -> Self {
        Self {
            or_at: Some(path),
            ..self
        }
    }

    /// Allows any valid token.
    pub fn of_everybody(self) -> Self {
        Self {
            of_everybody: true,
            ..self
        }
    }

    /// Also requires `sudo`.
    pub fn root_protected(self) -> Self {
        Self {
            root_protected: true,
            ..self
        }
    }
}

/// An action that a caller requests and that policies must authorize.
pub trait Action {
    /// Returns the access that the action requires.
    fn required_access(&self) -> RequiredAccess<'_>;
}

/// Create a token at this path. `create` itself checks the options that require `sudo`.
#[derive(Default)]
pub struct Create(pub CreatePath);

/// The paths that create tokens. Each is authorized separately.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum CreatePath {
    /// Create a child token.
    #[default]
    Child,
    /// Create an orphan token.
    Orphan,
    /// Create a token with this role.
    Role(RoleName),
}

impl CreatePath {
    pub(super) fn text(&self) -> Cow<'static, str> {
        match self {
            Self::Child => "auth/token/create".into(),
            Self::Orphan => "auth/token/create-orphan".into(),
            Self::Role(name) => format!("auth/token/create/{name}").into(),
        }
    }
}

/// Look up a token.
pub struct Lookup(pub Target);
/// Renew a token by this increment.
pub struct Renew(pub Target, pub TtlRequest);
/// Revoke a token and all its descendants.
pub struct Revoke(pub Target);
/// Revoke a token and make its children orphans.
pub struct RevokeOrphan(pub Target);
/// List all tokens.
pub struct ListTokens;

/// Administrative actions on the cluster or a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Administer {
    /// Seal this node.
    Seal,
    /// Give up leadership.
    StepDown,
    /// Read the Raft membership.
    ShowMembers,
    /// Read the HA status of the nodes.
    ShowHa,
    /// Read the autopilot state, which includes member health.
    ShowHealth,
    /// Read the autopilot configuration.
    ShowWatch,
    /// List the version history.
    ListVersions,
    /// Read the cluster version.
    ShowClusterVersion,
    /// Raise the cluster version.
    RaiseClusterVersion,
    /// Read a node's metrics.
    ShowMetrics,
    /// Create a join token for a new node.
    MintJoinToken,
    /// Remove a member.
    RemoveMember,
    /// Save a snapshot of the state.
    SaveSnapshot,
    /// Restore a snapshot.
    RestoreSnapshot,
    /// Restore a snapshot even if it uses different keys.
    ForceRestoreSnapshot,
    /// Resume expiration after a restore.
    ResumeExpiration,
    /// Rotate the barrier key.
    Rotate,
    /// Read the status of the barrier key.
    ShowKeyStatus,
    /// Read the automatic key rotation settings.
    ShowRotationConfig,
    /// Perform one step of a rekey of these shares.
    Rekey(Shares, Step),
    /// Perform one step of generating a root token from a quorum of shares.
    GenerateRoot(Step),
}

/// The kinds of key shares that can be rekeyed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shares {
    /// Shares of the root key.
    Root,
    /// Shares of the recovery key, used with auto-unseal.
    Recovery,
}

/// A step of an operation that needs a quorum of key shares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Read the progress.
    Show,
    /// Start an attempt.
    Start,
    /// Submit a share.
    Update,
    /// Cancel the attempt.
    Cancel,
    /// Read the progress of verifying the new shares.
    ShowProof,
    /// Submit a new share for verification.
    Prove,
    /// Restart verification.
    ResetProof,
    /// Read the backup of encrypted shares.
    ShowBackup,
    /// Delete the backup.
    DeleteBackup,
}

impl Step {
    fn ask(self, path: &'static str) -> RequiredAccess<'static> {
        let operation = match self {
            Self::Show | Self::ShowProof | Self::ShowBackup => Operation::Read,
            Self::Start | Self::Update | Self::Prove => Operation::Update,
            Self::Cancel | Self::ResetProof | Self::DeleteBackup => Operation::Delete,
        };
        RequiredAccess::new(operation, path).root_protected()
    }
}

impl Action for Create {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Update, self.0.text())
    }
}

impl Action for Lookup {
    fn required_access(&self) -> RequiredAccess<'_> {
        let path = self.0.path(
            "auth/token/lookup-self",
            "auth/token/lookup",
            "auth/token/lookup-accessor",
        );
        let operation = match self.0 {
            Target::Caller => Operation::Read,
            Target::Id(_) | Target::Accessor(_) => Operation::Update,
        };
        RequiredAccess::new(operation, path)
    }
}

impl Action for Renew {
    fn required_access(&self) -> RequiredAccess<'_> {
        let path = self.0.path(
            "auth/token/renew-self",
            "auth/token/renew",
            "auth/token/renew-accessor",
        );
        RequiredAccess::new(Operation::Update, path)
    }
}

impl Action for Revoke {
    fn required_access(&self) -> RequiredAccess<'_> {
        let path = self.0.path(
            "auth/token/revoke-self",
            "auth/token/revoke",
            "auth/token/revoke-accessor",
        );
        RequiredAccess::new(Operation::Update, path)
    }
}

impl Action for RevokeOrphan {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Update, "auth/token/revoke-orphan").root_protected()
    }
}

impl Action for ListTokens {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::List, "auth/token/accessors").root_protected()
    }
}

impl Action for Administer {
    fn required_access(&self) -> RequiredAccess<'_> {
        match self {
            Self::Seal => RequiredAccess::new(Operation::Update, "sys/seal").root_protected(),
            Self::StepDown => {
                RequiredAccess::new(Operation::Update, "sys/step-down").root_protected()
            }
            Self::ShowMembers => {
                RequiredAccess::new(Operation::Read, "sys/storage/raft/configuration")
            }
            Self::ShowHa => RequiredAccess::new(Operation::Read, "sys/ha-status"),
            Self::ShowHealth => {
                RequiredAccess::new(Operation::Read, "sys/storage/raft/autopilot/state")
            }
            Self::ShowWatch => {
                RequiredAccess::new(Operation::Read, "sys/storage/raft/autopilot/configuration")
            }
            Self::ListVersions => RequiredAccess::new(Operation::List, "sys/version-history"),
            Self::ShowClusterVersion => RequiredAccess::new(Operation::Read, "sys/cluster-version"),
            Self::RaiseClusterVersion => {
                RequiredAccess::new(Operation::Update, "sys/cluster-version/raise").root_protected()
            }
            Self::ShowMetrics => RequiredAccess::new(Operation::Read, "sys/metrics"),
            Self::MintJoinToken => {
                RequiredAccess::new(Operation::Update, "sys/storage/raft/join-token")
                    .root_protected()
            }
            Self::RemoveMember => {
                RequiredAccess::new(Operation::Update, "sys/storage/raft/remove-peer")
                    .root_protected()
            }
            Self::SaveSnapshot => {
                RequiredAccess::new(Operation::Read, "sys/storage/raft/snapshot").root_protected()
            }
            Self::RestoreSnapshot => {
                RequiredAccess::new(Operation::Update, "sys/storage/raft/snapshot").root_protected()
            }
            Self::ForceRestoreSnapshot => {
                RequiredAccess::new(Operation::Update, "sys/storage/raft/snapshot-force")
                    .root_protected()
            }
            Self::ResumeExpiration => {
                RequiredAccess::new(Operation::Update, "sys/expiration/resume").root_protected()
            }
            Self::Rotate => RequiredAccess::new(Operation::Update, "sys/rotate").root_protected(),
            Self::ShowKeyStatus => RequiredAccess::new(Operation::Read, "sys/key-status"),
            Self::ShowRotationConfig => RequiredAccess::new(Operation::Read, "sys/rotate/config"),
            Self::Rekey(shares, step) => step.ask(match (shares, step) {
                (Shares::Root, Step::Update) => "sys/rotate/root/update",
                (Shares::Recovery, Step::Update) => "sys/rotate/recovery/update",
                (Shares::Root, Step::ShowProof | Step::Prove | Step::ResetProof) => {
                    "sys/rotate/root/verify"
                }
                (Shares::Recovery, Step::ShowProof | Step::Prove | Step::ResetProof) => {
                    "sys/rotate/recovery/verify"
                }
                (Shares::Root, Step::ShowBackup | Step::DeleteBackup) => "sys/rotate/root/backup",
                (Shares::Recovery, Step::ShowBackup | Step::DeleteBackup) => {
                    "sys/rotate/recovery/backup"
                }
                (Shares::Root, _) => "sys/rotate/root/init",
                (Shares::Recovery, _) => "sys/rotate/recovery/init",
            }),
            Self::GenerateRoot(step) => step.ask(match step {
                Step::Update => "sys/generate-root/update",
                _ => "sys/generate-root/attempt",
            }),
        }
    }
}

/// Proof that a caller is authorized for one action. It holds the context it was checked against,
/// so the action cannot be planned on a different view.
pub struct Permit<'a, A> {
    pub(crate) context: Context<'a>,
    pub(crate) action: A,
    pub(crate) caller: Caller,
    sudo: bool,
}

impl<'a, A> Permit<'a, A> {
    /// Returns the authorized caller.
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Returns the authorized action.
    pub fn action(&self) -> &A {
        &self.action
    }

    /// Returns the context that the action was authorized against.
    pub fn context(&self) -> Context<'a> {
        self.context
    }

    /// Returns whether the caller has `sudo` on the action's path.
    pub fn has_sudo(&self) -> bool {
        self.sudo
    }

    /// Fails unless the caller has `sudo`. `operation` completes the phrase "sudo is required to".
    pub(super) fn require_sudo(&self, what: &'static str) -> Result<(), Denied> {
        if self.sudo {
            Ok(())
        } else {
            Err(Denied::NoSudo(what))
        }
    }
}

/// Authorizes `caller` for an action. A caller that was identified on another view is validated
/// again: it may have been revoked since, and the transaction must depend on its validity and its
/// policies.
///
/// # Errors
/// Fails if the token is no longer valid, its policies deny the action, or the state cannot be
/// read.
pub fn authorize<'a, A: Action>(
    context: Context<'a>,
    caller: &Caller,
    action: A,
) -> Result<Permit<'a, A>, TokenError> {
    authorize_with(context, caller, action, context.sent)
}

/// Like [`authorize`], with explicit parameters, for requests whose parameters are known only after
/// routing.
///
/// # Errors
/// Same as [`authorize`].
pub fn authorize_with<'a, A: Action>(
    context: Context<'a>,
    caller: &Caller,
    action: A,
    sent: &dyn RequestParameters,
) -> Result<Permit<'a, A>, TokenError> {
    let (caller, acl) = looked_up(context, caller)?;
    let ask = action.required_access();
    let sent = parameters(sent, &acl);
    let (refusal, sudo) = judge(&acl, &ask, &sent, context.wrap_ttl);
    if let Some(refusal) = refusal {
        let denial = Denial::new(&acl, &ask, &sent, &caller, refusal, sudo);
        return Err(TokenError::NotGranted(Box::new(denial)));
    }
    drop(ask);
    Ok(Permit {
        context,
        action,
        caller,
        sudo,
    })
}

/// Returns whether each action is allowed. The caller is validated only once.
///
/// # Errors
/// Fails if the token is no longer valid or the state cannot be read.
pub fn allowed<A: Action>(
    context: Context<'_>,
    caller: &Caller,
    actions: impl IntoIterator<Item = A>,
) -> Result<Vec<bool>, TokenError> {
    let (_, acl) = looked_up(context, caller)?;
    let sent = parameters(context.sent, &acl);
    let is_allowed = |action: A| {
        judge(&acl, &action.required_access(), &sent, context.wrap_ttl)
            .0
            .is_none()
    };
    Ok(actions.into_iter().map(is_allowed).collect())
}

/// Returns whether any of the actions is allowed, ignoring parameter constraints. If none is, skip
/// existence checks, because their timing would reveal whether the object exists.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn may_be_allowed<A: Action>(
    context: Context<'_>,
    caller: &Caller,
    actions: impl IntoIterator<Item = A>,
) -> Result<bool, TokenError> {
    let acl = caller.entry.acl(context)?;
    let is_possible = |action: A| {
        let (refusal, _) = judge(
            &acl,
            &action.required_access(),
            &Parameters::default(),
            context.wrap_ttl,
        );
        matches!(refusal, None | Some(Refusal::Parameters))
    };
    Ok(actions.into_iter().any(is_possible))
}

/// Returns whether a valid token other than the caller's is allowed to perform an action.
pub(crate) fn is_allowed<A: Action>(
    context: Context<'_>,
    entry: &Entry,
    action: &A,
) -> Result<bool, TokenError> {
    let acl = entry.acl(context)?;
    let sent = parameters(context.sent, &acl);
    let (refusal, _) = judge(&acl, &action.required_access(), &sent, context.wrap_ttl);
    Ok(refusal.is_none())
}

fn looked_up(context: Context<'_>, caller: &Caller) -> Result<(Caller, Arc<Acl>), TokenError> {
    let caller = caller.alive_in(context)?;
    let acl = caller.entry.acl(context)?;
    Ok((caller, acl))
}

/// Returns the request's parameters if the ACL has any parameter constraints. They always come from
/// the request and never from the action, so every submitted field is checked even if it is unused.
fn parameters<'a>(sent: &'a dyn RequestParameters, acl: &Acl) -> Parameters<'a> {
    match acl.judges_parameters() {
        true => sent.parameters(),
        false => Parameters::default(),
    }
}

/// Returns the reason for denial, if any, and whether the caller has `sudo` on the path.
fn judge(
    acl: &Acl,
    ask: &RequiredAccess<'_>,
    parameters: &Parameters<'_>,
    wrap_ttl: Option<Ttl>,
) -> (Option<Refusal>, bool) {
    let decision = acl.decide(&ask.path, ask.operation, Some(parameters));
    let mut sudo = decision.sudo();
    let is_allowed_at = |path| {
        let decided = acl.decide(path, ask.operation, Some(parameters));
        let permit = decided.into_permit();
        permit.is_ok_and(|permit| permit.wrapping().admit(wrap_ttl))
    };
    let refusal = match decision.into_permit() {
        // The request must satisfy the rule's wrapping requirement and its TTL limits.
        Ok(decided) if !decided.wrapping().admit(wrap_ttl) => Some(Refusal::Wrapping),
        Ok(_) if ask.root_protected && !sudo => Some(Refusal::Sudo),
        Ok(_) => None,
        Err(_) if ask.of_everybody => None,
        Err(Refusal::NoRule | Refusal::Operation) if ask.or_at.is_some_and(is_allowed_at) => {
            sudo = false;
            None
        }
        Err(_) if ask.or_in.is_some_and(|folder| acl.reaches(folder)) => None,
        Err(refusal) => Some(refusal),
    };
    (refusal, sudo)
}
