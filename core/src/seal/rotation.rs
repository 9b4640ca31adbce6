//! Automatic barrier key rotation, by age or by number of operations, and its settings.
//!
//! An operation is a committed transaction, which encrypts a few values. Operations are counted as
//! revisions since the key was created, so counting needs no writes. A restore makes the revision
//! jump ahead, so the count restarts at the restore. Otherwise the jump would count as operations
//! and trigger a rotation.

use super::{
    SealError,
    rotate::{add_key, open_keyring},
};
use crate::{
    barrier::Keyring,
    policy::Operation,
    random::Random,
    state::{RestoreMarks, RotationConfig, RotationConfigs, Row, Txn, View},
    token::{Action, Administer, Permit, RequiredAccess},
    types::{
        Ttl, UnixMillis,
        limits::{ROTATION_INTERVAL_SECONDS_MIN, ROTATION_OPERATIONS_MAX, ROTATION_OPERATIONS_MIN},
    },
};

/// Update the automatic rotation settings. `None` keeps the current value.
pub struct WriteRotationConfig {
    /// Whether automatic rotation is enabled.
    pub enabled: Option<bool>,
    /// The number of operations after which to rotate.
    pub max_operations: Option<u64>,
    /// The key age at which to rotate. Zero disables rotation by age.
    pub interval: Option<Ttl>,
}

impl Action for WriteRotationConfig {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Update, "sys/rotate/config").root_protected()
    }
}

fn load_config_row(view: &View<'_>) -> Result<Option<Row<RotationConfigs>>, SealError> {
    Ok(view.get::<RotationConfigs>(&())?)
}

/// Returns the automatic rotation settings.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn rotation_config(permit: &Permit<'_, Administer>) -> Result<RotationConfig, SealError> {
    let row = load_config_row(permit.context().view)?;
    Ok(row.map_or_else(RotationConfig::default, |row| row.value))
}

/// Updates the automatic rotation settings.
///
/// # Errors
/// A value is out of range, or storage cannot be read.
pub fn write_rotation_config(
    permit: &Permit<'_, WriteRotationConfig>,
    random: &mut dyn Random,
) -> Result<Txn, SealError> {
    write_config(permit.context().view, permit.action(), random)
}

pub(super) fn write_config(
    view: &View<'_>,
    change: &WriteRotationConfig,
    random: &mut dyn Random,
) -> Result<Txn, SealError> {
    let row = load_config_row(view)?;
    let mut updated = row
        .as_ref()
        .map_or_else(RotationConfig::default, |row| row.value);

    if let Some(enabled) = change.enabled {
        updated.enabled = enabled;
    }

    if let Some(operations) = change.max_operations {
        if !(ROTATION_OPERATIONS_MIN..=ROTATION_OPERATIONS_MAX).contains(&operations) {
            return Err(SealError::Rotation(
                "max_operations: must be between 1000000 and 3865470566",
            ));
        }
        updated.max_operations = operations;
    }

    if let Some(interval) = change.interval {
        let is_short = interval.as_seconds() < ROTATION_INTERVAL_SECONDS_MIN;
        if is_short && !interval.is_zero() {
            return Err(SealError::Rotation(
                "interval: must be at least 24 hours, or 0 to disable rotation by age",
            ));
        }
        updated.interval = (!interval.is_zero()).then_some(interval);
    }

    let barrier = view.barrier();
    let mut txn = Txn::default();
    match row {
        None => txn.insert::<RotationConfigs>(barrier, &(), &updated, random)?,
        Some(row) => {
            let row = Row {
                value: updated,
                ..row
            };
            txn.update::<RotationConfigs>(barrier, &row, random)?;
        }
    }

    Ok(txn)
}

/// Returns the number of operations since the newest key was created or the state was restored,
/// whichever is later.
pub(super) fn operation_count(view: &View<'_>, keyring: &Keyring) -> Result<u64, SealError> {
    let restored = view.mod_revision::<RestoreMarks>(&())?.unwrap_or(0);
    let since = keyring.term_since().max(restored);
    Ok(view.revision().saturating_sub(since))
}

/// Plans a rotation if one is due, and otherwise returns `None`.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn rotate_when_due(
    view: &View<'_>,
    now: UnixMillis,
    random: &mut dyn Random,
) -> Result<Option<Txn>, SealError> {
    let config = load_config_row(view)?.map_or_else(RotationConfig::default, |row| row.value);
    if !config.enabled {
        return Ok(None);
    }
    let (_, keyring) = open_keyring(view)?;
    let is_exhausted = operation_count(view, &keyring)? >= config.max_operations;
    let is_old = config
        .interval
        .is_some_and(|interval| keyring.term_created().saturating_add(interval) <= now);
    if is_exhausted || is_old {
        return add_key(view, now, random).map(Some);
    }
    Ok(None)
}
