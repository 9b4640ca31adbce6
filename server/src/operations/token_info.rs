//! Converts a token's details to the protobuf messages that describe it.

use std::collections::BTreeMap;

use tenure_core::{
    token::{self, TokenInfo},
    types::{Accessor, PolicySet},
};
use tenure_proto::v1;

use super::convert::{duration, timestamp};

fn accessor(accessor: Option<&Accessor>) -> String {
    accessor.map_or_else(String::new, |accessor| accessor.as_str().to_owned())
}

fn role(info: &TokenInfo) -> String {
    let role = info.role.as_ref();
    role.map_or_else(String::new, |role| role.as_str().to_owned())
}

/// Returns the role with which the token logged in, as its auth method recorded it.
fn login_role(info: &TokenInfo) -> String {
    // The creator of any other token chooses its metadata.
    if info.path.starts_with("auth/token/") {
        return String::new();
    }
    // `role` is last, because an AppRole secret ID's own metadata can have that key.
    let mut keys = ["role_name", "cert_name", "role"].into_iter();
    keys.find_map(|wanted| info.meta.iter().find(|(key, _)| *key == wanted))
        .map_or_else(String::new, |(_, role)| role.to_owned())
}

fn kind(info: &TokenInfo) -> i32 {
    match info.kind {
        token::TokenType::Service => v1::TokenType::Service.into(),
        token::TokenType::Batch => v1::TokenType::Batch.into(),
    }
}

fn policies(set: &PolicySet) -> Vec<String> {
    set.iter().map(|name| name.as_str().to_owned()).collect()
}

fn entity_id(info: &TokenInfo) -> String {
    info.entity.map_or_else(String::new, |id| id.to_string())
}

/// Returns the remaining uses: `None` if unlimited, and 0 during the last use.
fn num_uses(info: &TokenInfo) -> Option<u32> {
    match info.num_uses {
        0 => None,
        uses => Some(u32::try_from(uses).unwrap_or(0)),
    }
}

/// Converts a created or renewed token to protobuf, without the token value.
pub(super) fn auth(info: &TokenInfo) -> v1::Auth {
    v1::Auth {
        client_token: String::new(),
        accessor: accessor(info.accessor.as_ref()),
        policies: policies(&info.policies),
        meta: info
            .meta
            .iter()
            .map(|(k, v)| (k.to_owned(), v.to_owned()))
            .collect(),
        lease_duration: info.ttl.map(duration),
        renewable: info.renewable,
        orphan: info.orphan,
        num_uses: num_uses(info),
        r#type: kind(info),
        warnings: Vec::new(),
        entity_id: entity_id(info),
        identity_policies: policies(&info.identity_policies),
    }
}

/// Converts a token for a lookup.
pub(super) fn info(info: TokenInfo) -> v1::TokenInfo {
    v1::TokenInfo {
        id: info
            .id
            .as_ref()
            .map_or_else(String::new, |id| id.expose().to_owned()),
        accessor: accessor(info.accessor.as_ref()),
        parent_accessor: accessor(info.parent.as_ref()),
        r#type: kind(&info),
        policies: policies(&info.policies),
        identity_policies: policies(&info.identity_policies),
        confined: info.confined,
        namespace_path: info.namespace.path().to_owned(),
        path: info.path.clone(),
        meta: info
            .meta
            .iter()
            .map(|(k, v)| (k.to_owned(), v.to_owned()))
            .collect(),
        display_name: info.display_name.as_str().to_owned(),
        num_uses: num_uses(&info),
        orphan: info.orphan,
        renewable: info.renewable,
        entity_id: entity_id(&info),
        role: role(&info),
        login_role: login_role(&info),
        bound_cidrs: info.bound_cidrs.to_strings().collect(),
        creation_time: Some(timestamp(info.creation_time)),
        issue_time: Some(timestamp(info.creation_time)),
        last_renewal_time: info.last_renewal.map(timestamp),
        expire_time: info.expiry.at().map(timestamp),
        ancestor_expire_time: info.ancestor_expiry.map(timestamp),
        entity_disabled: info.entity_disabled,
        ttl: info.ttl.map(duration),
        creation_ttl: info.creation_ttl.map(duration),
        explicit_max_ttl: info.explicit_max_ttl.map(duration),
        period: info.period.map(duration),
    }
}

/// Converts a token for a list.
pub(super) fn summary(info: TokenInfo) -> v1::TokenSummary {
    v1::TokenSummary {
        accessor: accessor(info.accessor.as_ref()),
        parent_accessor: accessor(info.parent.as_ref()),
        display_name: info.display_name.as_str().to_owned(),
        policies: policies(&info.policies),
        confined: info.confined,
        namespace_path: info.namespace.path().to_owned(),
        path: info.path.clone(),
        role: role(&info),
        login_role: login_role(&info),
        entity_id: entity_id(&info),
        identity_policies: policies(&info.identity_policies),
        r#type: kind(&info),
        orphan: info.orphan,
        renewable: info.renewable,
        num_uses: num_uses(&info),
        creation_time: Some(timestamp(info.creation_time)),
        expire_time: info.expiry.at().map(timestamp),
        ancestor_expire_time: info.ancestor_expiry.map(timestamp),
        entity_disabled: info.entity_disabled,
        ttl: info.ttl.map(duration),
        period: info.period.map(duration),
    }
}

/// Counts tokens by their namespace, policies, entities and origin.
pub(super) fn groups(tokens: &[TokenInfo]) -> Vec<v1::TokenGroup> {
    let mut groups = BTreeMap::new();
    for token in tokens {
        let role = if token.role.is_some() {
            role(token)
        } else {
            login_role(token)
        };
        let key = (
            entity_id(token),
            policies(&token.policies),
            token.path.clone(),
            role,
            token.namespace.path(),
            &token.ancestor_entities,
            token.confined,
        );

        let (count, expires) = groups.entry(key).or_insert((0, token.expiry.at()));
        *count += 1;
        *expires = expires
            .zip(token.expiry.at())
            .map(|(one, other)| one.max(other));
    }

    groups
        .into_iter()
        .map(|(key, (count, expires))| {
            let (entity_id, policies, path, role, namespace, ancestors, confined) = key;
            v1::TokenGroup {
                policies,
                entity_id,
                path,
                role,
                count,
                namespace_path: namespace.to_owned(),
                ancestor_entity_ids: ancestors.iter().map(ToString::to_string).collect(),
                expire_time: expires.map(timestamp),
                confined,
            }
        })
        .collect()
}
