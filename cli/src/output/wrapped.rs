//! Output for a wrapped response, which any command prints when run with `-wrap-ttl`.

use serde_json::{Map, Value, json};
use tenure_client::proto;

use super::{Envelope, Report, key_values, time};
use crate::duration;

/// Builds the output that describes the wrapping token.
pub(crate) fn wrapped_report(info: proto::WrapInfo) -> Report<Envelope<(), ()>> {
    let seconds = info.ttl.map_or(0, |ttl| ttl.seconds);
    let created = info.creation_time.as_ref().map_or_else(String::new, time);
    let mut rows = vec![
        ("wrapping_token", info.token.clone()),
        ("wrapping_accessor", info.accessor.clone()),
        ("wrapping_token_ttl", duration::format_seconds(seconds)),
        ("wrapping_token_creation_time", created.clone()),
        ("wrapping_token_creation_path", info.creation_path.clone()),
    ];
    if !info.wrapped_accessor.is_empty() {
        rows.push(("wrapped_accessor", info.wrapped_accessor.clone()));
    }

    let fields = rows.iter().map(|(name, value)| match *name {
        "wrapping_token_ttl" => (name.to_string(), json!(seconds)),
        name => (name.to_owned(), json!(value)),
    });
    let mut fields: Map<String, Value> = fields.collect();
    // For `login -token-only`.
    fields.insert("token".to_owned(), json!(info.token));

    // Vault's table has a colon after each key.
    let rows: Vec<_> = rows
        .iter()
        .map(|(name, value)| (format!("{name}:"), value.clone()))
        .collect();

    let document = Envelope::wrapped(
        json!({
            "token": info.token,
            "accessor": info.accessor,
            "ttl": seconds,
            "creation_time": created,
            "creation_path": info.creation_path,
            "wrapped_accessor": info.wrapped_accessor,
        }),
        &info.warnings,
    );

    Report {
        table: key_values(&rows),
        document,
        fields,
        warnings: info.warnings,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_matches_vault() {
        let report = wrapped_report(proto::WrapInfo {
            token: "hvs.x".into(),
            accessor: "acc".into(),
            ttl: Some(proto::Duration {
                seconds: 60,
                nanos: 0,
            }),
            creation_time: Some(proto::Timestamp {
                seconds: 1_700_000_000,
                nanos: 0,
            }),
            creation_path: "secret/data/a".into(),
            ..proto::WrapInfo::default()
        });
        assert_eq!(
            report.table,
            "Key                              Value\n\
             ---                              -----\n\
             wrapping_token:                  hvs.x\n\
             wrapping_accessor:               acc\n\
             wrapping_token_ttl:              1m\n\
             wrapping_token_creation_time:    2023-11-14T22:13:20Z\n\
             wrapping_token_creation_path:    secret/data/a\n"
        );
        assert_eq!(report.fields["wrapping_token_ttl"], 60);
        let document = serde_json::to_value(report.document).unwrap();
        assert_eq!(document["wrap_info"]["token"], "hvs.x");
        assert_eq!(document["data"], Value::Null);
    }
}
