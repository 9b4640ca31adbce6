//! Validates and evaluates a policy that is not stored. A draft never enters the ACL cache, so it
//! cannot affect authorization.

use std::convert::Infallible;

use super::{
    Acl, CapabilityReport, ManagePolicyError, Policy, PolicySources, ShowCapabilities, WritePolicy,
    manage::{require_readable, validate},
    report::reports,
    stored::{is_root_policy, parse_stored, record},
};
use crate::{
    hcl::Position,
    state::PolicyRecord,
    token::{Permit, TokenEntry, TokenTarget, allowed, lookup_target},
    types::{PolicyName, PolicySet, limits::EXPLAINED_PATHS_MAX},
};

/// An error or a warning about a draft. It has no `Debug`, because the message may quote the draft.
pub struct Diagnostic {
    /// The message, as writing the policy would return it.
    pub message: String,
    /// The position in the text, unless the message is about the whole policy.
    pub at: Option<Position>,
}

/// The result of checking a draft.
#[derive(Default)]
pub struct DraftReport {
    /// The reason why the draft cannot be stored. If it is set, the other fields are empty.
    pub error: Option<Diagnostic>,
    /// The warnings that writing the policy would return.
    pub warnings: Vec<Diagnostic>,
    /// The capabilities and the deciding rule for each of the action's paths.
    pub paths: Vec<CapabilityReport>,
}

/// Validates `draft`, and evaluates it together with the stored policies `others`. If the action
/// names a token other than the caller, that token's policies and entity apply too. The draft
/// replaces a stored policy with its name.
///
/// # Errors
/// There are too many paths, the token does not exist in this namespace, or the caller may not read
/// all of the stored policies.
pub fn check_draft(
    permit: &Permit<'_, ShowCapabilities>,
    draft: &PolicyRecord,
    others: &PolicySet,
) -> Result<DraftReport, ManagePolicyError> {
    let ShowCapabilities(target, paths) = permit.action();
    if paths.len() > EXPLAINED_PATHS_MAX {
        return Err(ManagePolicyError::Paths(EXPLAINED_PATHS_MAX));
    }

    let context = permit.context();
    let entry = match target {
        TokenTarget::Caller => None,
        _ => Some(lookup_target(permit, target)?),
    };
    if entry
        .as_ref()
        .is_some_and(|entry| entry.namespace() != context.namespace())
    {
        return Err(ManagePolicyError::OtherNamespace);
    }

    let token = entry.as_ref().map(TokenEntry::policy_sources);
    let own = PolicySet::union_all([others].into_iter().chain(token.map(|token| token.own)));
    let sources = PolicySources {
        own: &own,
        entity: token.and_then(|token| token.entity),
        is_confined: token.is_some_and(|token| token.is_confined),
    };
    let stored = sources.all();
    require_readable(permit, context.namespace(), &stored)?;

    let policy = match validate(draft) {
        Ok((_, policy)) => policy,
        Err(error) => return rejection(error),
    };
    let warnings = policy.warnings.iter().map(|(at, message)| Diagnostic {
        message: message.clone(),
        at: Some(*at),
    });
    let mut messages = policy.outranked_denials(context.now);
    // Any token may check a draft, and must not learn of mounts that way.
    if allowed(context, &permit.caller, [WritePolicy(draft.clone())])? == [true] {
        messages.extend(policy.kv_path_warnings(context)?);
    }
    let unlocated = messages
        .into_iter()
        .map(|message| Diagnostic { message, at: None });
    let warnings = warnings.chain(unlocated).collect();

    let policy = policy.with_template_options(draft.templates);
    let mut policies = vec![policy.named(draft.name.clone())];
    for name in stored.iter().filter(|name| **name != draft.name) {
        if is_root_policy(context.view, name) {
            policies.push(Policy::root());
        } else if let Some(record) = record(context.view, name)? {
            policies.push(parse_stored(&record)?);
        }
    }

    // A token's policies are merged in this order.
    policies.sort_by(|one, other| one.name().cmp(&other.name()));
    let Ok(acl) = sources.to_acl(|names, identity| {
        // A draft that replaces none of the policies is added to the token's own.
        let applies = |name: &PolicyName| names.contains(name) || !stored.contains(name);
        let policies = policies
            .iter()
            .filter(|one| one.name().is_some_and(applies));

        let acl = Acl::compile(&Vec::from_iter(policies), identity().as_ref(), context.now);
        Ok::<_, Infallible>(acl)
    });

    Ok(DraftReport {
        error: None,
        warnings,
        paths: reports(context, context.namespace(), &acl, paths, true)?,
    })
}

/// Converts an error about the draft to a report. Other errors, such as failed reads, stay errors.
fn rejection(error: ManagePolicyError) -> Result<DraftReport, ManagePolicyError> {
    let (message, at) = match &error {
        ManagePolicyError::Text(cause) => (cause.to_string(), cause.at),
        ManagePolicyError::Empty | ManagePolicyError::BuiltIn(..) => (error.to_string(), None),
        _ => return Err(error),
    };
    Ok(DraftReport {
        error: Some(Diagnostic { message, at }),
        ..DraftReport::default()
    })
}
