//! The hooks through which the active node renews, revokes and rotates what a backend has created
//! in an external system. Like endpoint handlers, they only compute writes and external calls for
//! the server to execute. They may run again on a newer state, and have no side effects.

use tenure_core::{
    lease::credential::RoleTtls,
    random::Random,
    request_error::RequestError,
    state::{BackendKey, ConnectionKey, CredentialRecord, Txn},
    types::Ttl,
};

use super::{
    aws::AwsUserRevocation,
    database::{DatabaseServer, DatabaseUserRevocation},
    external_call::ExternalCalls,
    follow_up::{FinishedAttempt, Rotation, RotationStatus, RotationTarget},
    kubernetes::KubernetesRevocation,
    request::{Request, Scope},
};

/// The hooks of a backend that issues credentials in an external system.
pub struct CredentialHooks {
    /// Returns the TTLs for a renewal, given those that the credential was issued with.
    pub ttls: TtlsHook,
    /// Updates a credential's expiry time. `None` if the external system stores no expiry time.
    pub renew: Option<RenewHook>,
    /// Returns how to revoke a credential.
    pub revoke: RevokeHook,
    /// The path patterns of the settings that a revocation can depend on. They stay available while
    /// the mount or its namespace is deleted, so that an operator can repair them.
    pub repair_paths: &'static [&'static str],
    /// Rotates passwords. `None` if the backend stores none.
    pub rotate: Option<RotationHooks>,
}

/// The hooks of a backend that stores database connections and rotates their passwords.
pub struct RotationHooks {
    /// Lists the connections. After a snapshot restore, their databases are searched for users that
    /// have no lease.
    pub connections: ScanHook<DatabaseServer>,
    /// Lists the passwords that are due for rotation.
    pub find_due: fn(&Scope<'_>, Option<BackendKey>) -> Result<RotationScan, RequestError>,
    /// Starts a password's rotation, if it is still due.
    pub begin: BeginRotationHook,
    /// Records the outcome of an attempt, unless it has timed out or been superseded.
    pub finish: FinishRotationHook,
    /// Records why rotations that are due could not start.
    pub record_error: RecordErrorHook,
}

/// Returns the name of the role that issued a credential. Its lease ID ends in `<role>/<suffix>`.
pub(crate) fn role_name(record: &CredentialRecord) -> String {
    let lease = record.lease.text();
    lease.rsplit('/').nth(1).unwrap_or_default().to_owned()
}

/// See [`CredentialHooks::ttls`].
pub type TtlsHook = fn(&Scope<'_>, &CredentialRecord, RoleTtls) -> Result<RoleTtls, RequestError>;
/// Makes a credential valid for the given TTL from now.
pub type RenewHook =
    fn(&Scope<'_>, &CredentialRecord, Ttl, &ExternalCalls) -> Result<(), RequestError>;
/// See [`CredentialHooks::revoke`].
pub type RevokeHook =
    fn(&Scope<'_>, &CredentialRecord) -> Result<CredentialRevocation, RequestError>;
/// See [`CredentialRevocation::Local`].
pub type LocalRevokeHook = fn(&mut Request<'_>, &CredentialRecord) -> Result<(), RequestError>;
/// Scans one page of a mount's records, starting after the given key.
pub type ScanHook<T> = fn(&Scope<'_>, Option<BackendKey>) -> Result<ScanPage<T>, RequestError>;
/// The items found in one page of records, and the cursor for the next page, if any.
pub type ScanPage<T> = (Vec<T>, Option<BackendKey>);
/// See [`RotationHooks::begin`].
pub type BeginRotationHook = fn(
    &Scope<'_>,
    &RotationTarget,
    &mut dyn Random,
) -> Result<Option<(Txn, Rotation)>, RequestError>;
/// See [`RotationHooks::finish`].
pub type FinishRotationHook = fn(
    &Scope<'_>,
    FinishedAttempt<'_>,
    &mut dyn Random,
) -> Result<Option<(Txn, RotationStatus)>, RequestError>;
/// See [`RotationHooks::record_error`].
pub type RecordErrorHook =
    fn(&Scope<'_>, &[RotationTarget], &str, &mut dyn Random) -> Result<Txn, RequestError>;

/// Describes how to revoke a credential.
pub enum CredentialRevocation {
    /// A database user.
    Database(DatabaseServer, DatabaseUserRevocation),
    /// An IAM user.
    Aws(AwsUserRevocation),
    /// Kubernetes objects.
    Kubernetes(KubernetesRevocation),
    /// A credential that the backend revokes in its own records, such as a certificate. The hook's
    /// writes commit together with the credential's removal from the revocation queue. Several
    /// calls may share that transaction, and they do not see each other's writes.
    Local(LocalRevokeHook),
}

/// The state of the rotations in one page of a mount's records.
#[derive(Default)]
pub struct RotationScan {
    /// The passwords to rotate now, by connection.
    pub due: Vec<DuePasswords>,
    /// The number of static roles that are at least [`ROTATION_OVERDUE_MS`] late.
    ///
    /// [`ROTATION_OVERDUE_MS`]: crate::limits::ROTATION_OVERDUE_MS
    pub overdue: u32,
    /// The cursor for the next page, if any.
    pub next_page: Option<BackendKey>,
}

/// Passwords that are due for rotation, in rotation order.
pub struct DuePasswords {
    /// The connection through which they are all rotated.
    pub connection: ConnectionKey,
    /// The connection's settings, or `None` if it was deleted.
    pub server: Option<DatabaseServer>,
    /// The connection and static roles that own the passwords.
    pub targets: Vec<RotationTarget>,
}
