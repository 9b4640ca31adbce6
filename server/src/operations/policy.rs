//! `PolicyService` calls.

use tenure_core::{
    barrier::NameHash,
    policy::{
        self, DecidingRule, DeletePolicy, ListPolicies, ReadPolicy, ShowCapabilities,
        ShowEffectiveRules, WritePolicy,
    },
    state::{PolicyRecord, TemplateOptions},
    token::{Permit, TokenTarget},
    types::PolicyName,
};
use tenure_proto::v1::{self, get_capabilities_request};

use super::{
    convert::{page_rows, page_start, page_token},
    token::{by_accessor, by_id},
};
use crate::{
    error::Error,
    pipeline::{Access, Call, Planned, Scope},
    random::SystemRandom,
};

fn parse_name(text: &str) -> Result<PolicyName, Error> {
    PolicyName::parse(text).map_err(|error| Error::invalid_argument(format!("name: {error}")))
}

impl Call for v1::WritePolicyRequest {
    const ACCESS: Access = Access::Write;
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
        Ok(Planned {
            txn: plan.txn,
            response: v1::WritePolicyResponse {
                warnings: plan.response,
            },
        })
    }
}

impl Call for v1::ReadPolicyRequest {
    const ACCESS: Access = Access::Read;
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

    pagination!(names, String::clone);
}

impl Call for v1::DeletePolicyRequest {
    const ACCESS: Access = Access::Write;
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
        Ok(Planned {
            txn: plan.txn,
            response: v1::DeletePolicyResponse {},
        })
    }
}

impl Call for v1::GetCapabilitiesRequest {
    const ACCESS: Access = Access::Read;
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

    fn plan(
        &self,
        permit: &Permit<'_, ShowCapabilities>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let result = policy::capabilities(permit, self.explain)?;
        let paths = self.paths.iter().zip(result);
        let paths = paths.map(|(path, result)| v1::PathCapabilities {
            path: path.clone(),
            capabilities: result.capabilities.into_iter().map(str::to_owned).collect(),
            rule: result.rule.map(rule_to_proto),
        });
        Ok(Planned::read_only(v1::GetCapabilitiesResponse {
            paths: paths.collect(),
        }))
    }
}

impl Call for v1::GetEffectiveRulesRequest {
    const ACCESS: Access = Access::Read;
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
