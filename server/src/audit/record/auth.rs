//! The `auth` part of an audit record: the token, its policies and the authorization result.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tenure_backends::LoginUser;
use tenure_core::{
    token::{CallerToken, TokenType},
    types::PolicyName,
};

use super::{
    hashes::DeviceHasher,
    input::AuditedRequest,
    namespace::{AuditedNamespace, NamespacePart},
};
use crate::operations::convert::timestamp;

/// The token type recorded when there is no authenticated caller.
pub(super) const DEFAULT_TOKEN_TYPE: &str = "default";

#[derive(Default, Serialize)]
pub(super) struct Auth<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) client_token: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) accessor: Option<String>,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(super) display_name: &'a str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) policies: Vec<&'a str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) token_policies: Vec<&'a str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) identity_policies: Vec<&'a str>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) confined: bool,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) metadata: BTreeMap<&'a str, &'a str>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) entity_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) namespace: Option<NamespacePart<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) policy_results: Option<PolicyResults<'a>>,
    pub(super) token_type: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) token_ttl: Option<u64>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) token_issue_time: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) mfa_required: bool,
}

impl Auth<'_> {
    pub(super) fn unauthenticated() -> Self {
        Self {
            token_type: DEFAULT_TOKEN_TYPE,
            ..Self::default()
        }
    }
}

#[derive(Serialize)]
pub(super) struct PolicyResults<'a> {
    pub(super) allowed: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) granting_policies: Vec<GrantingPolicy<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) rule: Option<Rule<'a>>,
}

impl<'a> PolicyResults<'a> {
    pub(super) fn new(allowed: bool, request: &AuditedRequest<'a>) -> Self {
        let namespace = request
            .caller
            .map(|caller| caller.entry().record().namespace.id());
        let granting = |name| GrantingPolicy {
            name,
            namespace_id: namespace.unwrap_or_default().to_string(),
            kind: "acl",
        };
        let is_root = request.caller.is_some_and(CallerToken::is_root);
        let rule = request.rule.and_then(|rule| {
            Some(Rule {
                path: rule.path.as_deref()?,
                policies: policy_names(&rule.policies),
            })
        });

        let granted_by = match &rule {
            _ if !allowed => Vec::new(),
            _ if is_root => vec!["root"],
            Some(rule) => rule.policies.clone(),
            None => Vec::new(),
        };

        Self {
            allowed,
            granting_policies: granted_by.into_iter().map(granting).collect(),
            rule,
        }
    }
}

#[derive(Serialize)]
pub(super) struct GrantingPolicy<'a> {
    pub(super) name: &'a str,
    pub(super) namespace_id: String,
    #[serde(rename = "type")]
    pub(super) kind: &'static str,
}

/// The deciding rule: its path pattern, and the policies that contain it.
#[derive(Serialize)]
pub(super) struct Rule<'a> {
    pub(super) path: &'a str,
    pub(super) policies: Vec<&'a str>,
}

/// A login whose response has no token, because it is wrapped or waits for its second factor.
pub(super) struct AuditedLogin<'a> {
    pub(super) user: &'a LoginUser,
    pub(super) mfa_required: bool,
}

impl AuditedLogin<'_> {
    pub(super) fn to_audited<'a>(&'a self, request: &AuditedRequest<'a>) -> Auth<'a> {
        Auth {
            display_name: self.user.display_name.as_str(),
            metadata: self.user.meta.iter().collect(),
            entity_id: self.user.entity.to_string(),
            namespace: request.namespace.to_auth_part(),
            policy_results: Some(PolicyResults::new(true, request)),
            mfa_required: self.mfa_required,
            ..Auth::unauthenticated()
        }
    }
}

/// The `auth` object of an HTTP response: a token that the request issued or renewed.
#[derive(Deserialize)]
pub(super) struct RenderedAuth {
    pub(super) client_token: String,
    pub(super) accessor: String,
    pub(super) policies: Vec<String>,
    pub(super) token_policies: Option<Vec<String>>,
    pub(super) identity_policies: Option<Vec<String>>,
    pub(super) metadata: Option<BTreeMap<String, String>>,
    pub(super) entity_id: Option<String>,
    pub(super) token_type: Option<String>,
    pub(super) lease_duration: Option<u64>,
    /// Set for a login. The HTTP response does not have it.
    #[serde(skip)]
    pub(super) display_name: String,
}

impl RenderedAuth {
    pub(super) fn to_audited<'a>(
        &'a self,
        hasher: &DeviceHasher,
        request: &AuditedRequest<'a>,
    ) -> Auth<'a> {
        Auth {
            client_token: Some(hasher.key.hash(&self.client_token)),
            accessor: Some(hasher.hash_accessor(&self.accessor)),
            display_name: &self.display_name,
            policies: self.policies.iter().map(String::as_str).collect(),
            token_policies: self
                .token_policies
                .iter()
                .flatten()
                .map(String::as_str)
                .collect(),
            identity_policies: self
                .identity_policies
                .iter()
                .flatten()
                .map(String::as_str)
                .collect(),
            metadata: self
                .metadata
                .iter()
                .flatten()
                .map(|(name, value)| (name.as_str(), value.as_str()))
                .collect(),
            entity_id: self.entity_id.clone().unwrap_or_default(),
            token_type: self.token_type.as_deref().unwrap_or(DEFAULT_TOKEN_TYPE),
            token_ttl: self.lease_duration,
            // Other calls than logins can return the token of a descendant.
            namespace: request
                .namespace
                .to_auth_part()
                .filter(|_| request.caller.is_none()),
            ..Auth::default()
        }
    }
}

pub(super) fn policy_names<'a>(policies: impl IntoIterator<Item = &'a PolicyName>) -> Vec<&'a str> {
    policies.into_iter().map(PolicyName::as_str).collect()
}

/// Builds the `auth` part from the caller and the authorization result.
pub(super) fn auth<'a>(
    hasher: &DeviceHasher,
    request: &AuditedRequest<'a>,
    token: Option<String>,
) -> Auth<'a> {
    let results = request
        .allowed
        .map(|allowed| PolicyResults::new(allowed, request));
    let Some(caller) = request.caller else {
        return Auth {
            policy_results: results,
            ..Auth::unauthenticated()
        };
    };

    let entry = caller.entry();
    let record = caller.entry().record();
    let own_policies = policy_names(record.policies.iter());
    let identity_policies = policy_names(entry.entity_policies());
    let mut policies = [&own_policies[..], &identity_policies[..]].concat();
    // The stable sort merges the two sorted halves in one pass.
    policies.sort();
    policies.dedup();

    Auth {
        client_token: token,
        accessor: record
            .accessor
            .as_ref()
            .map(|accessor| hasher.hash_accessor(accessor.as_str())),
        display_name: record.display_name.as_str(),
        policies,
        token_policies: own_policies,
        identity_policies,
        confined: record.confined,
        metadata: record.meta.iter().collect(),
        entity_id: record.entity.map_or_else(String::new, |id| id.to_string()),
        namespace: AuditedNamespace::from(&record.namespace).to_auth_part(),
        policy_results: results,
        token_type: match entry.kind() {
            TokenType::Service => "service",
            TokenType::Batch => "batch",
        },
        token_ttl: record.creation_ttl.map(|ttl| ttl.as_seconds()),
        token_issue_time: timestamp(record.created).to_string(),
        mfa_required: false,
    }
}
