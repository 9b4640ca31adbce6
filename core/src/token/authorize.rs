//! Authorization. A token's policies decide by the logical path and operation of each action. A
//! path means the same over every protocol.
//!
//! Every operation requires a [`Permit`], and only [`authorize`] creates one.

use std::{borrow::Cow, sync::Arc};

use super::{CallerToken, Context, Denial, MissingPrivilege, TokenEntry, TokenError};
use crate::{
    policy::{Acl, DenyReason, Operation, Parameters, RequestParameters},
    types::{Accessor, RoleName, TokenId, Ttl, TtlRequest},
};

/// The token that a request operates on.
#[derive(Clone, Debug)]
pub enum TokenTarget {
    /// The caller's own token.
    Caller,
    /// The token with this ID.
    Id(TokenId),
    /// The token with this accessor.
    Accessor(Accessor),
}

impl TokenTarget {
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
    pub fallback_prefix: Option<&'a str>,
    /// An alternative path. The same operation there also allows this action, without `sudo`,
    /// unless `path` is explicitly denied.
    pub fallback_path: Option<&'a str>,
    /// Whether any valid token is allowed. The result then depends on the token's permissions.
    pub any_token: bool,
}

impl<'a> RequiredAccess<'a> {
    /// Requires `operation` on `path`.
    pub fn new(operation: Operation, path: impl Into<Cow<'a, str>>) -> Self {
        Self {
            operation,
            path: path.into(),
            root_protected: false,
            fallback_prefix: None,
            fallback_path: None,
            any_token: false,
        }
    }

    /// Also accepts the same operation on another path.
    pub fn with_fallback_path(self, path: &'a str) -> Self {
        Self {
            fallback_path: Some(path),
            ..self
        }
    }

    /// Allows any valid token.
    pub fn allow_any_token(self) -> Self {
        Self {
            any_token: true,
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
    pub(super) fn policy_path(&self) -> Cow<'static, str> {
        match self {
            Self::Child => "auth/token/create".into(),
            Self::Orphan => "auth/token/create-orphan".into(),
            Self::Role(name) => format!("auth/token/create/{name}").into(),
        }
    }
}

/// Look up a token.
pub struct Lookup(pub TokenTarget);
/// Renew a token by this increment.
pub struct Renew(pub TokenTarget, pub TtlRequest);
/// Revoke a token and all its descendants.
pub struct Revoke(pub TokenTarget);
/// Revoke a token and make its children orphans.
pub struct RevokeOrphan(pub TokenTarget);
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
    ShowAutopilotConfig,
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
    Rekey(ShareKind, QuorumStep),
    /// Perform one step of generating a root token from a quorum of shares.
    GenerateRoot(QuorumStep),
}

/// The kinds of key shares that can be rekeyed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareKind {
    /// Shares of the root key.
    Root,
    /// Shares of the recovery key, used with auto-unseal.
    Recovery,
}

/// A step of an operation that needs a quorum of key shares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuorumStep {
    /// Read the progress.
    Show,
    /// Start an attempt.
    Start,
    /// Submit a share.
    Update,
    /// Cancel the attempt.
    Cancel,
    /// Read the progress of verifying the new shares.
    ShowVerification,
    /// Submit a new share for verification.
    Verify,
    /// Restart verification.
    ResetVerification,
    /// Read the backup of encrypted shares.
    ShowBackup,
    /// Delete the backup.
    DeleteBackup,
}

impl QuorumStep {
    fn required_access(self, path: &'static str) -> RequiredAccess<'static> {
        let operation = match self {
            Self::Show | Self::ShowVerification | Self::ShowBackup => Operation::Read,
            Self::Start | Self::Update | Self::Verify => Operation::Update,
            Self::Cancel | Self::ResetVerification | Self::DeleteBackup => Operation::Delete,
        };
        RequiredAccess::new(operation, path).root_protected()
    }
}

impl Action for Create {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Update, self.0.policy_path())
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
            TokenTarget::Caller => Operation::Read,
            TokenTarget::Id(_) | TokenTarget::Accessor(_) => Operation::Update,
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
            Self::ShowAutopilotConfig => {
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
            Self::Rekey(shares, step) => step.required_access(match (shares, step) {
                (ShareKind::Root, QuorumStep::Update) => "sys/rotate/root/update",
                (ShareKind::Recovery, QuorumStep::Update) => "sys/rotate/recovery/update",
                (
                    ShareKind::Root,
                    QuorumStep::ShowVerification
                    | QuorumStep::Verify
                    | QuorumStep::ResetVerification,
                ) => "sys/rotate/root/verify",
                (
                    ShareKind::Recovery,
                    QuorumStep::ShowVerification
                    | QuorumStep::Verify
                    | QuorumStep::ResetVerification,
                ) => "sys/rotate/recovery/verify",
                (ShareKind::Root, QuorumStep::ShowBackup | QuorumStep::DeleteBackup) => {
                    "sys/rotate/root/backup"
                }
                (ShareKind::Recovery, QuorumStep::ShowBackup | QuorumStep::DeleteBackup) => {
                    "sys/rotate/recovery/backup"
                }
                (ShareKind::Root, _) => "sys/rotate/root/init",
                (ShareKind::Recovery, _) => "sys/rotate/recovery/init",
            }),
            Self::GenerateRoot(step) => step.required_access(match step {
                QuorumStep::Update => "sys/generate-root/update",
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
    pub(crate) caller: CallerToken,
    sudo: bool,
}

impl<'a, A> Permit<'a, A> {
    /// Returns the authorized caller.
    pub fn caller(&self) -> &CallerToken {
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
    pub(super) fn require_sudo(&self, operation: &'static str) -> Result<(), MissingPrivilege> {
        if self.sudo {
            Ok(())
        } else {
            Err(MissingPrivilege::NoSudo(operation))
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
    caller: &CallerToken,
    action: A,
) -> Result<Permit<'a, A>, TokenError> {
    authorize_with(context, caller, action, context.parameters)
}

/// Like [`authorize`], with explicit parameters, for requests whose parameters are known only after
/// routing.
///
/// # Errors
/// Same as [`authorize`].
pub fn authorize_with<'a, A: Action>(
    context: Context<'a>,
    caller: &CallerToken,
    action: A,
    submitted: &dyn RequestParameters,
) -> Result<Permit<'a, A>, TokenError> {
    let (caller, acl) = current_caller_and_acl(context, caller)?;
    let access = action.required_access();
    let submitted = constrained_parameters(submitted, &acl);
    let (reason, sudo) = evaluate(&acl, &access, &submitted, context.wrap_ttl);
    if let Some(reason) = reason {
        let denial = Denial::new(&acl, &access, &submitted, &caller, reason, sudo);
        return Err(TokenError::NotGranted(Box::new(denial)));
    }
    drop(access);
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
    caller: &CallerToken,
    actions: impl IntoIterator<Item = A>,
) -> Result<Vec<bool>, TokenError> {
    let (_, acl) = current_caller_and_acl(context, caller)?;
    let submitted = constrained_parameters(context.parameters, &acl);
    let is_allowed = |action: A| {
        evaluate(
            &acl,
            &action.required_access(),
            &submitted,
            context.wrap_ttl,
        )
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
    caller: &CallerToken,
    actions: impl IntoIterator<Item = A>,
) -> Result<bool, TokenError> {
    let acl = caller.entry.acl(context)?;
    let is_possible = |action: A| {
        let (reason, _) = evaluate(
            &acl,
            &action.required_access(),
            &Parameters::default(),
            context.wrap_ttl,
        );
        matches!(reason, None | Some(DenyReason::Parameters))
    };
    Ok(actions.into_iter().any(is_possible))
}

/// Returns whether a valid token other than the caller's is allowed to perform an action.
pub(crate) fn is_allowed<A: Action>(
    context: Context<'_>,
    entry: &TokenEntry,
    action: &A,
) -> Result<bool, TokenError> {
    let acl = entry.acl(context)?;
    let submitted = constrained_parameters(context.parameters, &acl);
    let (reason, _) = evaluate(
        &acl,
        &action.required_access(),
        &submitted,
        context.wrap_ttl,
    );
    Ok(reason.is_none())
}

fn current_caller_and_acl(
    context: Context<'_>,
    caller: &CallerToken,
) -> Result<(CallerToken, Arc<Acl>), TokenError> {
    let caller = caller.validate_in(context)?;
    let acl = caller.entry.acl(context)?;
    Ok((caller, acl))
}

/// Returns the request's parameters if the ACL has any parameter constraints. They always come from
/// the request and never from the action, so every submitted field is checked even if it is unused.
fn constrained_parameters<'a>(submitted: &'a dyn RequestParameters, acl: &Acl) -> Parameters<'a> {
    match acl.constrains_parameters() {
        true => submitted.parameters(),
        false => Parameters::default(),
    }
}

/// Returns the reason for denial, if any, and whether the caller has `sudo` on the path.
fn evaluate(
    acl: &Acl,
    access: &RequiredAccess<'_>,
    parameters: &Parameters<'_>,
    wrap_ttl: Option<Ttl>,
) -> (Option<DenyReason>, bool) {
    let decision = acl.decide(&access.path, access.operation, Some(parameters));
    let mut sudo = decision.sudo();
    let is_allowed_at = |path| {
        let decided = acl.decide(path, access.operation, Some(parameters));
        let permit = decided.into_permit();
        permit.is_ok_and(|permit| permit.wrapping().allows(wrap_ttl))
    };
    let reason = match decision.into_permit() {
        // The request must satisfy the rule's wrapping requirement and its TTL limits.
        Ok(decided) if !decided.wrapping().allows(wrap_ttl) => Some(DenyReason::Wrapping),
        Ok(_) if access.root_protected && !sudo => Some(DenyReason::Sudo),
        Ok(_) => None,
        Err(_) if access.any_token => None,
        Err(DenyReason::NoRule | DenyReason::Operation)
            if access.fallback_path.is_some_and(is_allowed_at) =>
        {
            sudo = false;
            None
        }
        Err(_)
            if access
                .fallback_prefix
                .is_some_and(|prefix| acl.allows_any_under(prefix)) =>
        {
            None
        }
        Err(reason) => Some(reason),
    };
    (reason, sudo)
}
