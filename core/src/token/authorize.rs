//! Who may do what: the policies of a token decide, by the logical path of what it asks and
//! by what it wants done there. A path means the same over every protocol.
//!
//! A [`Permit`] is the only way into an operation, and only [`authorize`] makes one.

use std::{borrow::Cow, sync::Arc};

use super::{Caller, Context, Denial, Denied, Entry, TokenError};
use crate::{
    policy::{Acl, Operation, Parameters, Refusal, RequestParameters},
    types::{Accessor, RoleName, TokenId, Ttl, TtlRequest},
};

/// The token that a request is about.
#[derive(Clone, Debug)]
pub enum Target {
    /// The caller's own.
    Caller,
    /// The token of this id.
    Id(TokenId),
    /// The token of this accessor.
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

/// What policies are asked.
pub struct RequiredAccess<'a> {
    /// What is to be done.
    pub operation: Operation,
    /// The logical path that it is done to, without a leading slash.
    pub path: Cow<'a, str>,
    /// Whether it needs `sudo` on the path beside the operation.
    pub root_protected: bool,
    /// A folder: whoever may do anything at all in it may do this, too.
    pub or_in: Option<&'a str>,
    /// Another path: whoever may do the same there may do it here, without `sudo`, unless it is denied
    /// here.
    pub or_at: Option<&'a str>,
    /// Whoever has a token may do it: what it gives depends on its rights.
    pub of_everybody: bool,
}

impl<'a> RequiredAccess<'a> {
    /// To do something to a path.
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

    /// The same for whoever may do it at another path.
    pub fn or_at(self, path: &'a str) -> Self {
        Self {
            or_at: Some(path),
            ..self
        }
    }

    /// The same for whoever has a token.
    pub fn of_everybody(self) -> Self {
        Self {
            of_everybody: true,
            ..self
        }
    }

    /// The same with `sudo`.
    pub fn root_protected(self) -> Self {
        Self {
            root_protected: true,
            ..self
        }
    }
}

/// Something that a caller asks to do.
pub trait Action {
    /// What policies are asked about it.
    fn required_access(&self) -> RequiredAccess<'_>;
}

/// Create a token, at this path. What needs `sudo` about it, `create` checks itself.
#[derive(Default)]
pub struct Create(pub CreatePath);

/// The paths at which tokens are made: each is a right of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum CreatePath {
    /// A child.
    #[default]
    Child,
    /// A token without a parent.
    Orphan,
    /// What this role says.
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
/// Renew a token, by this increment.
pub struct Renew(pub Target, pub TtlRequest);
/// Revoke a token and all that descends from it.
pub struct Revoke(pub Target);
/// Revoke a token and let its children live.
pub struct RevokeOrphan(pub Target);
/// List all tokens.
pub struct ListTokens;

/// Run the cluster or the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Administer {
    /// Seal this node.
    Seal,
    /// Give up leadership.
    StepDown,
    /// See the members.
    ShowMembers,
    /// See the members as nodes that serve clients.
    ShowHa,
    /// See the health of the members.
    ShowHealth,
    /// See how the members are watched.
    ShowWatch,
    /// See the versions that have run the cluster.
    ListVersions,
    /// Read the cluster version.
    ShowClusterVersion,
    /// Raise the cluster version.
    RaiseClusterVersion,
    /// See the metrics of a node.
    ShowMetrics,
    /// Mint a token with which a node may join.
    MintJoinToken,
    /// Remove a member.
    RemoveMember,
    /// Save a snapshot of the state.
    SaveSnapshot,
    /// Put the state of a snapshot in the place of this one.
    RestoreSnapshot,
    /// The same, whatever its keys.
    ForceRestoreSnapshot,
    /// Let the expiration manager go on after a restore.
    ResumeExpiration,
    /// Add a barrier key.
    Rotate,
    /// See the barrier key's term.
    ShowKeyStatus,
    /// See when barrier keys are added by themselves.
    ShowRotationConfig,
    /// See, begin, advance, cancel or prove a rekey of these shares.
    Rekey(Shares, Step),
    /// See, begin, advance or cancel the making of a root token by the quorum.
    GenerateRoot(Step),
}

/// Shares that can be made anew.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shares {
    /// Those of the root key.
    Root,
    /// Those of the recovery key, where a provider keeps the root key.
    Recovery,
}

/// A step of what a quorum does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// See how far it is.
    Show,
    /// Begin it.
    Start,
    /// Give a share.
    Update,
    /// Give it up.
    Cancel,
    /// See how far the proof of new shares is.
    ShowProof,
    /// Give a new share.
    Prove,
    /// Begin the proof again.
    ResetProof,
    /// See the encrypted shares that are kept.
    ShowBackup,
    /// Delete them.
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

/// The right of one caller to one action. It holds what it was judged by, so that the
/// action can't be planned on another view than its right.
pub struct Permit<'a, A> {
    pub(crate) context: Context<'a>,
    pub(crate) action: A,
    pub(crate) caller: Caller,
    sudo: bool,
}

impl<'a, A> Permit<'a, A> {
    /// Whose right it is.
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// What it is for.
    pub fn action(&self) -> &A {
        &self.action
    }

    /// What it was judged by.
    pub fn context(&self) -> Context<'a> {
        self.context
    }

    /// Whether it goes beyond what the operation itself needs.
    pub fn has_sudo(&self) -> bool {
        self.sudo
    }

    /// Refuses what needs `sudo` on the path.
    pub(super) fn require_sudo(&self, what: &'static str) -> Result<(), Denied> {
        if self.sudo {
            Ok(())
        } else {
            Err(Denied::NoSudo(what))
        }
    }
}

/// Whether `caller` may do this. A caller that was looked at elsewhere is looked at again: it may have
/// been revoked since, and a transaction must rest on its being alive and on its policies.
///
/// # Errors
/// The token is not valid any more, its policies don't grant it, or the state can't be read.
pub fn authorize<'a, A: Action>(
    context: Context<'a>,
    caller: &Caller,
    action: A,
) -> Result<Permit<'a, A>, TokenError> {
    authorize_with(context, caller, action, context.sent)
}

/// The same for a call whose parameters mean something only where its path leads.
///
/// # Errors
/// As [`authorize`].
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

/// What of these things `caller` may do: it is looked up once, however many they are.
///
/// # Errors
/// The token is not valid any more, or the state can't be read.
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

/// Whether some rule lets the caller do one of these things, whatever it says of parameters. Where none does,
/// nobody looks at what is there: the time that it takes would tell.
///
/// # Errors
/// The state can't be read.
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

/// Whether a living token may do this, where it isn't the caller's.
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

/// What the caller asks with, as far as its policies speak of parameters at all. No action brings its
/// own: what the request holds is judged, whatever becomes of it.
fn parameters<'a>(sent: &'a dyn RequestParameters, acl: &Acl) -> Parameters<'a> {
    match acl.judges_parameters() {
        true => sent.parameters(),
        false => Parameters::default(),
    }
}

/// Why it isn't allowed, if it isn't; and whether the caller has `sudo` there.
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
        // What may only be given wrapped, and for how long, isn't given otherwise.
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
