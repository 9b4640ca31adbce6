//! Converts the errors of `core` and `raft` into the errors that clients see. The details of a
//! storage error go only to the log.

use std::sync::Arc;

use tenure_core::{
    barrier::BarrierError,
    cluster_version::{RAISE_COMMAND, VersionTooLow},
    dedupe::DedupeError,
    lease::LeaseError,
    mount::MountError,
    policy::ManagePolicyError,
    quota::{LeaseCountError, QuotaError},
    request_error::RequestError,
    restore::needs_exact,
    seal::SealError,
    state,
    token::{Denial, ErrorKind, TokenError},
};
use tenure_edge::listen::Applied;
use tenure_raft::{
    backup::FormatError,
    batch::SubmitError,
    node::{JoinError, RestoreError},
    reads::ReadError,
};
use tonic::Code;

use super::{Error, MOUNT};

impl From<TokenError> for Error {
    fn from(error: TokenError) -> Self {
        match error {
            TokenError::NotUsableHere => Self {
                message: error.to_string(),
                ..Self::unverified_token()
            },
            _ => from_core_error(error.kind(), error.reason(), &error),
        }
    }
}

impl From<ManagePolicyError> for Error {
    fn from(error: ManagePolicyError) -> Self {
        from_core_error(error.kind(), error.reason(), &error)
    }
}

impl From<MountError> for Error {
    fn from(error: MountError) -> Self {
        let converted = from_core_error(error.kind(), error.reason(), &error);
        let Some(mount) = error.mount() else {
            return converted;
        };
        let mount = format!("{}/", mount.as_str());
        let named = converted.naming(&mount);
        Self {
            metadata: Some((MOUNT, mount)),
            ..named
        }
    }
}

impl From<RequestError> for Error {
    fn from(error: RequestError) -> Self {
        if let Some(cause) = error.cause {
            tracing::info!(cause, reason = error.reason, "request rejected");
        }

        Self {
            log_warning: error.log_warning.clone(),
            ..from_core_error(error.kind, error.reason, &error)
        }
    }
}

impl From<QuotaError> for Error {
    fn from(error: QuotaError) -> Self {
        from_core_error(error.kind(), error.reason(), &error)
    }
}

impl From<LeaseCountError> for Error {
    fn from(error: LeaseCountError) -> Self {
        TokenError::from(error).into()
    }
}

impl From<LeaseError> for Error {
    fn from(error: LeaseError) -> Self {
        let key = match error {
            // The HTTP API treats a missing lease as revoked, unless it may belong to another token.
            LeaseError::NotFoundAmongOwn(_) => Some(tenure_proto::ONLY_OWN_LEASES_SEARCHED),
            LeaseError::MisdirectedPrefix(_) => Some(tenure_proto::PREFIX_HAS_NO_LEASES),
            _ => None,
        };

        Self {
            metadata: key.map(|key| (key, true.to_string())),
            ..from_core_error(error.kind(), error.reason(), &error)
        }
    }
}

/// Converts a failed join into the error for its caller.
impl From<&JoinError> for Error {
    fn from(error: &JoinError) -> Self {
        let (code, reason) = match error {
            JoinError::Initialized => (Code::FailedPrecondition, "ALREADY_INITIALIZED"),
            JoinError::Malformed => (Code::InvalidArgument, "INVALID_JOIN_TOKEN"),
            JoinError::Unreachable(_) => (Code::Unavailable, "NO_MEMBER_REACHED"),
            JoinError::Refused(_) => (Code::PermissionDenied, "JOIN_REFUSED"),
            JoinError::WrongQuorum => (Code::InvalidArgument, "WRONG_SHARES"),
            JoinError::Provider(_) => (Code::FailedPrecondition, "OTHER_SEAL"),
            JoinError::Start(_) => (Code::Internal, "JOIN_FAILED"),
        };
        Self::new(code, reason, error.to_string())
    }
}

/// Converts an error from the request logic in `tenure_core`.
fn from_core_error(
    kind: ErrorKind,
    reason: &'static str,
    error: &(dyn std::error::Error + 'static),
) -> Error {
    let code = match kind {
        ErrorKind::Unauthenticated => return Error::invalid_token(),
        ErrorKind::Storage => return storage_error(error),
        ErrorKind::PermissionDenied => Code::PermissionDenied,
        ErrorKind::NotFound => Code::NotFound,
        ErrorKind::AlreadyExists => Code::AlreadyExists,
        ErrorKind::InvalidArgument => Code::InvalidArgument,
        ErrorKind::FailedPrecondition => Code::FailedPrecondition,
        ErrorKind::ResourceExhausted => Code::ResourceExhausted,
        ErrorKind::Unimplemented => Code::Unimplemented,
        ErrorKind::Unavailable => Code::Unavailable,
    };
    Error {
        denial: Denial::from_error(error).cloned().map(Arc::new),
        ..Error::new(code, reason, error.to_string())
    }
}

impl From<DedupeError> for Error {
    fn from(error: DedupeError) -> Self {
        let code = match error {
            DedupeError::Malformed => Code::InvalidArgument,
            DedupeError::Reused => Code::AlreadyExists,
            DedupeError::Pending => Code::Aborted,
            DedupeError::Read(_) => return storage_error(&error),
        };
        Self::new(code, error.reason(), error.to_string())
    }
}

impl From<state::ReadError> for Error {
    fn from(error: state::ReadError) -> Self {
        storage_error(&error)
    }
}

impl From<SealError> for Error {
    fn from(error: SealError) -> Self {
        let (code, reason) = match &error {
            SealError::WrongShares => (Code::InvalidArgument, "WRONG_SHARES"),
            SealError::Stale => (Code::Aborted, "SHARES_CHANGED"),
            SealError::NoSuchShares(_) => (Code::FailedPrecondition, "NO_SUCH_SHARES"),
            SealError::RecoveryUnsealDisabled => {
                (Code::FailedPrecondition, "RECOVERY_UNSEAL_DISABLED")
            }
            SealError::NoBackup => (Code::NotFound, "NO_BACKUP"),
            SealError::Rotation(_) => return Self::invalid_argument(error.to_string()),
            SealError::Missing(_)
            | SealError::Read(_)
            | SealError::Barrier(_)
            | SealError::Keyring(_) => return storage_error(&error),
        };
        Self::new(code, reason, error.to_string())
    }
}

impl From<BarrierError> for Error {
    fn from(error: BarrierError) -> Self {
        storage_error(&error)
    }
}

/// Logs the full error chain and returns a generic storage error to the client, unless a snapshot
/// replaced the state during the read.
fn storage_error(error: &dyn std::error::Error) -> Error {
    let mut chain = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        // Only a record that fails to decrypt has this cause. The store counts its own errors.
        if cause.is::<BarrierError>() {
            crate::state::read_errors::counter().inc();
        }
        chain = format!("{chain}: {cause}");
        source = cause.source();
    }

    // Transparent wrappers hide this cause's type, but keep its message.
    if chain.ends_with(&state::StoreError::Replaced.to_string()) {
        return ReadError::Replacing.into();
    }

    tracing::error!(error = chain, "failed to read or encrypt a record");
    Error::new(
        Code::Unavailable,
        "STORAGE",
        "failed to read the state; see the server log",
    )
}

impl From<SubmitError> for Error {
    fn from(error: SubmitError) -> Self {
        match error {
            SubmitError::Conflict => Self::new(
                Code::Aborted,
                "CONFLICT",
                "a record that the request read was modified concurrently; nothing was applied",
            ),
            SubmitError::NotActive => Self::no_active_node(),
            SubmitError::Expired => Self::deadline(Applied::No),
            SubmitError::MaybeApplied => Self::active_node_lost(Applied::Maybe),
            SubmitError::TooLarge { .. } => {
                Self::new(Code::InvalidArgument, "TOO_LARGE", error.to_string())
            }
            SubmitError::Overloaded => {
                Self::new(Code::ResourceExhausted, "OVERLOADED", error.to_string())
            }
        }
    }
}

impl From<FormatError> for Error {
    fn from(error: FormatError) -> Self {
        let (code, reason) = match error {
            FormatError::Newer { .. } => (Code::FailedPrecondition, "NEWER_SNAPSHOT"),
            FormatError::NotASnapshot => (Code::InvalidArgument, "NOT_A_SNAPSHOT"),
            FormatError::Truncated | FormatError::Checksum | FormatError::Malformed(_) => {
                (Code::InvalidArgument, "DAMAGED_SNAPSHOT")
            }
        };
        Self::new(code, reason, error.to_string())
    }
}

impl From<RestoreError> for Error {
    fn from(error: RestoreError) -> Self {
        let (code, reason) = match error {
            RestoreError::NotActive => return Self::no_active_node(),
            RestoreError::Format(error) => return error.into(),
            RestoreError::Submit(error) => return error.into(),
            RestoreError::ClusterVersionTooLow { .. } => {
                let message = format!("{error}: upgrade every node, then run `{RAISE_COMMAND}`");
                return Self::new(Code::FailedPrecondition, VersionTooLow::REASON, message);
            }
            RestoreError::CorrectionsUnsupported => {
                let problem = format!("{error}: upgrade every node, then run `{RAISE_COMMAND}`");
                return needs_exact(&problem).into();
            }
            RestoreError::Busy => (Code::Aborted, "RESTORE_UNDER_WAY"),
            RestoreError::TooLarge => (Code::InvalidArgument, "TOO_LARGE"),
            RestoreError::DiskFull { .. } => (Code::FailedPrecondition, "DISK_FULL"),
            RestoreError::Lost(_) | RestoreError::Changed => (Code::Unavailable, "RESTORE_LOST"),
            RestoreError::Failed(_) => return storage_error(&error),
        };
        Self::new(code, reason, error.to_string())
    }
}

impl From<ReadError> for Error {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NoLeader => Self::no_active_node(),
            ReadError::Expired => Self::deadline(Applied::No),
            ReadError::Replacing => Self::new(
                Code::Unavailable,
                "STATE_REPLACED",
                "this node is installing a snapshot; try again",
            ),
            ReadError::State(message) => {
                tracing::error!(%message, "failed to read the state");
                Self::internal("failed to read the state")
            }
        }
    }
}
