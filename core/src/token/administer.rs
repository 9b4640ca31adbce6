//! Administrative actions on the cluster or a node, and the policy paths that authorize them.

use super::{Action, RequiredAccess};
use crate::policy::Operation;

const FENCE_PATH: &str = "sys/storage/raft/fence";
const STATE_CHECK_PATH: &str = "sys/storage/raft/verify";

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
    /// Make a member a voter.
    PromoteMember,
    /// Make a member a non-voter.
    DemoteMember,
    /// Stop the members that a recovery removed.
    Fence,
    /// Read whether those members have stopped.
    ReadFence,
    /// Compare the members' states.
    StartStateCheck,
    /// Read the progress and result of that comparison.
    ReadStateCheck,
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
    /// Read the recovery unseal setting, or perform one step of enabling it.
    RecoveryUnseal(QuorumStep),
    /// Disable recovery unseal.
    DisableRecoveryUnseal,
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
            Self::PromoteMember => {
                RequiredAccess::new(Operation::Update, "sys/storage/raft/promote").root_protected()
            }
            Self::DemoteMember => {
                RequiredAccess::new(Operation::Update, "sys/storage/raft/demote").root_protected()
            }
            Self::Fence => RequiredAccess::new(Operation::Update, FENCE_PATH).root_protected(),
            Self::StartStateCheck => {
                RequiredAccess::new(Operation::Update, STATE_CHECK_PATH).root_protected()
            }
            Self::ReadStateCheck => {
                RequiredAccess::new(Operation::Read, STATE_CHECK_PATH).root_protected()
            }
            Self::ReadFence => RequiredAccess::new(Operation::Read, FENCE_PATH).root_protected(),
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
            Self::RecoveryUnseal(step) => step.required_access(match step {
                QuorumStep::Show => "sys/recovery-unseal",
                QuorumStep::Update => "sys/recovery-unseal/update",
                _ => "sys/recovery-unseal/attempt",
            }),
            Self::DisableRecoveryUnseal => {
                RequiredAccess::new(Operation::Delete, "sys/recovery-unseal").root_protected()
            }
        }
    }
}
