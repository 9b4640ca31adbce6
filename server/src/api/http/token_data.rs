//! The `data` of a token lookup, in Vault's form.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;
use tenure_proto::v1;

use super::{num_uses, seconds, time, token::token_type};

/// A token's details. The fields are serialized in this order, which is alphabetical as in Vault.
#[derive(Serialize)]
pub(super) struct TokenData<'a> {
    accessor: &'a str,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    bound_cidrs: &'a [String],
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    confined: bool,
    creation_time: i64,
    creation_ttl: i64,
    display_name: &'a str,
    entity_id: &'a str,
    expire_time: Value,
    explicit_max_ttl: i64,
    id: &'a str,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    identity_policies: &'a [String],
    issue_time: Value,
    #[serde(skip_serializing_if = "Value::is_null")]
    last_renewal: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_renewal_time: Option<i64>,
    meta: Option<BTreeMap<&'a String, &'a String>>,
    #[serde(skip_serializing_if = "str::is_empty")]
    namespace_path: &'a str,
    num_uses: i64,
    orphan: bool,
    #[serde(skip_serializing_if = "str::is_empty")]
    parent_accessor: &'a str,
    path: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    period: Option<i64>,
    policies: &'a [String],
    renewable: bool,
    #[serde(skip_serializing_if = "str::is_empty")]
    role: &'a str,
    ttl: i64,
    r#type: &'static str,
}

impl<'a> TokenData<'a> {
    pub(super) fn new(token: &'a v1::TokenInfo) -> Self {
        Self {
            accessor: &token.accessor,
            bound_cidrs: &token.bound_cidrs,
            confined: token.confined,
            creation_time: token.creation_time.map_or(0, |at| at.seconds),
            creation_ttl: seconds(token.creation_ttl.as_ref()),
            display_name: &token.display_name,
            entity_id: &token.entity_id,
            expire_time: time(token.expire_time.as_ref()),
            explicit_max_ttl: seconds(token.explicit_max_ttl.as_ref()),
            id: &token.id,
            identity_policies: &token.identity_policies,
            issue_time: time(token.issue_time.as_ref()),
            last_renewal: time(token.last_renewal_time.as_ref()),
            last_renewal_time: token.last_renewal_time.map(|at| at.seconds),
            meta: (!token.meta.is_empty()).then(|| token.meta.iter().collect()),
            namespace_path: &token.namespace_path,
            num_uses: num_uses(token.num_uses),
            orphan: token.orphan,
            parent_accessor: &token.parent_accessor,
            path: &token.path,
            period: token.period.map(|period| period.seconds),
            policies: &token.policies,
            renewable: token.renewable,
            role: &token.role,
            ttl: seconds(token.ttl.as_ref()),
            r#type: token_type(token.r#type),
        }
    }
}

/// Adds `namespace_path` to the JSON object that describes a token, unless that is the root's.
pub(super) fn with_namespace_path(mut data: Value, path: &str) -> Value {
    if let Some(fields) = data.as_object_mut()
        && !path.is_empty()
    {
        fields.insert("namespace_path".to_owned(), path.into());
    }

    data
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn optional_fields_appear_only_when_they_are_set() {
        let json = |token| serde_json::to_value(TokenData::new(&token)).unwrap();
        let mut expected = json(v1::TokenInfo::default());
        assert_eq!(expected.as_object().unwrap().len(), 17);
        assert_eq!(expected.get("meta"), Some(&Value::Null));
        assert_eq!(expected.get("expire_time"), Some(&Value::Null));

        expected["bound_cidrs"] = ["10.0.0.0/8"].into();
        expected["confined"] = true.into();
        expected["identity_policies"] = ["team"].into();
        expected["last_renewal"] = "1970-01-01T00:01:00Z".into();
        expected["last_renewal_time"] = 60.into();
        expected["meta"]["team"] = "a".into();
        expected["parent_accessor"] = "parent".into();
        expected["period"] = 30.into();
        expected["role"] = "app".into();
        let token = v1::TokenInfo {
            bound_cidrs: vec!["10.0.0.0/8".into()],
            confined: true,
            identity_policies: vec!["team".into()],
            last_renewal_time: "1970-01-01T00:01:00Z".parse().ok(),
            meta: [("team".into(), "a".into())].into(),
            parent_accessor: "parent".into(),
            period: "30s".parse().ok(),
            role: "app".into(),
            ..Default::default()
        };
        assert_eq!(json(token), expected);
    }
}
