//! `TokenService` calls that manage token roles.

use std::num::NonZeroU32;

use tenure_core::{
    barrier::NameHash,
    state::{RoleTokenType, TokenRoleRecord},
    token::{self, ManageRoles, Permit, RoleChange, authorize},
    types::{AsWritten, Cidrs, PolicyName, RoleName},
};
use tenure_proto::v1;

use super::convert::{duration, page_rows, page_start, page_token, ttl};
use crate::{
    error::Error,
    pipeline::{Access, Call, ListCall, ListHooks, Planned, Scope},
    random::SystemRandom,
};

impl Call for v1::WriteTokenRoleRequest {
    const ACCESS: Access = Access::Write;
    const IN_NAMESPACES: bool = true;
    type Action = ManageRoles;

    fn action(&self) -> Result<ManageRoles, Error> {
        // `true` assumes that the role exists. `authorize` checks whether it does.
        role_name("name", &self.name).map(|name| ManageRoles::Write(name, true))
    }

    fn authorize<'a>(&self, scope: &Scope<'a>) -> Result<Permit<'a, ManageRoles>, Error> {
        let name = role_name("name", &self.name)?;
        let exists = token::role_exists(scope.context, scope.caller, &name)?;
        let action = ManageRoles::Write(name, exists);
        Ok(authorize(scope.context, scope.caller, action)?)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ManageRoles>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let name = role_name("name", &self.name)?;
        let plan = token::write_role(permit, name, role_change(self)?, &mut SystemRandom)?;
        Ok(Planned::new(plan.txn, v1::WriteTokenRoleResponse {}))
    }
}

impl Call for v1::ReadTokenRoleRequest {
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    type Action = ManageRoles;

    fn action(&self) -> Result<ManageRoles, Error> {
        role_name("name", &self.name).map(ManageRoles::Read)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ManageRoles>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let name = role_name("name", &self.name)?;
        let role = Some(role_to_proto(token::read_role(permit, &name)?));
        Ok(Planned::read_only(v1::ReadTokenRoleResponse { role }))
    }
}

impl Call for v1::DeleteTokenRoleRequest {
    const ACCESS: Access = Access::Write;
    const IN_NAMESPACES: bool = true;
    type Action = ManageRoles;

    fn action(&self) -> Result<ManageRoles, Error> {
        role_name("name", &self.name).map(ManageRoles::Delete)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ManageRoles>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let name = role_name("name", &self.name)?;
        let plan = token::delete_role(permit, &name)?;
        Ok(Planned::new(plan.txn, v1::DeleteTokenRoleResponse {}))
    }
}

impl Call for v1::ListTokenRolesRequest {
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    const LIST: Option<ListHooks<Self>> = Self::HOOKS;
    type Action = ManageRoles;

    fn action(&self) -> Result<ManageRoles, Error> {
        Ok(ManageRoles::List)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ManageRoles>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let after = page_start(&self.page_token, NameHash::from_slice)?;
        let page = token::list_roles(permit, after.as_ref(), page_rows(self.page_size))?;
        let names = page.names.iter().map(|name| name.as_str().to_owned());
        Ok(Planned::read_only(v1::ListTokenRolesResponse {
            names: names.collect(),
            next_page_token: page_token(page.next.as_ref().map(|next| next.as_bytes().as_slice())),
        }))
    }
}

pagination!(v1::ListTokenRolesRequest, names, String::clone);

/// Parses a role name.
pub(super) fn role_name(field: &str, text: &str) -> Result<RoleName, Error> {
    RoleName::parse(text).map_err(|error| Error::invalid_argument(format!("{field}: {error}")))
}

/// Parses a list of CIDR blocks.
pub(super) fn cidrs(field: &str, texts: &[String]) -> Result<AsWritten<Cidrs>, Error> {
    AsWritten::cidrs(texts).map_err(|error| Error::invalid_argument(format!("{field}: {error}")))
}

fn role_change(call: &v1::WriteTokenRoleRequest) -> Result<RoleChange, Error> {
    let time = |field: &str, time: &Option<prost_types::Duration>| {
        let requested = time
            .as_ref()
            .map(|time| ttl(field, Some(time)))
            .transpose()?;
        Ok::<_, Error>(requested.map(|ttl_request| ttl_request.requested()))
    };

    let suffix = match call.path_suffix.as_deref() {
        None => None,
        Some("") => Some(None),
        Some(suffix) => Some(Some(role_name("path_suffix", suffix)?)),
    };
    let bound_cidrs = call.bound_cidrs.as_ref();

    Ok(RoleChange {
        allowed: parse_policy_names("allowed_policies", &call.allowed_policies)?,
        disallowed: parse_policy_names("disallowed_policies", &call.disallowed_policies)?,
        allowed_globs: parse_policy_names("allowed_policies_glob", &call.allowed_policies_glob)?,
        disallowed_globs: parse_policy_names(
            "disallowed_policies_glob",
            &call.disallowed_policies_glob,
        )?,
        orphan: call.orphan,
        renewable: call.renewable,
        path_suffix: suffix,
        period: time("period", &call.period)?,
        explicit_max_ttl: time("explicit_max_ttl", &call.explicit_max_ttl)?,
        num_uses: call.num_uses.map(NonZeroU32::new),
        bound_cidrs: bound_cidrs
            .map(|bound_cidrs| cidrs("bound_cidrs", &bound_cidrs.values))
            .transpose()?,
        token_type: role_token_type(call.token_type)?,
        no_default_policy: call.no_default_policy,
        allowed_entity_aliases: call
            .allowed_entity_aliases
            .clone()
            .map(|texts| texts.values),
    })
}

fn parse_policy_names(
    field: &str,
    texts: &Option<v1::Texts>,
) -> Result<Option<Vec<PolicyName>>, Error> {
    let Some(texts) = texts else {
        return Ok(None);
    };

    // A comma is a valid policy name, but here it is what unset variables leave behind.
    let is_blank = |text: &String| text.chars().all(|c| c == ',' || c.is_whitespace());
    if !texts.values.is_empty() && texts.values.iter().all(is_blank) {
        let problem = tenure_backends::fields::ONLY_BLANK_ENTRIES;
        return Err(Error::invalid_argument(format!("{field}: {problem}")));
    }

    let names: Result<Vec<_>, _> = texts
        .values
        .iter()
        .map(|text| PolicyName::parse(text))
        .collect();
    let mut names = names.map_err(|error| Error::invalid_argument(format!("{field}: {error}")))?;
    names.sort();
    names.dedup();
    Ok(Some(names))
}

/// Converts a role's token type from protobuf. Returns `None` if it is unspecified.
pub(super) fn role_token_type(number: i32) -> Result<Option<RoleTokenType>, Error> {
    use v1::RoleTokenType as Wire;
    match Wire::try_from(number) {
        Ok(Wire::Unspecified) => Ok(None),
        Ok(Wire::Service) => Ok(Some(RoleTokenType::Service)),
        Ok(Wire::Batch) => Ok(Some(RoleTokenType::Batch)),
        Ok(Wire::DefaultService) => Ok(Some(RoleTokenType::DefaultService)),
        Ok(Wire::DefaultBatch) => Ok(Some(RoleTokenType::DefaultBatch)),
        Err(_) => Err(Error::invalid_argument("token_type: unknown value")),
    }
}

/// Converts a role's token type to protobuf.
pub(super) fn token_type(kind: RoleTokenType) -> v1::RoleTokenType {
    match kind {
        RoleTokenType::Service => v1::RoleTokenType::Service,
        RoleTokenType::Batch => v1::RoleTokenType::Batch,
        RoleTokenType::DefaultService => v1::RoleTokenType::DefaultService,
        RoleTokenType::DefaultBatch => v1::RoleTokenType::DefaultBatch,
    }
}

fn role_to_proto(role: TokenRoleRecord) -> v1::TokenRole {
    let names = |names: &[PolicyName]| names.iter().map(|name| name.as_str().into()).collect();
    v1::TokenRole {
        name: role.name.as_str().to_owned(),
        allowed_policies: names(&role.allowed),
        disallowed_policies: names(&role.disallowed),
        allowed_policies_glob: names(&role.allowed_globs),
        disallowed_policies_glob: names(&role.disallowed_globs),
        orphan: role.orphan,
        renewable: role.renewable,
        path_suffix: role
            .path_suffix
            .map_or_else(String::new, |suffix| suffix.as_str().to_owned()),
        period: role.period.map(duration),
        explicit_max_ttl: role.explicit_max_ttl.map(duration),
        num_uses: role.num_uses.map(NonZeroU32::get),
        bound_cidrs: role.bound_cidrs.items().to_vec(),
        token_type: token_type(role.token_type).into(),
        no_default_policy: role.no_default_policy,
        allowed_entity_aliases: role.allowed_entity_aliases,
    }
}
