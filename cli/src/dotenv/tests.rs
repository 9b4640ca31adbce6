use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{export::HAZARDS, *};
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
        assert_eq!(json!(decode(&bytes)), vector["text"], "{vector}");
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

#[test]
fn secrets_are_exported_and_read_back() {
    for vector in vectors("format") {
        let fields: Vec<(String, Value)> = get(&vector, "fields");
        let exact = fields
            .iter()
            .map(|(key, value)| (key.clone(), ExactJson::from(value)));
        let export = Export::new(&Fields(exact.collect())).unwrap();

        let mut warnings: BTreeMap<_, _> = HAZARDS
            .iter()
            .map(|(name, _)| name)
            .zip(&export.affected)
            .collect();
        warnings.retain(|_, keys| !keys.is_empty());
        assert_eq!(json!(warnings), vector["warnings"], "{vector}");
        assert_eq!(json!(export.skipped), vector["skipped"], "{vector}");
        assert_eq!(json!(export.converted), vector["converted"], "{vector}");
        assert_eq!(export.text.as_str(), vector["text"], "{vector}");

        let imported = Import::parse(&export.text).unwrap().values;
        for (key, value) in fields
            .iter()
            .filter(|(key, value)| is_name(key) && value.is_string())
        {
            assert_eq!(imported[key], *value, "{vector}");
        }
    }
}
