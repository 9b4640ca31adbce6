//! Output for token roles and token lists.

use serde_json::{Map, Value, json};
use tenure_backends::system::{render, token_role_fields};
use tenure_client::proto;

use super::{Envelope, Report, columns, key_values, plain, time, token::type_name};
use crate::duration;

/// Builds the output of `token role read`, with Vault's field names.
pub(crate) fn role_report(
    role: &proto::TokenRole,
    request_id: Option<String>,
) -> Report<Envelope<Map<String, Value>, ()>> {
    let mut data = render::token_role(role);
    // The HTTP API omits this list if it is empty.
    data.entry(token_role_fields::BOUND_CIDRS.name)
        .or_insert(json!([]));

    let cell = |key: &str, value: &Value| match value {
        Value::String(text) if text.is_empty() => "n/a".to_owned(),
        Value::Number(seconds) if key.ends_with("explicit_max_ttl") || key.ends_with("period") => {
            seconds
                .as_i64()
                .map_or_else(|| plain(value), duration::format_seconds)
        }
        _ => plain(value),
    };
    let rows: Vec<_> = data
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

/// Builds the output of `token list`.
pub(crate) fn tokens_report(tokens: &[proto::TokenSummary]) -> Report<Vec<Value>> {
    let headers = [
        "Accessor",
        "Display Name",
        "Path",
        "Role",
        "Policies",
        "TTL",
        "Created",
        "Uses",
        "Orphan",
        "Entity",
    ];
    let rows: Vec<_> = tokens
        .iter()
        .map(|token| {
            let ttl = token.ttl.as_ref();
            vec![
                token.accessor.clone(),
                token.display_name.clone(),
                token.path.clone(),
                if token.role.is_empty() {
                    "n/a".to_owned()
                } else {
                    token.role.clone()
                },
                token.policies.join(","),
                ttl.map_or_else(
                    || "∞".to_owned(),
                    |ttl| duration::format_seconds(ttl.seconds),
                ),
                token.creation_time.as_ref().map_or_else(String::new, time),
                token
                    .num_uses
                    .map_or_else(|| "∞".to_owned(), |uses| uses.to_string()),
                token.orphan.to_string(),
                if token.entity_id.is_empty() {
                    "n/a".to_owned()
                } else {
                    token.entity_id.clone()
                },
            ]
        })
        .collect();

    Report {
        table: token_table(&headers, rows, tokens.iter()),
        document: tokens.iter().map(token_json).collect(),
        fields: Map::new(),
        warnings: Vec::new(),
    }
}

/// Builds the output of `token tree`, indenting each token by its depth.
pub(crate) fn tree_report(tokens: &[(usize, proto::TokenSummary)]) -> Report<Vec<Value>> {
    let rows = tokens.iter().map(|(depth, token)| {
        let ttl = token.ttl.as_ref();
        vec![
            format!("{}{}", "  ".repeat(*depth), token.display_name),
            token.accessor.clone(),
            token.policies.join(","),
            ttl.map_or_else(
                || "∞".to_owned(),
                |ttl| duration::format_seconds(ttl.seconds),
            ),
            token.creation_time.as_ref().map_or_else(String::new, time),
        ]
    });

    let headers = ["Token", "Accessor", "Policies", "TTL", "Created"];
    Report {
        table: token_table(
            &headers,
            rows.collect(),
            tokens.iter().map(|(_, token)| token),
        ),
        document: tokens.iter().map(|(_, token)| token_json(token)).collect(),
        fields: Map::new(),
        warnings: Vec::new(),
    }
}

/// Renders one row for each token. Adds their namespaces unless all belong to the root.
fn token_table<'a>(
    headers: &[&str],
    mut rows: Vec<Vec<String>>,
    tokens: impl Iterator<Item = &'a proto::TokenSummary>,
) -> String {
    let namespaces = Vec::from_iter(tokens.map(|token| token.namespace_path.as_str()));
    let mut headers = headers.to_vec();

    if namespaces.iter().any(|path| !path.is_empty()) {
        headers.push("Namespace");
        for (row, path) in rows.iter_mut().zip(namespaces) {
            row.push(super::namespace_label(path).to_owned());
        }
    }

    columns(&headers, &rows)
}

fn token_json(token: &proto::TokenSummary) -> Value {
    let format_time = |at: &Option<proto::Timestamp>| at.as_ref().map(time);
    let mut document = json!({
        "accessor": token.accessor,
        "confined": token.confined,
        "creation_time": format_time(&token.creation_time),
        "display_name": token.display_name,
        "entity_id": token.entity_id,
        "expire_time": format_time(&token.expire_time),
        "identity_policies": token.identity_policies,
        "num_uses": token.num_uses.unwrap_or(0),
        "orphan": token.orphan,
        "parent_accessor": token.parent_accessor,
        "path": token.path,
        "period": seconds(&token.period),
        "policies": token.policies,
        "renewable": token.renewable,
        "role": token.role,
        "ttl": seconds(&token.ttl),
        "type": type_name(token.r#type),
    });

    if !token.namespace_path.is_empty() {
        document["namespace_path"] = json!(token.namespace_path);
    }
    document
}

fn seconds(duration: &Option<tenure_client::proto::Duration>) -> i64 {
    duration.as_ref().map_or(0, |duration| duration.seconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn duration_secs(seconds: i64) -> Option<tenure_client::proto::Duration> {
        Some(tenure_client::proto::Duration { seconds, nanos: 0 })
    }

    #[test]
    fn role_output_uses_vault_field_names() {
        let report = role_report(
            &proto::TokenRole {
                name: "ci".into(),
                allowed_policies: vec!["a".into(), "b".into()],
                renewable: true,
                period: duration_secs(3600),
                num_uses: Some(2),
                token_type: proto::RoleTokenType::DefaultBatch.into(),
                ..Default::default()
            },
            None,
        );
        assert_eq!(report.fields["token_period"], json!(3600));
        assert_eq!(report.fields["period"], json!(3600));
        assert_eq!(report.fields["token_bound_cidrs"], json!([]));
        assert_eq!(report.fields["token_type"], json!("default-batch"));
        assert!(
            report.table.contains("token_period                1h\n"),
            "{}",
            report.table
        );
        assert!(report.table.contains("allowed_policies            [a b]\n"));
        assert!(report.table.contains("path_suffix                 n/a\n"));
    }

    #[test]
    fn token_list_shows_role_and_ttl() {
        let non_expiring = proto::TokenSummary {
            accessor: "acc".into(),
            display_name: "root".into(),
            policies: vec!["root".into()],
            path: "auth/token/root".into(),
            orphan: true,
            ..Default::default()
        };
        let expiring = proto::TokenSummary {
            role: "ci".into(),
            ttl: duration_secs(60),
            num_uses: Some(3),
            ..non_expiring.clone()
        };
        let report = tokens_report(&[non_expiring, expiring]);
        let lines: Vec<&str> = report.table.lines().collect();
        assert!(lines[0].starts_with("Accessor"), "{}", report.table);
        assert!(report.table.contains('∞') && report.table.contains("1m"));
        assert_eq!(report.document[1]["role"], json!("ci"));
        assert_eq!(report.document[1]["ttl"], json!(60));
    }
}
