use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{
    export::{HAZARDS, REJECTIONS},
    *,
};
use crate::output::{ExactJson, Fields};

fn vectors(group: &str) -> Vec<Value> {
    let all: Value =
        serde_json::from_str(include_str!("../../../tests/vectors/dotenv.json")).unwrap();
    get(&all, group)
}

fn get<T: DeserializeOwned>(vector: &Value, name: &str) -> T {
    serde_json::from_value(vector[name].clone()).unwrap()
}

#[test]
fn files_are_decoded() {
    for vector in vectors("decode") {
        let bytes = hex::decode(get::<String>(&vector, "hex")).unwrap();
        let text = tenure_core::types::text::decode(&bytes).ok();
        assert_eq!(json!(text.as_deref()), vector["text"], "{vector}");
    }
}

#[test]
fn files_are_parsed() {
    for vector in vectors("parse") {
        let import = Import::parse(&get::<String>(&vector, "text")).unwrap();
        let values: Vec<(String, String)> = get(&vector, "values");

        assert_eq!(import.values, BTreeMap::from_iter(values), "{vector}");
        assert_eq!(
            import.duplicates,
            get::<BTreeSet<_>>(&vector, "duplicates"),
            "{vector}"
        );
        assert_eq!(
            import.references,
            get::<BTreeSet<_>>(&vector, "references"),
            "{vector}"
        );
    }
}

#[test]
fn an_error_names_the_line() {
    for vector in vectors("parse_errors") {
        let error = Import::parse(&get::<String>(&vector, "text")).err();
        let expected = format!(
            "line {} {}",
            vector["line"],
            get::<String>(&vector, "reason")
        );

        assert_eq!(error, Some(expected), "{vector}");
    }
}

fn export(fields: &[(String, Value)]) -> Export {
    let exact = fields
        .iter()
        .map(|(key, value)| (key.clone(), ExactJson::from(value)));
    Export::new(&Fields(exact.collect())).unwrap()
}

#[test]
fn an_export_fails_if_a_shell_would_lose_a_value() {
    for vector in vectors("format_errors") {
        let export = export(&get::<Vec<_>>(&vector, "fields"));

        let names = REJECTIONS.iter().map(|(name, _)| name);
        let mut rejected: BTreeMap<_, _> = names.zip(&export.rejected).collect();
        rejected.retain(|_, keys| !keys.is_empty());
        assert_eq!(json!(rejected), vector["errors"], "{vector}");
        assert!(!export.text().unwrap_err().contains("canary"), "{vector}");
    }
}

#[test]
fn secrets_are_exported_and_read_back() {
    for vector in vectors("format") {
        let fields: Vec<(String, Value)> = get(&vector, "fields");
        let export = export(&fields);

        let mut warnings: BTreeMap<_, _> = HAZARDS
            .iter()
            .map(|(name, _)| name)
            .zip(&export.affected)
            .collect();
        warnings.retain(|_, keys| !keys.is_empty());
        assert_eq!(json!(warnings), vector["warnings"], "{vector}");
        assert_eq!(json!(export.converted), vector["converted"], "{vector}");
        assert_eq!(export.text().unwrap(), vector["text"], "{vector}");

        let imported = Import::parse(export.text().unwrap()).unwrap().values;
        for (key, value) in fields.iter().filter(|(_, value)| value.is_string()) {
            assert_eq!(imported[key], *value, "{vector}");
        }
    }
}
