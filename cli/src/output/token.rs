//! Output for `token lookup`.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use tenure_client::proto::{self, TokenType};

use super::{Envelope, Report, key_values, plain, time};
use crate::duration;

/// Fields in seconds, which the table formats as durations.
const DURATIONS: [&str; 4] = ["creation_ttl", "explicit_max_ttl", "period", "ttl"];

/// Returns the name of a token type.
pub(super) fn type_name(kind: i32) -> &'static str {
    match TokenType::try_from(kind) {
        Ok(TokenType::Service) => "service",
        Ok(TokenType::Batch) => "batch",
        Ok(TokenType::Unspecified) | Err(_) => "unknown",
    }
}

/// Builds the output of `token lookup`.
pub(crate) fn token_report(
    token: &proto::TokenInfo,
    request_id: Option<String>,
) -> Report<Envelope<Map<String, Value>, ()>> {
    let data = lookup_data(token);
    let rows: Vec<(String, String)> = data
        .iter()
        .map(|(key, value)| (key.clone(), cell(key, value)))
        .collect();
    Report {
        table: key_values(&rows),
        document: Envelope::data(data.clone()).with_request_id(request_id),
        fields: data,
        warnings: Vec::new(),
    }
}

fn cell(key: &str, value: &Value) -> String {
    match value {
        Value::Number(seconds) if DURATIONS.contains(&key) => seconds
            .as_i64()
            .map_or_else(|| plain(value), duration::format_seconds),
        _ => plain(value),
    }
}

/// Returns the `data` object of Vault's token lookup. Durations are in seconds, 0 means unlimited,
/// and a missing time is null.
fn lookup_data(token: &proto::TokenInfo) -> Map<String, Value> {
    let seconds = |duration: &Option<tenure_client::proto::Duration>| {
        duration.as_ref().map_or(0, |duration| duration.seconds)
    };
    let format_time =
        |timestamp: &Option<tenure_client::proto::Timestamp>| timestamp.as_ref().map(time);
    let meta: Option<BTreeMap<_, _>> =
        (!token.meta.is_empty()).then(|| token.meta.iter().collect());
    // Vault reports -1 during the last use, and 0 for unlimited uses.
    let uses = match token.num_uses {
        None => 0,
        Some(0) => -1,
        Some(left) => i64::from(left),
    };
    let created = token.creation_time.as_ref().map_or(0, |time| time.seconds);

    let mut data = Map::new();
    let mut insert = |key: &str, value: Value| {
        data.insert(key.to_owned(), value);
    };
    insert("accessor", json!(token.accessor));
    insert("creation_time", json!(created));
    insert("creation_ttl", json!(seconds(&token.creation_ttl)));
    insert("display_name", json!(token.display_name));
    insert("entity_id", json!(token.entity_id));
    insert("expire_time", json!(format_time(&token.expire_time)));
    insert("explicit_max_ttl", json!(seconds(&token.explicit_max_ttl)));
    insert("id", json!(token.id));
    insert("issue_time", json!(format_time(&token.issue_time)));
    insert("meta", json!(meta));
    insert("num_uses", json!(uses));
    insert("orphan", json!(token.orphan));
    insert("path", json!(token.path));
    insert("policies", json!(token.policies));
    insert("renewable", json!(token.renewable));
    insert("ttl", json!(seconds(&token.ttl)));
    insert("type", json!(type_name(token.r#type)));

    // The remaining fields appear only if they are set.
    if let Some(renewed) = &token.last_renewal_time {
        insert("last_renewal", json!(time(renewed)));
        insert("last_renewal_time", json!(renewed.seconds));
    }
    if let Some(expires) = &token.ancestor_expire_time {
        insert("ancestor_expire_time", json!(time(expires)));
    }
    if token.period.is_some() {
        insert("period", json!(seconds(&token.period)));
    }
    if !token.namespace_path.is_empty() {
        insert("namespace_path", json!(token.namespace_path));
    }
    if !token.parent_accessor.is_empty() {
        insert("parent_accessor", json!(token.parent_accessor));
    }
    if !token.role.is_empty() {
        insert("role", json!(token.role));
    }
    if !token.identity_policies.is_empty() {
        insert("identity_policies", json!(token.identity_policies));
    }
    if token.confined {
        insert("confined", json!(true));
    }
    if !token.bound_cidrs.is_empty() {
        insert("bound_cidrs", json!(token.bound_cidrs));
    }

    data
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timestamp_secs(seconds: i64) -> Option<tenure_client::proto::Timestamp> {
        Some(tenure_client::proto::Timestamp { seconds, nanos: 0 })
    }

    fn duration_secs(seconds: i64) -> Option<tenure_client::proto::Duration> {
        Some(tenure_client::proto::Duration { seconds, nanos: 0 })
    }

    fn root() -> proto::TokenInfo {
        proto::TokenInfo {
            id: "hvs.x".into(),
            accessor: "acc".into(),
            r#type: TokenType::Service as i32,
            policies: vec!["root".into()],
            path: "auth/token/root".into(),
            display_name: "root".into(),
            orphan: true,
            creation_time: timestamp_secs(1_700_000_000),
            issue_time: timestamp_secs(1_700_000_000),
            ..Default::default()
        }
    }

    #[test]
    fn root_token_output_matches_vault() {
        let report = token_report(&root(), None);
        assert_eq!(
            report.table,
            "Key                 Value\n\
             ---                 -----\n\
             accessor            acc\n\
             creation_time       1700000000\n\
             creation_ttl        0s\n\
             display_name        root\n\
             entity_id           n/a\n\
             expire_time         <nil>\n\
             explicit_max_ttl    0s\n\
             id                  hvs.x\n\
             issue_time          2023-11-14T22:13:20Z\n\
             meta                <nil>\n\
             num_uses            0\n\
             orphan              true\n\
             path                auth/token/root\n\
             policies            [root]\n\
             renewable           false\n\
             ttl                 0s\n\
             type                service\n"
        );
        let document = serde_json::to_value(report.document).unwrap();
        assert_eq!(document["data"]["expire_time"], Value::Null);
        assert_eq!(document["data"]["creation_time"], json!(1_700_000_000));
        assert_eq!(document["auth"], Value::Null);
    }

    #[test]
    fn optional_fields_appear_when_set() {
        let report = token_report(
            &proto::TokenInfo {
                num_uses: Some(0),
                ttl: duration_secs(3599),
                period: duration_secs(3600),
                expire_time: timestamp_secs(1_700_003_600),
                last_renewal_time: timestamp_secs(1_700_000_100),
                meta: [("user".to_owned(), "ann".to_owned())].into(),
                ..root()
            },
            None,
        );
        assert_eq!(report.fields["num_uses"], json!(-1));
        assert_eq!(report.fields["period"], json!(3600));
        assert_eq!(report.fields["last_renewal_time"], json!(1_700_000_100));
        assert!(report.table.contains("ttl                  59m59s\n"));
        assert!(
            report
                .table
                .contains("meta                 map[user:ann]\n")
        );
    }
}
