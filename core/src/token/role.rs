//! Writes, reads, deletes and lists token roles. A role lets its users create tokens with settings
//! that their own token would not allow. It also affects existing tokens: its period and explicit
//! max TTL are read on each renewal.

use std::{collections::BTreeSet, num::NonZeroU32};

use super::{
    Action, CallerToken, Context, Permit, Plan, RequiredAccess, TokenError, TokenPrecondition,
    may_be_allowed,
};
use crate::{
    barrier::{Barrier, NameHash},
    identity,
    policy::Operation,
    random::Random,
    state::{
        ReadError, RoleTokenType, Row, RowCounts, Table, TokenRoleRecord, TokenRoles, Txn, View,
        successor,
    },
    types::{
        AsWritten, Cidrs, PolicyName, RoleName, Ttl,
        limits::{
            PAGE_ROWS_MAX, TOKEN_ROLE_ALIASES_MAX, TOKEN_ROLE_POLICIES_MAX, TOKEN_ROLES_MAX,
            TOKEN_USES_MAX,
        },
    },
};

const ALLOWED_ALIASES: &str = "allowed_entity_aliases";

/// Actions on token roles.
pub enum ManageRoles {
    /// Write a role. The flag is set if the role already exists.
    Write(RoleName, bool),
    /// Read a role.
    Read(RoleName),
    /// Delete a role.
    Delete(RoleName),
    /// List the names of all roles.
    List,
}

impl Action for ManageRoles {
    fn required_access(&self) -> RequiredAccess<'_> {
        let role_path = |name: &RoleName| format!("auth/token/roles/{name}");
        match self {
            Self::Write(name, exists) => {
                let operation = if *exists {
                    Operation::Update
                } else {
                    Operation::Create
                };
                RequiredAccess::new(operation, role_path(name))
            }
            Self::Read(name) => RequiredAccess::new(Operation::Read, role_path(name)),
            Self::Delete(name) => RequiredAccess::new(Operation::Delete, role_path(name)),
            Self::List => RequiredAccess::new(Operation::List, "auth/token/roles"),
        }
    }
}

/// An update to a role. A `None` field keeps its current value, or the default in a new role.
#[derive(Clone, Debug, Default)]
pub struct RoleChange {
    /// Policies that the role's tokens may have. All four lists are sorted and free of duplicates.
    pub allowed: Option<Vec<PolicyName>>,
    /// Policies that the tokens must not have.
    pub disallowed: Option<Vec<PolicyName>>,
    /// Glob patterns of allowed policies.
    pub allowed_globs: Option<Vec<PolicyName>>,
    /// Glob patterns of disallowed policies.
    pub disallowed_globs: Option<Vec<PolicyName>>,
    /// Whether the tokens are orphans.
    pub orphan: Option<bool>,
    /// Whether the tokens can be renewed.
    pub renewable: Option<bool>,
    /// A suffix for the tokens' source path. `Some(None)` clears it.
    pub path_suffix: Option<Option<RoleName>>,
    /// The period of periodic tokens. `Some(None)` clears it.
    pub period: Option<Option<Ttl>>,
    /// A hard limit on the tokens' lifetime. `Some(None)` clears it.
    pub explicit_max_ttl: Option<Option<Ttl>>,
    /// The tokens' use limit. `Some(None)` clears it.
    pub num_uses: Option<Option<NonZeroU32>>,
    /// Networks from which the tokens may be used.
    pub bound_cidrs: Option<AsWritten<Cidrs>>,
    /// The type of token to issue.
    pub token_type: Option<RoleTokenType>,
    /// Whether to omit the `default` policy.
    pub no_default_policy: Option<bool>,
    /// Glob patterns of the entity aliases that a token may be attached to, in any case and order.
    pub allowed_entity_aliases: Option<Vec<String>>,
}

/// Returns the key of a role's row.
fn key_of_role(barrier: &Barrier, name: &RoleName) -> NameHash {
    // No path segment contains a control character, so a role and a path with the same name have
    // different hashes.
    let roles = barrier.name_hash(&NameHash::ROOT, "\0token role");
    barrier.name_hash(&roles, name.as_str())
}

/// Reads the named role and adds it to the read set.
pub(super) fn load(view: &View<'_>, name: &RoleName) -> Result<Option<Row<TokenRoles>>, ReadError> {
    view.get::<TokenRoles>(&key_of_role(view.barrier(), name))
}

/// Returns whether the role exists, which determines whether a write needs `create` or `update`.
/// Returns `true` without reading if the caller has neither capability, so that timing does not
/// reveal whether the role exists.
pub fn role_exists(
    context: Context<'_>,
    caller: &CallerToken,
    name: &RoleName,
) -> Result<bool, TokenError> {
    let writes = [true, false].map(|exists| ManageRoles::Write(name.clone(), exists));
    if !may_be_allowed(context, caller, writes)? {
        return Ok(true);
    }
    let key = key_of_role(context.view.barrier(), name);
    Ok(context.view.mod_revision::<TokenRoles>(&key)?.is_some())
}

/// Creates or updates a role.
pub fn write_role(
    permit: &Permit<'_, ManageRoles>,
    name: RoleName,
    change: RoleChange,
    random: &mut dyn Random,
) -> Result<Plan<()>, TokenError> {
    let view = permit.context.view;
    let barrier = view.barrier();
    let key = key_of_role(barrier, &name);
    let found = view.get::<TokenRoles>(&key)?;
    let before = found.as_ref().map(|row| row.value.clone());
    let role = apply_change(before.unwrap_or_else(|| TokenRoleRecord::new(name)), change);

    validate_role(&role)?;

    let mut txn = Txn::default();
    match found {
        None => {
            let rows = RowCounts::for_table::<TokenRoles>(view)?;
            if rows >= TOKEN_ROLES_MAX {
                return Err(TokenPrecondition::TooManyRoles.into());
            }
            txn.insert_plain_in::<RowCounts>(view, &TokenRoles::ID, &(rows + 1));
            txn.insert_in::<TokenRoles>(view, &key, &role, random)?;
        }
        Some(row) => {
            let row = Row { value: role, ..row };
            txn.update_in::<TokenRoles>(view, &row, random)?;
        }
    }

    Ok(Plan { txn, response: () })
}

fn apply_change(role: TokenRoleRecord, change: RoleChange) -> TokenRoleRecord {
    let names = |new: Option<Vec<PolicyName>>, old: Vec<PolicyName>| new.unwrap_or(old);
    let aliases = change.allowed_entity_aliases.map(|patterns| {
        let sorted: BTreeSet<_> = patterns.iter().map(|text| text.to_lowercase()).collect();
        Vec::from_iter(sorted)
    });

    TokenRoleRecord {
        name: role.name,
        allowed: names(change.allowed, role.allowed),
        disallowed: names(change.disallowed, role.disallowed),
        allowed_globs: names(change.allowed_globs, role.allowed_globs),
        disallowed_globs: names(change.disallowed_globs, role.disallowed_globs),
        orphan: change.orphan.unwrap_or(role.orphan),
        renewable: change.renewable.unwrap_or(role.renewable),
        path_suffix: change.path_suffix.unwrap_or(role.path_suffix),
        period: change.period.unwrap_or(role.period),
        explicit_max_ttl: change.explicit_max_ttl.unwrap_or(role.explicit_max_ttl),
        num_uses: change.num_uses.unwrap_or(role.num_uses),
        bound_cidrs: change.bound_cidrs.unwrap_or(role.bound_cidrs),
        token_type: change.token_type.unwrap_or(role.token_type),
        no_default_policy: change.no_default_policy.unwrap_or(role.no_default_policy),
        allowed_entity_aliases: aliases.unwrap_or(role.allowed_entity_aliases),
    }
}

fn validate_role(role: &TokenRoleRecord) -> Result<(), TokenError> {
    for (field, names) in [
        ("allowed_policies", &role.allowed),
        ("disallowed_policies", &role.disallowed),
        ("allowed_policies_glob", &role.allowed_globs),
        ("disallowed_policies_glob", &role.disallowed_globs),
    ] {
        if names.len() > TOKEN_ROLE_POLICIES_MAX {
            let problem = format!("must have at most {TOKEN_ROLE_POLICIES_MAX} entries");
            return Err(TokenError::argument(field, problem));
        }
    }

    if role.allowed_entity_aliases.len() > TOKEN_ROLE_ALIASES_MAX {
        let problem = format!("must have at most {TOKEN_ROLE_ALIASES_MAX} entries");
        return Err(TokenError::argument(ALLOWED_ALIASES, problem));
    }
    for pattern in &role.allowed_entity_aliases {
        identity::check_name(ALLOWED_ALIASES, pattern)?;
    }

    if role
        .num_uses
        .is_some_and(|uses| uses.get() > TOKEN_USES_MAX)
    {
        let problem = format!("must be at most {TOKEN_USES_MAX}");
        return Err(TokenError::argument("token_num_uses", problem));
    }

    // Reject a role now if every attempt to use it would fail.
    if matches!(
        role.token_type,
        RoleTokenType::Batch | RoleTokenType::DefaultBatch
    ) {
        let batch_problem = "cannot be set for batch tokens";
        for (field, is_set) in [
            ("token_period", role.period.is_some()),
            ("token_explicit_max_ttl", role.explicit_max_ttl.is_some()),
            ("token_num_uses", role.num_uses.is_some()),
        ] {
            if is_set {
                return Err(TokenError::argument(field, batch_problem));
            }
        }
    }

    Ok(())
}

/// Reads a role.
pub fn read_role(
    permit: &Permit<'_, ManageRoles>,
    name: &RoleName,
) -> Result<TokenRoleRecord, TokenError> {
    let row = load(permit.context.view, name)?;
    row.map(|row| row.value).ok_or(TokenError::RoleNotFound)
}

/// Deletes a role. Succeeds even if it does not exist. The role's tokens stay valid, but can no
/// longer be renewed.
pub fn delete_role(
    permit: &Permit<'_, ManageRoles>,
    name: &RoleName,
) -> Result<Plan<()>, TokenError> {
    let view = permit.context.view;
    let key = key_of_role(view.barrier(), name);
    let mut txn = Txn::default();
    if view.mod_revision::<TokenRoles>(&key)?.is_some() {
        let rows = RowCounts::for_table::<TokenRoles>(view)?;
        txn.insert_plain_in::<RowCounts>(view, &TokenRoles::ID, &rows.saturating_sub(1));
        txn.delete_in::<TokenRoles>(view, &key);
    }
    Ok(Plan { txn, response: () })
}

/// A page of role names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoleNames {
    /// Names in storage order.
    pub names: Vec<RoleName>,
    /// Cursor for the next page, or `None` on the last page.
    pub next: Option<NameHash>,
}

/// Returns a page of up to `limit` role names after `after`.
pub fn list_roles(
    permit: &Permit<'_, ManageRoles>,
    after: Option<&NameHash>,
    limit: usize,
) -> Result<RoleNames, TokenError> {
    let limit = limit.clamp(1, PAGE_ROWS_MAX);
    let view = permit.context.view;
    let (mut start, end) = view.range_of::<TokenRoles>(&[]);
    if let Some(after) = after {
        start = successor(&view.key_of::<TokenRoles>(after));
    }
    let rows = view.scan::<TokenRoles>((start, end.clone()), limit)?;
    // Large roles can make a page shorter than `limit`, so check whether any row follows.
    let next = match rows.last() {
        None => None,
        Some(last) => {
            let rest = (successor(&view.key_of::<TokenRoles>(&last.key)), end);
            let more = !view.scan::<TokenRoles>(rest, 1)?.is_empty();
            more.then_some(last.key)
        }
    };
    let names = rows.into_iter().map(|row| row.value.name).collect();
    Ok(RoleNames { names, next })
}
