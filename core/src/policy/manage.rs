//! Writes, reads, deletes and lists policies, and reports a token's capabilities. Changes apply to
//! existing tokens immediately, because each request reads the policies from its own view.

use super::{
    CapabilityReport, EffectiveRule, Operation, Policy, PolicyError, decode_base64, parse,
    report::reports,
    stored::{is_root_policy, policy_key, record},
};
use crate::{
    barrier::{BarrierError, NameHash},
    random::Random,
    state::{Policies, PolicyRecord, ReadError, Row, RowCounts, Table, Txn, successor},
    token::{
        Action, ErrorKind, MissingPrivilege, Permit, Plan, RequiredAccess, TokenError, TokenTarget,
        allowed, lookup_target,
    },
    types::{
        Namespace, PolicyName, PolicySet,
        limits::{CAPABILITY_PATHS_MAX, EXPLAINED_PATHS_MAX, PAGE_ROWS_MAX, POLICIES_STORED_MAX},
    },
};

/// Write a policy. The text is HCL or JSON, optionally base64-encoded.
pub struct WritePolicy(pub PolicyRecord);
/// Read a policy.
pub struct ReadPolicy(pub PolicyName);
/// Delete a policy.
pub struct DeletePolicy(pub PolicyName);
/// List the names of all policies.
pub struct ListPolicies;
/// Query a token's capabilities on the given paths.
pub struct ShowCapabilities(pub TokenTarget, pub Vec<String>);
/// Read the merged rules of the caller's own policies.
pub struct ShowEffectiveRules;

fn policy_path(name: &PolicyName) -> String {
    format!("sys/policies/acl/{name}")
}

impl Action for WritePolicy {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Update, policy_path(&self.0.name))
    }
}

impl Action for ReadPolicy {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Read, policy_path(&self.0))
    }
}

impl Action for DeletePolicy {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Delete, policy_path(&self.0))
    }
}

impl Action for ListPolicies {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::List, "sys/policies/acl")
    }
}

impl Action for ShowCapabilities {
    fn required_access(&self) -> RequiredAccess<'_> {
        let path = match self.0 {
            TokenTarget::Caller => "sys/capabilities-self",
            TokenTarget::Id(_) => "sys/capabilities",
            TokenTarget::Accessor(_) => "sys/capabilities-accessor",
        };
        RequiredAccess::new(Operation::Update, path)
    }
}

impl Action for ShowEffectiveRules {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Read, "sys/internal/ui/resultant-acl")
    }
}

/// An error from a policy operation. Messages never contain a policy's full text.
#[derive(Debug, thiserror::Error)]
pub enum ManagePolicyError {
    /// The policy does not exist.
    #[error("no such policy")]
    NotFound,
    /// `root` and `response-wrapping` cannot be changed, and `default` cannot be deleted.
    #[error("the built-in {0} policy cannot be {1}")]
    BuiltIn(&'static str, &'static str),
    /// The text is not a valid policy.
    #[error("failed to parse policy: {0}")]
    Text(#[from] PolicyError),
    /// The text is empty.
    #[error("the policy is empty")]
    Empty,
    /// The limit on stored policies is reached.
    #[error("the limit of {POLICIES_STORED_MAX} policies has been reached")]
    TooMany,
    /// A capabilities query has no paths, or too many.
    #[error("paths: must contain 1 to {0} entries")]
    Paths(usize),
    /// A draft was to be combined with the policies of a token from another namespace.
    #[error("accessor: the token belongs to another namespace; check the draft in that namespace")]
    OtherNamespace,
    /// The caller's token is invalid or lacks permission, the target token is invalid, or storage
    /// failed.
    #[error(transparent)]
    Token(#[from] TokenError),
}

impl From<ReadError> for ManagePolicyError {
    fn from(error: ReadError) -> Self {
        Self::Token(error.into())
    }
}

impl From<BarrierError> for ManagePolicyError {
    fn from(error: BarrierError) -> Self {
        Self::Token(error.into())
    }
}

impl ManagePolicyError {
    /// Returns the error class.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NotFound => ErrorKind::NotFound,
            Self::TooMany => ErrorKind::FailedPrecondition,
            Self::BuiltIn(..)
            | Self::Text(_)
            | Self::Empty
            | Self::Paths(_)
            | Self::OtherNamespace => ErrorKind::InvalidArgument,
            Self::Token(error) => error.kind(),
        }
    }

    /// Returns the stable, machine-readable error reason.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::NotFound => "POLICY_NOT_FOUND",
            Self::BuiltIn(..) => "POLICY_BUILT_IN",
            Self::Text(_) | Self::Empty => "POLICY_MALFORMED",
            Self::TooMany => "TOO_MANY_POLICIES",
            Self::Paths(_) | Self::OtherNamespace => "INVALID_ARGUMENT",
            Self::Token(error) => error.reason(),
        }
    }
}

/// Creates or replaces a policy. The text is HCL or JSON, optionally base64-encoded. The response
/// lists the warnings.
///
/// # Errors
/// The text is not a valid policy, the policy cannot be changed, or the policy limit is reached.
pub fn write(
    permit: &Permit<'_, WritePolicy>,
    random: &mut dyn Random,
) -> Result<Plan<Vec<String>>, ManagePolicyError> {
    let WritePolicy(requested) = permit.action();
    let view = permit.context().view;
    let (record, policy) = validate(requested)?;

    let barrier = view.barrier();
    let key = policy_key(barrier, &record.name);
    let mut txn = Txn::default();
    match view.get::<Policies>(&key)? {
        None => {
            let rows = RowCounts::for_table::<Policies>(view)?;
            if rows >= POLICIES_STORED_MAX {
                return Err(ManagePolicyError::TooMany);
            }
            txn.insert_plain_in::<RowCounts>(view, &Policies::ID, &(rows + 1));
            txn.insert_in::<Policies>(view, &key, &record, random)?;
        }
        Some(row) => {
            let row = Row {
                value: record,
                ..row
            };
            txn.update_in::<Policies>(view, &row, random)?;
        }
    }

    Ok(Plan {
        txn,
        response: [
            policy.warnings(),
            policy.outranked_denials(permit.context().now),
            policy.kv_path_warnings(permit.context())?,
        ]
        .concat(),
    })
}

/// Checks that a policy may be stored. Returns the record to store, and its parsed text.
pub(super) fn validate(
    requested: &PolicyRecord,
) -> Result<(PolicyRecord, Policy), ManagePolicyError> {
    let PolicyRecord {
        name,
        text,
        templates,
    } = requested;
    if name.is_root() {
        return Err(ManagePolicyError::BuiltIn("root", "written"));
    }
    if *name == PolicyName::response_wrapping() {
        return Err(ManagePolicyError::BuiltIn("response-wrapping", "written"));
    }
    if text.is_empty() {
        return Err(ManagePolicyError::Empty);
    }

    // This is unambiguous: HCL and JSON policies contain braces or quotes, so they are never valid
    // base64.
    let text = decode_base64(text).unwrap_or_else(|_| text.clone());
    let policy = parse(&text)?;
    policy.check_restrictions_apply()?;
    policy.check_event_patterns()?;

    let record = PolicyRecord {
        name: name.clone(),
        text,
        templates: *templates,
    };
    Ok((record, policy))
}

/// Returns a stored or built-in policy. The text of `root` is empty.
///
/// # Errors
/// The policy does not exist.
pub fn read(permit: &Permit<'_, ReadPolicy>) -> Result<PolicyRecord, ManagePolicyError> {
    let ReadPolicy(name) = permit.action();
    if is_root_policy(permit.context().view, name) {
        return Ok(PolicyRecord::new(name.clone(), String::new()));
    }
    record(permit.context().view, name)?.ok_or(ManagePolicyError::NotFound)
}

/// Deletes a policy. Succeeds even if the policy does not exist.
///
/// # Errors
/// The policy is built in.
pub fn delete(permit: &Permit<'_, DeletePolicy>) -> Result<Plan<()>, ManagePolicyError> {
    let DeletePolicy(name) = permit.action();
    if name.is_root() {
        return Err(ManagePolicyError::BuiltIn("root", "deleted"));
    }
    if *name == PolicyName::default_policy() {
        return Err(ManagePolicyError::BuiltIn("default", "deleted"));
    }
    if *name == PolicyName::response_wrapping() {
        return Err(ManagePolicyError::BuiltIn("response-wrapping", "deleted"));
    }

    let view = permit.context().view;
    let key = policy_key(view.barrier(), name);
    let mut txn = Txn::default();
    if view.mod_revision::<Policies>(&key)?.is_some() {
        let rows = RowCounts::for_table::<Policies>(view)?;
        txn.insert_plain_in::<RowCounts>(view, &Policies::ID, &rows.saturating_sub(1));
        txn.delete_in::<Policies>(view, &key);
    }

    Ok(Plan { txn, response: () })
}

/// A page of policy names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyPage {
    /// The names in storage order. The first page starts with the built-in policies.
    pub names: Vec<PolicyName>,
    /// The cursor for the next page, or `None` on the last page.
    pub next: Option<NameHash>,
}

/// Returns up to `limit` stored policy names that follow `after`. The first page also includes the
/// built-in policies.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn list(
    permit: &Permit<'_, ListPolicies>,
    after: Option<&NameHash>,
    limit: usize,
) -> Result<PolicyPage, ManagePolicyError> {
    let limit = limit.clamp(1, PAGE_ROWS_MAX);
    let view = permit.context().view;
    let (mut start, end) = view.range_of::<Policies>(&[]);
    let mut names = Vec::new();
    match after {
        Some(after) => start = successor(&view.key_of::<Policies>(after)),
        None => {
            names.push(PolicyName::default_policy());
            names.extend(view.namespace().is_root().then(PolicyName::root));
        }
    }

    let rows = view.scan::<Policies>((start, end.clone()), limit)?;
    // Large policies can make a page shorter than `limit`, so check whether more rows follow.
    let next = match rows.last() {
        None => None,
        Some(last) => {
            let rest = (successor(&view.key_of::<Policies>(&last.key)), end);
            let more = !view.scan::<Policies>(rest, 1)?.is_empty();
            more.then_some(last.key)
        }
    };

    let stored = rows.into_iter().map(|row| row.value.name);
    names.extend(stored.filter(|name| *name != PolicyName::default_policy()));
    Ok(PolicyPage { names, next })
}

/// Returns a token's capabilities on each path. With `explain`, also returns the deciding rules.
///
/// # Errors
/// The token does not exist, the number of paths is out of range, or `explain` is set and the
/// caller may not read all of the token's policies.
pub fn capabilities(
    permit: &Permit<'_, ShowCapabilities>,
    explain: bool,
) -> Result<Vec<CapabilityReport>, ManagePolicyError> {
    let ShowCapabilities(target, paths) = permit.action();
    let paths_max = if explain {
        EXPLAINED_PATHS_MAX
    } else {
        CAPABILITY_PATHS_MAX
    };
    if paths.is_empty() || paths.len() > paths_max {
        return Err(ManagePolicyError::Paths(paths_max));
    }

    let entry = lookup_target(permit, target)?;
    let context = permit.context();
    let home = &entry.record().namespace;
    if explain {
        require_readable(permit, home, &entry.policy_sources().all())?;
    }

    let acl = context.in_namespace(home, |context| entry.acl(context))?;
    Ok(reports(context, home, &acl, paths, explain)?)
}

/// Fails unless the caller may read all of `policies` in `namespace`.
pub(super) fn require_readable(
    permit: &Permit<'_, ShowCapabilities>,
    namespace: &Namespace,
    policies: &PolicySet,
) -> Result<(), TokenError> {
    let read = policies.iter().cloned().map(ReadPolicy);
    let readable = permit
        .context()
        .in_namespace(namespace, |context| allowed(context, permit.caller(), read))?;
    if readable.into_iter().all(|readable| readable) {
        Ok(())
    } else {
        Err(MissingPrivilege::NoPolicyRead.into())
    }
}

/// Returns the merged rules of the caller's policies, or `None` for a root token. As in OpenBao, their
/// paths start at the root namespace.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn effective_rules(
    permit: &Permit<'_, ShowEffectiveRules>,
) -> Result<Option<Vec<EffectiveRule>>, ManagePolicyError> {
    let entry = permit.caller().entry();
    let mut rules = entry.acl(permit.context())?.effective_rules();

    for rule in rules.iter_mut().flatten() {
        rule.path.insert_str(0, entry.record().namespace.path());
    }
    Ok(rules)
}
