//! `PolicyService` calls.

use tenure_backends::external_call::ExternalCall;
use tenure_core::{
    barrier::NameHash,
    policy::{
        self, CapabilityReport, DecidingRule, DeletePolicy, Diagnostic, ListPolicies, ReadPolicy,
        ShowCapabilities, ShowEffectiveRules, WritePolicy,
    },
    request_error::RequestError,
    state::{PolicyRecord, TemplateOptions},
    token::{Permit, TokenTarget, allowed, authorize, authorize_here_or_at_home},
    types::{PolicyName, PolicySet},
};
use tenure_platform::blocking::block_in_place;
use tenure_proto::v1::{self, get_capabilities_request};
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::Code;

use super::{
    convert::{page_rows, page_start, page_token},
    token::{by_accessor, by_id},
};
use crate::{
    error::Error,
    limits::{CAPABILITY_PATHS_INLINE_MAX, POLICY_CHECKS_MAX, UNPRIVILEGED_DRAFT_BYTES_MAX},
    pipeline::{Access, Call, ListCall, ListHooks, Planned, Scope},
    random::SystemRandom,
};

fn parse_name(text: &str) -> Result<PolicyName, Error> {
    PolicyName::parse(text).map_err(|error| Error::invalid_argument(format!("name: {error}")))
}

impl Call for v1::WritePolicyRequest {
    const ACCESS: Access = Access::Write;
    const IN_NAMESPACES: bool = true;
    type Action = WritePolicy;

    fn action(&self) -> Result<WritePolicy, Error> {
        Ok(WritePolicy(PolicyRecord {
            name: parse_name(&self.name)?,
            text: self.policy.clone(),
            templates: TemplateOptions {
                allow_slashes: self.allow_slashes_in_identity_templates,
                allow_wildcards: self.allow_wildcards_in_identity_templates,
            },
        }))
    }

    fn plan(
        &self,
        permit: &Permit<'_, WritePolicy>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let plan = policy::write(permit, &mut SystemRandom)?;
        Ok(Planned::new(
            plan.txn,
            v1::WritePolicyResponse {
                warnings: plan.response,
            },
        ))
    }
}

impl Call for v1::ReadPolicyRequest {
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    type Action = ReadPolicy;

    fn action(&self) -> Result<ReadPolicy, Error> {
        parse_name(&self.name).map(ReadPolicy)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ReadPolicy>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let record = policy::read(permit)?;
        Ok(Planned::read_only(v1::ReadPolicyResponse {
            name: record.name.as_str().to_owned(),
            policy: record.text,
            allow_slashes_in_identity_templates: record.templates.allow_slashes,
            allow_wildcards_in_identity_templates: record.templates.allow_wildcards,
        }))
    }
}

impl Call for v1::ListPoliciesRequest {
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    const LIST: Option<ListHooks<Self>> = Self::HOOKS;
    type Action = ListPolicies;

    fn action(&self) -> Result<ListPolicies, Error> {
        Ok(ListPolicies)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ListPolicies>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let after = page_start(&self.page_token, NameHash::from_slice)?;
        let limit = page_rows(self.page_size);
        let page = policy::list(permit, after.as_ref(), limit)?;
        let names = page.names.iter().map(|name| name.as_str().to_owned());
        Ok(Planned::read_only(v1::ListPoliciesResponse {
            names: names.collect(),
            next_page_token: page_token(page.next.as_ref().map(|next| next.as_bytes().as_slice())),
        }))
    }
}

pagination!(v1::ListPoliciesRequest, names, String::clone);

impl Call for v1::DeletePolicyRequest {
    const ACCESS: Access = Access::Write;
    const IN_NAMESPACES: bool = true;
    type Action = DeletePolicy;

    fn action(&self) -> Result<DeletePolicy, Error> {
        Ok(DeletePolicy(parse_name(&self.name)?))
    }

    fn plan(
        &self,
        permit: &Permit<'_, DeletePolicy>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let plan = policy::delete(permit)?;
        Ok(Planned::new(plan.txn, v1::DeletePolicyResponse {}))
    }
}

impl Call for v1::GetCapabilitiesRequest {
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    type Action = ShowCapabilities;

    fn action(&self) -> Result<ShowCapabilities, Error> {
        use get_capabilities_request::Target as Asked;
        let target = match &self.target {
            None => TokenTarget::Caller,
            Some(Asked::Token(id)) => by_id(id)?,
            Some(Asked::Accessor(accessor)) => by_accessor(accessor)?,
        };
        Ok(ShowCapabilities(target, self.paths.clone()))
    }

    fn authorize<'a>(&self, scope: &Scope<'a>) -> Result<Permit<'a, ShowCapabilities>, Error> {
        let action = self.action()?;

        Ok(match self.target {
            None => authorize_here_or_at_home(scope.context, scope.caller, action)?,
            Some(_) => authorize(scope.context, scope.caller, action)?,
        })
    }

    fn plan(
        &self,
        permit: &Permit<'_, ShowCapabilities>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        fail::fail_point!("capabilities::plan");

        if self.paths.len() > CAPABILITY_PATHS_INLINE_MAX {
            scope
                .external_results
                .call(ExternalCall::SlowPlan)
                .map_err(RequestError::from)?;
        }

        let result = policy::capabilities(permit, self.explain)?;
        Ok(Planned::read_only(v1::GetCapabilitiesResponse {
            paths: reports_to_proto(&self.paths, result),
        }))
    }
}

impl Call for v1::CheckPolicyRequest {
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    type Action = ShowCapabilities;

    fn action(&self) -> Result<ShowCapabilities, Error> {
        let target = match self.accessor.as_str() {
            "" => TokenTarget::Caller,
            accessor => by_accessor(accessor)?,
        };
        Ok(ShowCapabilities(target, self.paths.clone()))
    }

    fn plan(
        &self,
        permit: &Permit<'_, ShowCapabilities>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let draft = PolicyRecord {
            name: parse_name(&self.name)?,
            text: self.policy.clone(),
            templates: TemplateOptions {
                allow_slashes: self.allow_slashes_in_identity_templates,
                allow_wildcards: self.allow_wildcards_in_identity_templates,
            },
        };
        let others = PolicySet::parse(self.other_policies.iter().map(String::as_str))
            .map_err(|error| Error::invalid_argument(format!("other_policies: {error}")))?;

        // A draft's templates could test guesses about the entity of another token.
        if !self.accessor.is_empty() || draft.text.len() > UNPRIVILEGED_DRAFT_BYTES_MAX {
            require_writable(scope, &draft.name)?;
        }

        let _slot = check_slot()?;
        // This compiles the policies without the cache, which can take a while.
        let report = block_in_place(|| policy::check_draft(permit, &draft, &others))?;

        Ok(Planned::read_only(v1::CheckPolicyResponse {
            error: report.error.map(diagnostic_to_proto),
            warnings: report
                .warnings
                .into_iter()
                .map(diagnostic_to_proto)
                .collect(),
            paths: reports_to_proto(&self.paths, report.paths),
        }))
    }
}

/// Reserves one of the node's slots for checking a draft.
fn check_slot() -> Result<SemaphorePermit<'static>, Error> {
    static CHECKS: Semaphore = Semaphore::const_new(POLICY_CHECKS_MAX);
    CHECKS.try_acquire().map_err(|_| {
        let message = "too many policies are being checked; retry shortly";
        Error::new(Code::ResourceExhausted, "OVERLOADED", message)
    })
}

/// Fails unless the caller may write the policy with this name.
fn require_writable(scope: &Scope<'_>, name: &PolicyName) -> Result<(), Error> {
    let write = WritePolicy(PolicyRecord::new(name.clone(), String::new()));
    if allowed(scope.context, scope.caller, [write])? == [true] {
        return Ok(());
    }
    let message = format!(
        "permission denied: checking a draft with an accessor, or one larger than \
         {UNPRIVILEGED_DRAFT_BYTES_MAX} bytes, requires update on its path under sys/policies/acl/"
    );
    Err(Error::new(
        Code::PermissionDenied,
        "PERMISSION_DENIED",
        message,
    ))
}

impl Call for v1::GetEffectiveRulesRequest {
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    type Action = ShowEffectiveRules;

    fn action(&self) -> Result<ShowEffectiveRules, Error> {
        Ok(ShowEffectiveRules)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ShowEffectiveRules>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let rules = policy::effective_rules(permit)?;
        let root = rules.is_none();
        let rules = rules.into_iter().flatten().map(|rule| v1::EffectiveRule {
            path: rule.path,
            wildcard: rule.is_wildcard,
            capabilities: rule.capabilities.into_iter().map(str::to_owned).collect(),
        });
        Ok(Planned::read_only(v1::GetEffectiveRulesResponse {
            root,
            rules: rules.collect(),
        }))
    }
}

fn reports_to_proto(paths: &[String], reports: Vec<CapabilityReport>) -> Vec<v1::PathCapabilities> {
    let reports = paths.iter().zip(reports);
    let reports = reports.map(|(path, report)| v1::PathCapabilities {
        path: path.clone(),
        capabilities: report.capabilities.into_iter().map(str::to_owned).collect(),
        rule: report.rule.map(rule_to_proto),
    });
    reports.collect()
}

fn diagnostic_to_proto(diagnostic: Diagnostic) -> v1::PolicyDiagnostic {
    v1::PolicyDiagnostic {
        message: diagnostic.message,
        line: diagnostic.at.map(|at| at.line),
        column: diagnostic.at.map(|at| at.column),
    }
}

fn rule_to_proto(rule: DecidingRule) -> v1::DecidingRule {
    let policies = rule.policies.iter().map(|name| name.as_str().to_owned());
    v1::DecidingRule {
        path: rule.path.unwrap_or_default(),
        policies: policies.collect(),
        allowed_parameters: rule.allowed_parameters,
        denied_parameters: rule.denied_parameters,
        required_parameters: rule.required_parameters,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_third_draft_is_rejected_until_a_check_has_finished() {
        let (first, _second) = (check_slot().unwrap(), check_slot().unwrap());
        assert_eq!(check_slot().unwrap_err().reason, "OVERLOADED");
        drop(first);
        assert!(check_slot().is_ok());
    }
}
