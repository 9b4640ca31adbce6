//! Mounting, tuning, moving and unmounting. A mount's data is stored under its random ID, so moving
//! it touches no data, and unmounting deletes any amount of data with a few range deletes.

use std::{collections::BTreeMap, mem, num::NonZeroU32};

use super::{
    ManageMounts, MountError, MountInfo, MountKind, MountPrecondition,
    attributes::{AttributesChange, validate_attributes},
    index,
    removal::delete_data,
    table::{MountTable, is_built_in, is_reserved},
};
use crate::{
    identity::{self, alias_case},
    lease::{self, credential},
    namespace,
    random::{Random, array},
    state::{
        AuditNonHmacKeys, DeletionQueue, MountAttributes, MountRecord, PendingDeletion,
        RoleTokenType, SecretEvent, Txn, UserLockout,
    },
    token::{Context, Permit, Plan, TokenError, revoke_path},
    types::{
        MountId, Path, Ttl,
        limits::{
            MOUNT_AUDIT_KEYS_BYTES_MAX, MOUNT_DESCRIPTION_BYTES_MAX, MOUNT_OPTIONS_BYTES_MAX,
            MOUNTS_MAX,
        },
    },
};

/// The number of random bytes in a mount accessor.
const ACCESSOR_RANDOM_BYTES: usize = 8;

/// The parameters of a new mount.
#[derive(Clone, Debug)]
pub struct NewMount {
    /// The mount path.
    pub path: Path,
    /// Whether the backend is a secrets engine or an auth method.
    pub kind: MountKind,
    /// The backend type. The caller must have checked that it exists and accepts `options`.
    pub backend: String,
    /// Backend-specific options.
    pub options: BTreeMap<String, String>,
    /// A human-readable description.
    pub description: String,
    /// The default TTL. `None` uses the system default.
    pub default_ttl: Option<Ttl>,
    /// The maximum TTL. `None` uses the system maximum.
    pub max_ttl: Option<Ttl>,
    /// The type of tokens that an auth method issues.
    pub token_type: RoleTokenType,
    /// Whether an auth method's entity aliases match in any case.
    pub case_insensitive_aliases: bool,
    /// The fields that audit records show in plaintext.
    pub audit: AuditNonHmacKeys,
    /// Settings that are only stored and returned.
    pub attributes: MountAttributes,
}

/// An update to a mount. `None` keeps the current value.
#[derive(Clone, Debug, Default)]
pub struct MountChange {
    /// A human-readable description.
    pub description: Option<String>,
    /// The default TTL. `Some(None)` resets it to the system default.
    pub default_ttl: Option<Option<Ttl>>,
    /// The maximum TTL. `Some(None)` resets it to the system maximum.
    pub max_ttl: Option<Option<Ttl>>,
    /// Options to set. Other options keep their values.
    pub options: BTreeMap<String, String>,
    /// The type of tokens that an auth method issues.
    pub token_type: Option<RoleTokenType>,
    /// An auth method's user lockout settings.
    pub user_lockout: Option<LockoutChange>,
    /// Whether an auth method's entity aliases match in any case.
    pub case_insensitive_aliases: Option<bool>,
    /// The request fields that audit records show in plaintext.
    pub audit_request: Option<Vec<String>>,
    /// The response fields that audit records show in plaintext.
    pub audit_response: Option<Vec<String>>,
    /// Settings that are only stored and returned.
    pub attributes: AttributesChange,
}

/// An update to an auth method's user lockout settings. `None` keeps the current value, and
/// `Some(None)` resets it to the default.
#[derive(Clone, Copy, Debug, Default)]
pub struct LockoutChange {
    /// Whether lockout is disabled.
    pub disabled: Option<bool>,
    /// The number of failed logins that locks a user.
    pub threshold: Option<Option<NonZeroU32>>,
    /// How long a user stays locked.
    pub duration: Option<Option<Ttl>>,
    /// How long until the failure count resets.
    pub counter_reset: Option<Option<Ttl>>,
}

impl LockoutChange {
    fn apply(self, old: UserLockout) -> UserLockout {
        UserLockout {
            disabled: self.disabled.unwrap_or(old.disabled),
            threshold: self.threshold.unwrap_or(old.threshold),
            duration: self.duration.unwrap_or(old.duration),
            counter_reset: self.counter_reset.unwrap_or(old.counter_reset),
        }
    }
}

/// Mounts a backend.
pub fn mount(
    permit: &Permit<'_, ManageMounts>,
    new: NewMount,
    random: &mut dyn Random,
) -> Result<Plan<MountInfo>, MountError> {
    let context = permit.context;
    let mut table = MountTable::load(context.view)?;
    table.check_free("path", &new.path, new.kind)?;

    if is_in_child_namespace(context, &new.path)? {
        let problem = "starts with the name of a child namespace; choose another path, or send the \
                       request in that namespace";
        return Err(MountError::argument("path", problem));
    }

    if table.mounts().len() >= MOUNTS_MAX {
        return Err(MountPrecondition::TooMany.into());
    }

    let prefix = match new.kind {
        MountKind::Secrets => "",
        MountKind::Auth => "auth_",
    };
    let random_part: [u8; ACCESSOR_RANDOM_BYTES] = array(random);
    let record = MountRecord {
        path: new.path,
        id: MountId::issue(random),
        accessor: format!("{prefix}{}_{}", new.backend, hex::encode(random_part)),
        description: new.description,
        default_ttl: new.default_ttl,
        max_ttl: new.max_ttl,
        created: context.now,
        backend: new.backend,
        options: new.options,
        token_type: new.token_type,
        moved_from: None,
        user_lockout: None,
        audit: new.audit,
        attributes: validate_attributes(new.attributes)?,
        closing: false,
        case_insensitive_aliases: new.case_insensitive_aliases,
    };

    validate(&record, context)?;

    let response = MountInfo::new(record.clone(), context.ttl);
    table.mounts_mut().push(record);
    table.check_size(context.view)?;

    let mut txn = Txn::default();
    index::add(context.view, &mut txn, &response.mount, random)?;
    table.store(context.view, &mut txn, random)?;
    Ok(Plan { txn, response })
}

/// Unmounts a backend and deletes its data. The response is whether the mount existed.
///
/// Unmounting an auth method revokes the tokens that it issued. A mount with credentials in
/// external systems is only marked as closing, and its leases are revoked.
/// [`super::finish_unmounts`] deletes it after the last credential is gone.
pub fn unmount(
    permit: &Permit<'_, ManageMounts>,
    path: &Path,
    random: &mut dyn Random,
) -> Result<Plan<bool>, MountError> {
    let context = permit.context;
    if is_reserved(path) {
        return Err(MountPrecondition::BuiltIn.into());
    }

    let mut table = MountTable::load(context.view)?;
    let mut txn = Txn::default();
    let Some(index) = table.position(path) else {
        check_not_meant_for_child(context, path)?;
        return Ok(Plan {
            txn,
            response: false,
        });
    };

    notify_watchers(context, &mut txn, path);
    if has_credentials(context, table.mounts().get(index))? {
        if let Some(mount) = table.mounts_mut().get_mut(index) {
            mount.closing = true;
            if !context.namespace().is_root() {
                txn.insert_key::<DeletionQueue>(&PendingDeletion::Mount(mount.id));
            }
        }
        txn.append(revoke_leases(context, path, random)?);
    } else {
        let removed = table.mounts_mut().remove(index);
        delete_data(context.view, &mut txn, std::slice::from_ref(&removed))?;
        if removed.kind() == MountKind::Auth {
            revoke_tokens(context, &mut txn, path, random)?;
            identity::delete_bars(context.view, &mut txn, &removed.accessor)?;
        }
    }

    table.store(context.view, &mut txn, random)?;
    Ok(Plan {
        txn,
        response: true,
    })
}

/// Records that the secrets at a mount path were replaced, so that a watch cannot resume from a
/// revision before the replacement.
fn notify_watchers(context: Context<'_>, txn: &mut Txn, path: &Path) {
    if MountKind::for_path(path) == MountKind::Secrets {
        txn.emit_secret_event(SecretEvent::MountChanged(
            context.namespace().clone(),
            path.clone(),
        ));
    }
}

/// Returns whether `path` starts with the name of a child namespace. If not, the transaction conflicts
/// with the creation of that namespace.
fn is_in_child_namespace(context: Context<'_>, path: &Path) -> Result<bool, MountError> {
    let first = path.segments().next().unwrap_or_default();
    Ok(namespace::child(context, first)?.is_some())
}

/// Rejects the unmount of an unused path such as `shop/kv` or `auth/shop/userpass`, if `shop` is a child
/// namespace. A success would suggest that the child's mount is gone.
fn check_not_meant_for_child(context: Context<'_>, path: &Path) -> Result<(), MountError> {
    let method = path.as_str().strip_prefix("auth/");
    let is_meant_for_child = match method.and_then(|method| method.split_once('/')) {
        Some((first, _)) => namespace::child(context, first)?.is_some(),
        None => is_in_child_namespace(context, path)?,
    };

    if is_meant_for_child {
        let problem = "is not mounted in this namespace, but names a child namespace; send the \
                       request in that namespace";
        return Err(MountError::argument("path", problem));
    }

    Ok(())
}

fn has_credentials(context: Context<'_>, mount: Option<&MountRecord>) -> Result<bool, MountError> {
    match mount {
        Some(mount) => Ok(credential::mount_has_credentials(context.view, &mount.id)?),
        None => Ok(false),
    }
}

fn revoke_leases(
    context: Context<'_>,
    path: &Path,
    random: &mut dyn Random,
) -> Result<Txn, MountError> {
    Ok(lease::write_prefix_tombstone(context, path, random)?.txn)
}

/// Returns the ID of the mount at `path` if it has external credentials that must be revoked before
/// it can be deleted.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn waits_for_credentials(
    context: Context<'_>,
    path: &Path,
) -> Result<Option<MountId>, MountError> {
    let table = MountTable::load(context.view)?;
    let mount = table
        .position(path)
        .and_then(|index| table.mounts().get(index));
    let waits = has_credentials(context, mount)?;
    Ok(mount.filter(|_| waits).map(|mount| mount.id))
}

/// Updates a mount's settings.
pub fn tune(
    permit: &Permit<'_, ManageMounts>,
    path: &Path,
    change: MountChange,
    random: &mut dyn Random,
) -> Result<Plan<MountInfo>, MountError> {
    let context = permit.context;
    let mut is_upgraded = false;
    let mut alias_case_changes = false;

    let mut plan = edit(permit, path, random, |_, record| {
        if let Some(description) = change.description {
            record.description = description;
        }

        record.default_ttl = change.default_ttl.unwrap_or(record.default_ttl);
        record.max_ttl = change.max_ttl.unwrap_or(record.max_ttl);
        record.token_type = change.token_type.unwrap_or(record.token_type);
        if let Some(change) = change.user_lockout {
            record.user_lockout = Some(change.apply(record.user_lockout.unwrap_or_default()));
        }
        if let Some(ignores_case) = change.case_insensitive_aliases {
            alias_case_changes = ignores_case != record.case_insensitive_aliases;
            record.case_insensitive_aliases = ignores_case;
        }

        let audit = &mut record.audit;
        audit.request = change
            .audit_request
            .unwrap_or(mem::take(&mut audit.request));
        audit.response = change
            .audit_response
            .unwrap_or(mem::take(&mut audit.response));

        let attributes = change.attributes.apply(mem::take(&mut record.attributes));
        record.attributes = validate_attributes(attributes)?;

        let version = record.version();
        record.options.extend(change.options);
        validate(record, context)?;
        is_upgraded = record.version() > version;
        if record.version() < version {
            Err(MountPrecondition::Downgrade.into())
        } else {
            Ok(())
        }
    })?;

    if alias_case_changes {
        let index = alias_case::reindex(context, &plan.response.mount, random)?;
        plan.txn.append(index);
    }
    if is_upgraded {
        notify_watchers(context, &mut plan.txn, path);
    }

    Ok(plan)
}

/// Moves a mount to a new path.
///
/// Tokens issued by an auth method are revoked, because a token is tied to its method by its source
/// path (the request path that issued it), and another method may later be mounted at the old path.
/// Leases on external credentials are revoked too.
pub fn remount(
    permit: &Permit<'_, ManageMounts>,
    from: &Path,
    to: Path,
    random: &mut dyn Random,
) -> Result<Plan<MountInfo>, MountError> {
    for (field, path) in [("from", from), ("to", &to)] {
        if is_in_child_namespace(permit.context, path)? {
            let problem = "is in a child namespace; a mount can be moved only within its namespace, \
                           by a request in that namespace";
            return Err(MountError::argument(field, problem));
        }
    }

    let mut plan = edit(permit, from, random, |table, record| {
        table.check_free("to", &to, record.kind())?;
        record.moved_from = Some(std::mem::replace(&mut record.path, to));
        Ok(())
    })?;
    for path in [from, &plan.response.mount.path] {
        notify_watchers(permit.context, &mut plan.txn, path);
    }
    if MountKind::for_path(from) == MountKind::Auth {
        revoke_tokens(permit.context, &mut plan.txn, from, random)?;
    } else if has_credentials(permit.context, Some(&plan.response.mount))? {
        let revocation = revoke_leases(permit.context, from, random)?;
        plan.txn.append(revocation);
    }
    Ok(plan)
}

/// Revokes all tokens issued by the auth method at `path`.
fn revoke_tokens(
    context: Context<'_>,
    txn: &mut Txn,
    path: &Path,
    random: &mut dyn Random,
) -> Result<(), TokenError> {
    let path = context.view.name_chain(path.segments());
    revoke_path(context, txn, &path, random)
}

/// Applies `change` to one mount. The table passed to `change` excludes that mount.
fn edit(
    permit: &Permit<'_, ManageMounts>,
    path: &Path,
    random: &mut dyn Random,
    change: impl FnOnce(&MountTable, &mut MountRecord) -> Result<(), MountError>,
) -> Result<Plan<MountInfo>, MountError> {
    let context = permit.context;
    if is_built_in(path) {
        return Err(MountPrecondition::BuiltIn.into());
    }
    let mut table = MountTable::load(context.view)?;
    let index = table
        .position(path)
        .ok_or_else(|| MountError::NoMount(path.clone()))?;
    let mut record = table.mounts_mut().remove(index);
    change(&table, &mut record)?;
    let response = MountInfo::new(record.clone(), context.ttl);
    table.mounts_mut().push(record);
    table.check_size(context.view)?;
    let mut txn = Txn::default();
    table.store(context.view, &mut txn, random)?;
    Ok(Plan { txn, response })
}

/// Validates a mount record.
fn validate(record: &MountRecord, context: Context<'_>) -> Result<(), MountError> {
    let invalid = |field, problem: String| Err(MountError::argument(field, problem));
    let is_printable = |text: &String| !text.chars().any(char::is_control);

    let text = &record.description;
    // A description from a file or a heredoc has line breaks.
    let is_text = |letter: char| !letter.is_control() || letter.is_ascii_whitespace();
    if text.len() > MOUNT_DESCRIPTION_BYTES_MAX || !text.chars().all(is_text) {
        let problem = format!(
            "must be at most {MOUNT_DESCRIPTION_BYTES_MAX} bytes, without control characters \
             other than line breaks and tabs"
        );
        return invalid("description", problem);
    }

    let options = || {
        record
            .options
            .iter()
            .flat_map(|(name, value)| [name, value])
    };
    // Options are read on every request to a mount, so they must stay small.
    if options().map(String::len).sum::<usize>() > MOUNT_OPTIONS_BYTES_MAX
        || !options().all(is_printable)
    {
        let problem =
            format!("must be at most {MOUNT_OPTIONS_BYTES_MAX} bytes, without control characters");
        return invalid("options", problem);
    }

    for (field, names) in [
        ("audit_non_hmac_request_keys", &record.audit.request),
        ("audit_non_hmac_response_keys", &record.audit.response),
    ] {
        let bytes: usize = names.iter().map(String::len).sum();
        if bytes > MOUNT_AUDIT_KEYS_BYTES_MAX || !names.iter().all(is_printable) {
            let problem = format!(
                "must be at most {MOUNT_AUDIT_KEYS_BYTES_MAX} bytes, without control \
                     characters"
            );
            return invalid(field, problem);
        }
    }

    if record.version() == 0 {
        return invalid("options", "version must be a positive integer".to_owned());
    }

    for (field, is_set) in [
        ("token_type", record.token_type != RoleTokenType::default()),
        ("user_lockout_config", record.user_lockout.is_some()),
        (alias_case::SETTING, record.case_insensitive_aliases),
    ] {
        if is_set && record.kind() != MountKind::Auth {
            return invalid(field, "can only be set on auth methods".to_owned());
        }
    }

    let max = record.max_ttl.unwrap_or(context.ttl.max_ttl());
    if record.default_ttl.is_some_and(|default| default > max) {
        let problem = "must not exceed the mount's maximum TTL".to_owned();
        return invalid("default_lease_ttl", problem);
    }

    Ok(())
}
