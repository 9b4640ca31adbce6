//! Barred logins, which keep the restrictions that removing an alias would lift.
//!
//! A login without an alias creates a new entity, which is enabled and which no MFA enforcement names.
//! A bar denies that. An entity also leaves the external groups of an alias that it loses. Its other
//! logins then get a bar with those groups' enforcements, which still require a code.

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use super::{
    MfaConstraints, ResolvedEntity, auth_mount, direct_groups,
    enforcement::{add_matching, covering_identity, covering_mount},
    fold_case, mfa_constraints,
    table::{index_key, upsert},
};
use crate::{
    barrier::{Barrier, NameHash},
    cluster_version::{self, ClusterVersion},
    mount::is_token_accessor,
    random::Random,
    state::{
        AliasRecord, BarId, BarredLogin, BarredLogins, EntityRecord, Member, MountRecord,
        ReadError, Row, Txn, View,
    },
    token::{Context, Plan, TokenError},
    types::EntityId,
};

const FEATURE: &str = "removing a login from an entity that is disabled or needs a second factor";

fn mount_key(barrier: &Barrier, accessor: &str) -> NameHash {
    index_key(barrier, &["\0barred login", accessor])
}

/// Returns the ID of the bar on a login, which is the same for every case of its name.
pub fn bar_id(barrier: &Barrier, accessor: &str, name: &str) -> BarId {
    let mount = mount_key(barrier, accessor);
    BarId {
        mount,
        name: barrier.name_hash(&mount, &fold_case(name)),
    }
}

/// Returns whether logins under both names find the same alias.
fn is_same_login(mount: &MountRecord, one: &str, other: &str) -> bool {
    let ignores_case = mount.case_insensitive_aliases || is_token_accessor(&mount.accessor);
    one == other || (ignores_case && one.to_lowercase() == other.to_lowercase())
}

/// Returns the bar on exactly this login, and not one that only its namesakes have.
fn own_bar(
    view: &View<'_>,
    mount: &MountRecord,
    name: &str,
) -> Result<Option<Row<BarredLogins>>, ReadError> {
    let row = view.get::<BarredLogins>(&bar_id(view.barrier(), &mount.accessor, name))?;
    Ok(row.filter(|row| {
        row.value
            .names
            .iter()
            .any(|barred| is_same_login(mount, barred, name))
    }))
}

/// The restrictions that a bar gets.
#[derive(Default, PartialEq)]
struct Restrictions {
    disabled: bool,
    enforcements: BTreeSet<String>,
    group_enforcements: BTreeSet<String>,
}

impl Restrictions {
    /// Returns those that an entity puts on its login at the auth method with this accessor.
    fn of_entity(
        context: Context<'_>,
        entity: &EntityRecord,
        accessor: &str,
    ) -> Result<Self, ReadError> {
        let mut restrictions = Self {
            disabled: entity.disabled,
            ..Self::default()
        };
        if context
            .cache
            .mfa_enforcements
            .singleton(context.view)?
            .is_none()
        {
            return Ok(restrictions);
        }

        let covering = |groups| {
            let resolved =
                ResolvedEntity::with_direct_groups(context, entity.clone().into(), groups)?;
            covering_identity(context, &resolved)
        };

        let mut groups = direct_groups(context, Member::Entity(entity.id))?;
        let all = covering(groups.clone())?;
        groups.retain(|group| group.alias_mount() != Some(accessor));

        restrictions.enforcements = covering(groups)?;
        restrictions.group_enforcements = &all - &restrictions.enforcements;
        Ok(restrictions)
    }
}

/// A bar as it is stored, and as it will be.
struct BarChange {
    stored: Option<Row<BarredLogins>>,
    bar: Option<BarredLogin>,
}

/// The changes to bars in one transaction. Two aliases can share a row, so it must use only one.
#[must_use = "the changes are planned by `finish`"]
pub(super) struct BarChanges<'a> {
    context: Context<'a>,
    changes: BTreeMap<BarId, BarChange>,
}

impl<'a> BarChanges<'a> {
    pub fn new(context: Context<'a>) -> Self {
        Self {
            context,
            changes: BTreeMap::new(),
        }
    }

    /// Bars the login of an alias that `entity` is about to lose, if the entity is restricted.
    ///
    /// # Errors
    /// A bar is needed, but the cluster version is too low.
    pub fn remove_alias(
        &mut self,
        entity: &EntityRecord,
        alias: &AliasRecord,
    ) -> Result<(), TokenError> {
        let restrictions = Restrictions::of_entity(self.context, entity, &alias.mount)?;
        self.add(entity.id, alias, restrictions)
    }

    /// Gives the aliases of `successor` the enforcements that `entity` has only with the alias `lost`.
    ///
    /// # Errors
    /// A bar is needed, but the cluster version is too low.
    pub fn keep_enforcements(
        &mut self,
        (entity, lost): (&EntityRecord, &AliasRecord),
        successor: &EntityRecord,
    ) -> Result<(), TokenError> {
        let context = self.context;
        let mut kept = Restrictions::of_entity(context, entity, &lost.mount)?.group_enforcements;
        if let Some(mount) = auth_mount(context, &lost.mount)?
            && let Some(row) = own_bar(context.view, &mount, &lost.name)?
        {
            kept.extend(row.value.enforcements);
        }

        for alias in &successor.aliases {
            let restrictions = Restrictions {
                enforcements: kept.clone(),
                ..Restrictions::default()
            };
            self.add(successor.id, alias, restrictions)?;
        }
        Ok(())
    }

    /// Adds the restrictions that the alias's auth method does not have anyway.
    fn add(
        &mut self,
        entity: EntityId,
        alias: &AliasRecord,
        mut added: Restrictions,
    ) -> Result<(), TokenError> {
        let context = self.context;
        let Some(mount) = auth_mount(context, &alias.mount)? else {
            return Ok(());
        };

        // Creating a token never needs a code.
        let unavoidable = covering_mount(context, &mount)?;
        for names in [&mut added.enforcements, &mut added.group_enforcements] {
            names.retain(|name| !is_token_accessor(&alias.mount) && !unavoidable.contains(name));
        }
        if added == Restrictions::default() {
            return Ok(());
        }
        cluster_version::require(context.view, ClusterVersion::V10, FEATURE)?;

        let bar = self
            .bar_mut(&alias.mount, &alias.name)?
            .get_or_insert_with(|| BarredLogin {
                mount: alias.mount.clone(),
                names: BTreeSet::new(),
                entity,
                disabled: false,
                enforcements: BTreeSet::new(),
                group_enforcements: BTreeSet::new(),
                created: context.now,
            });
        bar.names.insert(alias.name.clone());
        bar.entity = entity;
        bar.disabled |= added.disabled;
        bar.enforcements.extend(added.enforcements);
        bar.group_enforcements.extend(added.group_enforcements);
        Ok(())
    }

    /// Lifts the bar on the logins that find a new alias with this name.
    pub fn add_alias(&mut self, mount: &MountRecord, name: &str) -> Result<(), ReadError> {
        self.bar_mut(&mount.accessor, name)?.take_if(|bar| {
            bar.names
                .retain(|barred| !is_same_login(mount, barred, name));
            bar.names.is_empty()
        });
        Ok(())
    }

    fn bar_mut(&mut self, mount: &str, name: &str) -> Result<&mut Option<BarredLogin>, ReadError> {
        let view = self.context.view;
        let change = match self.changes.entry(bar_id(view.barrier(), mount, name)) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let stored = view.get::<BarredLogins>(entry.key())?;
                let bar = stored.as_ref().map(|row| row.value.clone());
                entry.insert(BarChange { stored, bar })
            }
        };
        Ok(&mut change.bar)
    }

    /// Adds the changes to `txn`.
    pub fn finish(self, txn: &mut Txn, random: &mut dyn Random) -> Result<(), TokenError> {
        let view = self.context.view;

        for (id, BarChange { stored, bar }) in self.changes {
            match bar {
                _ if stored.as_ref().map(|row| &row.value) == bar.as_ref() => {}
                Some(bar) => upsert(view, txn, stored, &id, bar, random)?,
                None => txn.delete_in::<BarredLogins>(view, &id),
            }
        }
        Ok(())
    }
}

/// Returns the constraints on a login as `name`: those of its auth method, its entity and its bar.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn login_constraints(
    context: Context<'_>,
    (mount, name): (&MountRecord, &str),
    entity: Option<&ResolvedEntity>,
) -> Result<MfaConstraints, ReadError> {
    let mut constraints = mfa_constraints(context, mount, entity)?;

    if context
        .cache
        .mfa_enforcements
        .singleton(context.view)?
        .is_some()
        && let Some(row) = own_bar(context.view, mount, name)?
    {
        add_matching(context, &mut constraints, |name, _| {
            row.value.enforcements.contains(name)
        })?;
    }
    Ok(constraints)
}

/// Returns whether one of these enforcements exists, but is not among `constraints`.
fn avoids(
    context: Context<'_>,
    names: &BTreeSet<String>,
    constraints: &MfaConstraints,
) -> Result<bool, ReadError> {
    let mut required = MfaConstraints::new();
    add_matching(context, &mut required, |name, _| names.contains(name))?;

    Ok(required.keys().any(|key| !constraints.contains_key(key)))
}

/// Checks that a login as `name` may create `entity`, and adds the removal of its bar to `txn`.
///
/// # Errors
/// The login's earlier entity was disabled, or had an enforcement that the new one would avoid.
pub(super) fn admit_new_entity(
    context: Context<'_>,
    txn: &mut Txn,
    (mount, name): (&MountRecord, &str),
    entity: &ResolvedEntity,
    random: &mut dyn Random,
) -> Result<(), TokenError> {
    let mut changes = BarChanges::new(context);
    let Some(bar) = changes.bar_mut(&mount.accessor, name)? else {
        return Ok(());
    };

    // The next login can leave an external group, so that replaces only another such membership.
    let unavoidable = mfa_constraints(context, mount, None)?;
    let own = mfa_constraints(context, mount, Some(entity))?;
    if bar.disabled
        || avoids(context, &bar.enforcements, &unavoidable)?
        || avoids(context, &bar.group_enforcements, &own)?
    {
        let id = bar_id(context.view.barrier(), &mount.accessor, name);
        return Err(TokenError::LoginBarred(id));
    }

    changes.add_alias(mount, name)?;
    changes.finish(txn, random)
}

/// Returns the bar on `other`, if a login as `name` with the constraints `own` would avoid it. Use it
/// for an account that has several names.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn avoided_bar(
    context: Context<'_>,
    (mount, name): (&MountRecord, &str),
    other: &str,
    own: &MfaConstraints,
) -> Result<Option<BarId>, ReadError> {
    let Some(Row {
        key, value: bar, ..
    }) = own_bar(context.view, mount, other)?
    else {
        return Ok(None);
    };

    let enforcements = &bar.enforcements | &bar.group_enforcements;
    let is_avoided = !is_same_login(mount, name, other)
        && (bar.disabled || avoids(context, &enforcements, own)?);
    Ok(is_avoided.then_some(key))
}

/// Checks that the cluster can have barred logins.
///
/// # Errors
/// The cluster version is too low.
pub fn require_bars(context: Context<'_>) -> Result<(), TokenError> {
    Ok(cluster_version::require(
        context.view,
        ClusterVersion::V10,
        "barring logins",
    )?)
}

/// Deletes a bar, so that its login creates a new entity. Succeeds even if the bar does not exist.
pub fn delete_bar(context: Context<'_>, id: &BarId) -> Plan<()> {
    let mut txn = Txn::default();
    txn.delete_in::<BarredLogins>(context.view, id);
    Plan { txn, response: () }
}

/// Deletes the bars of an auth method that is being disabled.
pub(crate) fn delete_bars(view: &View<'_>, txn: &mut Txn, accessor: &str) -> Result<(), ReadError> {
    let range = view.range_of::<BarredLogins>(mount_key(view.barrier(), accessor).as_bytes());

    // Most have none, and a range deletion slows every later read.
    if !view.scan::<BarredLogins>(range.clone(), 1)?.is_empty() {
        txn.delete_range(range);
    }
    Ok(())
}
