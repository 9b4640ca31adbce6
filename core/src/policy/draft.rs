//! Validates and evaluates a policy that is not stored. A draft never enters the ACL cache, so it
//! cannot affect authorization.

use super::{
    Acl, CapabilityReport, ManagePolicyError, Policy, ShowCapabilities, WritePolicy,
    manage::{require_readable, validate},
    report::reports,
    stored::{is_root_policy, parse_stored, record},
};
use crate::{
    hcl::Position,
    state::PolicyRecord,
    token::{Permit, TokenError, TokenTarget, allowed, lookup_target},
    types::{PolicySet, limits::EXPLAINED_PATHS_MAX},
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
    let mut stored = others.clone();
    let mut template_values = None;
    if !matches!(target, TokenTarget::Caller) {
        let entry = lookup_target(permit, target)?;
        if entry.record().namespace != *context.namespace() {
            return Err(ManagePolicyError::OtherNamespace);
        }

        stored =
            PolicySet::union_all([others, &entry.record().policies, &entry.identity_policies()]);
        template_values = entry.identity();
    }
    require_readable(permit, context.namespace(), &stored)?;

    let policy = match validate(context.view, draft) {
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
    let policies: Vec<_> = policies.iter().collect();
    let acl = Acl::compile(&policies, template_values.as_ref(), context.now);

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
        ManagePolicyError::Empty
        | ManagePolicyError::BuiltIn(..)
        | ManagePolicyError::Token(TokenError::VersionTooLow(_)) => (error.to_string(), None),
        _ => return Err(error),
    };
    Ok(DraftReport {
        error: Some(Diagnostic { message, at }),
        ..DraftReport::default()
    })
}
