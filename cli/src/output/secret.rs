//! Output for secrets and key lists.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};
use tenure_client::proto;

use super::{
    Envelope, ExactJson, FieldLookup, Fields, Report, columns, exact_json::DEPTH_MAX, key_values,
    or_na,
};
use crate::{duration, failure::Failure};

type DataEnvelope = Envelope<Fields, ()>;

/// Parses the data of a response and sorts its fields by name.
fn parse_sorted_fields(data: &[u8]) -> Result<Fields, Failure> {
    if data.is_empty() {
        return Ok(Fields::default());
    }
    let text = std::str::from_utf8(data).ok();
    let mut fields = text
        .and_then(|text| Fields::parse(text).ok())
        .ok_or_else(|| {
            Failure::local(format!(
                "Error: the server's response is not a JSON object of at most {DEPTH_MAX} levels"
            ))
        })?;
    fields.sort();
    Ok(fields)
}

fn rows(fields: &Fields) -> Vec<(String, String)> {
    fields
        .0
        .iter()
        .map(|(key, value)| (key.clone(), value.plain()))
        .collect()
}

/// Like [`rows`], but formats seconds as durations (`2h`), as Vault's tables do.
fn rows_with_durations(fields: &Fields) -> Vec<(String, String)> {
    let row = |(key, value): &(String, ExactJson)| {
        let seconds = match value {
            ExactJson::Number(number) if is_duration(key) => number.get().parse().ok(),
            _ => None,
        };
        (
            key.clone(),
            seconds.map_or_else(|| value.plain(), duration::format_seconds),
        )
    };
    fields.0.iter().map(row).collect()
}

/// Returns whether a field holds seconds. Responses are untyped, so Vault goes by the name.
fn is_duration(key: &str) -> bool {
    let last_word = key.rsplit('_').next();
    matches!(last_word, Some("ttl" | "period" | "duration"))
        || matches!(key, "lease_max" | "ttl_max")
}

/// Builds the output of `read`, and of a `write` that returns data.
pub(crate) fn data_report(
    data: &[u8],
    lease_duration: Option<tenure_client::proto::Duration>,
    warnings: Vec<String>,
    request_id: Option<String>,
) -> Result<Report<DataEnvelope, Fields>, Failure> {
    let data = parse_sorted_fields(data)?;
    let mut table = rows_with_durations(&data);
    let seconds = lease_duration.map_or(0, |duration| duration.seconds);
    if lease_duration.is_some() {
        table.insert(
            0,
            ("refresh_interval".into(), duration::format_seconds(seconds)),
        );
    }
    Ok(Report {
        table: key_values(&table),
        document: Envelope::data(data.clone())
            .with_ttl_and_warnings(seconds, &warnings)
            .with_request_id(request_id),
        fields: data,
        warnings,
    })
}

/// Builds the output for a leased secret.
pub(crate) fn leased_report(
    read: proto::ReadResponse,
    request_id: Option<String>,
) -> Result<Report<DataEnvelope, Fields>, Failure> {
    let seconds = read.lease_duration.map_or(0, |duration| duration.seconds);
    let lease = [
        ("lease_id", read.lease_id.clone()),
        ("lease_duration", duration::format_seconds(seconds)),
        ("lease_renewable", read.renewable.to_string()),
    ];
    let lease = lease.map(|(key, value)| (key.to_owned(), value));
    let mut report = data_report(&read.data, None, read.warnings, request_id)?;
    report.table = key_values(&[lease.to_vec(), rows_with_durations(&report.fields)].concat());

    // For `-field`. A field of the secret with the same name comes later, and so takes precedence.
    let lease = [
        ("lease_id", json!(read.lease_id)),
        ("lease_duration", json!(seconds)),
        ("lease_renewable", json!(read.renewable)),
    ];
    let lease = lease.map(|(name, value)| (name.to_owned(), ExactJson::from(&value)));
    report.fields.0.splice(..0, lease);

    report.document = report
        .document
        .with_lease(read.lease_id, seconds, read.renewable);
    Ok(report)
}

/// The fields of a kv secret. A deleted version has none.
pub(crate) struct SecretFields(pub(crate) Option<Fields>);

impl FieldLookup for SecretFields {
    fn find(&self, name: &str) -> Option<ExactJson> {
        self.0.as_ref()?.find(name)
    }

    fn names(&self) -> Vec<&str> {
        self.0.iter().flat_map(Fields::names).collect()
    }

    /// Supplies only `data`, so that a missing key such as `request_id` stays an error.
    fn implicit(&self, name: &str, _: &impl serde::Serialize) -> Option<ExactJson> {
        self.0
            .clone()
            .filter(|_| name == "data")
            .map(ExactJson::Object)
    }
}

/// Builds the output of `kv get`. The table has metadata and data sections, and `-field` selects
/// from the secret's own fields.
pub(crate) fn kv_report(
    path: &str,
    is_versioned: bool,
    data: &[u8],
    lease_duration: Option<tenure_client::proto::Duration>,
    warnings: Vec<String>,
    request_id: Option<String>,
) -> Result<Report<DataEnvelope, SecretFields>, Failure> {
    let data = parse_sorted_fields(data)?;
    let nested_object = |name: &str| match data.get(name) {
        Some(ExactJson::Object(fields)) if is_versioned => Some(fields.clone()),
        _ => None,
    };
    let metadata = nested_object("metadata");
    let fields = if is_versioned {
        nested_object("data")
    } else {
        Some(data.clone())
    };

    let mut table = String::new();
    push_section(&mut table, "Secret Path", &format!("{path}\n"));
    if let Some(metadata) = &metadata {
        push_section(&mut table, "Metadata", &key_values(&rows(metadata)));
    }
    if let Some(fields) = &fields {
        push_section(&mut table, "Data", &key_values(&rows(fields)));
    }

    let seconds = lease_duration.map_or(0, |duration| duration.seconds);
    Ok(Report {
        table: table.trim_start_matches('\n').to_owned(),
        document: Envelope::data(data.clone())
            .with_ttl_and_warnings(seconds, &warnings)
            .with_request_id(request_id),
        fields: SecretFields(fields),
        warnings,
    })
}

fn push_section(table: &mut String, title: &str, body: &str) {
    let widths = body.lines().map(|line| line.chars().count());
    let bars = widths.max().unwrap_or(0).saturating_sub(title.len() + 2) / 2;
    let bars = "=".repeat(bars.max(3));
    table.push_str(&format!("\n{bars} {title} {bars}\n{body}"));
}

/// Builds the output of `list`.
pub(crate) fn keys_report(keys: &[String]) -> Report<Vec<String>> {
    let rows: Vec<_> = keys.iter().map(|key| vec![key.clone()]).collect();
    Report {
        table: columns(&["Keys"], &rows),
        document: keys.to_vec(),
        fields: Map::from_iter([("keys".to_owned(), json!(keys))]),
        warnings: Vec::new(),
    }
}

/// Builds the output of `list -detailed`. `key_info` has a JSON object for each key with details.
pub(crate) fn detailed_keys_report(
    keys: &[String],
    key_info: &BTreeMap<String, String>,
) -> Report<Envelope<Map<String, Value>, ()>> {
    let details: BTreeMap<&String, Map<String, Value>> = key_info
        .iter()
        .map(|(key, info)| (key, serde_json::from_str(info).unwrap_or_default()))
        .collect();
    let names: BTreeSet<&str> = details
        .values()
        .flat_map(Map::keys)
        .map(String::as_str)
        .collect();

    let row = |key: &String| {
        let cell = |name: &&str| match details.get(key).and_then(|info| info.get(*name)) {
            Some(Value::String(text)) => or_na(text),
            Some(value) => value.to_string(),
            None => or_na(""),
        };
        std::iter::once(key.clone())
            .chain(names.iter().map(cell))
            .collect()
    };
    let header: Vec<&str> = std::iter::once("Keys")
        .chain(names.iter().copied())
        .collect();

    let fields = [("keys", json!(keys)), ("key_info", json!(details))];
    let fields = Map::from_iter(fields.map(|(name, value)| (name.to_owned(), value)));
    Report {
        table: columns(&header, &Vec::from_iter(keys.iter().map(row))),
        document: Envelope::data(fields.clone()),
        fields,
        warnings: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_format_seconds_as_durations_and_fields_keep_the_number() {
        let data = br#"{"a_ttl":7200,"b_ttl":"7200","c_ttl":1.5,"period":90,"shuttl":60}"#;
        let report = data_report(data, None, Vec::new(), None).unwrap();
        let values = report.table.lines().skip(2);
        let values: Vec<_> = values.filter_map(|row| row.rsplit(' ').next()).collect();
        assert_eq!(values, ["2h", "7200", "1.5", "1m30s", "60"]);
        assert_eq!(report.fields.get("a_ttl").unwrap().plain(), "7200");
    }

    #[test]
    fn lease_fields_can_be_selected() {
        let response = proto::ReadResponse {
            data: br#"{"username":"u"}"#.to_vec(),
            lease_id: "database/creds/r/1".into(),
            ..Default::default()
        };
        let fields = leased_report(response, None).unwrap().fields;
        assert_eq!(
            fields.get("lease_id").unwrap().plain(),
            "database/creds/r/1"
        );
    }

    #[test]
    fn numbers_in_secrets_keep_their_precision() {
        let data = br#"{"data":{"z":1.50,"id":12345678901234567890123},"metadata":{"version":1}}"#;
        let report = kv_report("kv/data/a", true, data, None, Vec::new(), None).unwrap();
        for text in ["1.50", "12345678901234567890123"] {
            assert!(report.table.contains(text), "{}", report.table);
            let document = tenure_json::to_string(&report.document).unwrap();
            assert!(document.contains(text), "{document}");
        }
        let id = report.fields.find("id").map(|id| id.plain());
        assert_eq!(id.as_deref(), Some("12345678901234567890123"));
    }
}
