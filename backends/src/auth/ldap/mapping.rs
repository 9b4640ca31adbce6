//! Maps groups to policies, and users to policies and additional groups.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tenure_core::{request_error::RequestError, types::PolicySet};

use super::config::Config;
use crate::{
    Comparison,
    auth::token_fields::check_login_policies,
    backend::Reply,
    declare::{Declared, record},
    errors::NOT_FOUND,
    fields::Field,
    limits::LDAP_GROUPS_MAX,
    records::Record,
    request::{Request, Scope},
    setting::Parsed,
};

record! {
    /// A group's mapping.
    pub(super) struct Group {
        /// Policies of the group's members.
        #[prost(string, repeated, tag = 1)]
        policies: Vec<String> = StringList.grants(), parse(parse_policies);
    }
}

record! {
    /// A user's mapping.
    pub(super) struct User {
        /// Policies of the user.
        #[prost(string, repeated, tag = 1)]
        policies: Vec<String> = StringList.grants(), parse(parse_policies);
        /// Groups of the user, in addition to those in the directory.
        #[prost(string, repeated, tag = 2)]
        pub groups: Vec<String> =
            StringList.compared_as(Comparison::LikeNameInPath).shown_joined().grants(),
            show(|groups, _| json!(groups.join(",")));
    }
    check = Self::check;
    respond = Self::add_group_list;
}

impl Record for Group {
    const KIND: u8 = 1;
}

impl Record for User {
    const KIND: u8 = 2;
}

/// Returns the names trimmed, sorted and without duplicates, as Vault stores them.
fn normalized(names: &[String], normalize: impl Fn(&str) -> String) -> Vec<String> {
    let names: BTreeSet<_> = names
        .iter()
        .map(|name| normalize(name.trim()))
        .filter(|name| !name.is_empty())
        .collect();
    names.into_iter().collect()
}

fn parse_policies(request: &Request<'_>, field: &Field) -> Parsed<Vec<String>> {
    let names = request
        .string_list(field)?
        .map(|names| normalized(&names, str::to_lowercase));
    names
        .map(|names| check_login_policies(field, names))
        .transpose()
}

/// The key under which a read also returns `groups` as a list.
pub(super) const GROUP_LIST: &str = "group_list";

impl User {
    /// As in Vault, a read joins `groups` with commas, which is ambiguous if one of them is a DN.
    fn add_group_list(&self, data: &mut Value) {
        if self.groups.iter().any(|name| name.contains(',')) {
            data[GROUP_LIST] = json!(self.groups);
        }
    }

    fn check(&mut self, request: &Request<'_>) -> Result<(), RequestError> {
        let config = Config::current(request)?;
        self.groups = normalized(&self.groups, |name| config.mapping_name(name));
        if self.groups.len() > LDAP_GROUPS_MAX {
            let problem = format!("must have at most {LDAP_GROUPS_MAX} entries");
            return Err(RequestError::argument(Self::FIELD.groups.name, problem));
        }
        Ok(())
    }
}

/// Returns whether the mount's mappings have case-insensitive names.
pub(super) fn ignores_case(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(!Config::current(scope)?.case_sensitive_names)
}

pub(super) fn list<M: Record>(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<M>()
}

pub(super) fn read<M: Record + Declared>(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mapping = request.get::<M>(request.name("name").as_str())?;
    Ok(mapping.ok_or(NOT_FOUND)?.to_reply())
}

pub(super) fn write<M: Record + Declared>(
    request: &mut Request<'_>,
) -> Result<Reply, RequestError> {
    let name = request.name("name");
    let mut mapping = M::with_defaults();
    mapping.update(request)?;
    request.put(name.as_str(), &mapping)?;
    Ok(Reply::default())
}

pub(super) fn delete<M: Record>(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    // The name as written can be left from a time when names were case-sensitive.
    for name in BTreeSet::from([request.name("name"), request.segments("name").join("/")]) {
        request.delete::<M>(name.as_str());
    }
    Ok(Reply::default())
}

/// Returns the policies of a user's mappings and of the mappings of `groups`.
pub(super) fn policies(
    scope: &Scope<'_>,
    config: &Config,
    users: Vec<User>,
    groups: &BTreeSet<String>,
) -> Result<PolicySet, RequestError> {
    let mut names = BTreeSet::from_iter(users.into_iter().flat_map(|user| user.policies));
    for group in groups {
        let mapping = scope.get::<Group>(config.mapping_name(group).as_str())?;
        names.extend(mapping.unwrap_or_default().policies);
    }
    let policies = PolicySet::parse(names.iter().map(String::as_str));
    policies.map_err(|error| RequestError::argument(Group::FIELD.policies.name, error))
}
