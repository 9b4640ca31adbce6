//! Checks that each JSON shape of a configuration gives the same result as its HCL.

use std::{fs, path::PathBuf};

use serde_json::{Map, Value, json};
use tenure_agent::{Options, config::AgentConfig};
use tenure_core::hcl::{self, Item, Node, NodeKind};
use tenure_edge::config::{
    Environment,
    keys::{KeyTable, ValueType},
};
use tenure_server::config::Config;

const SERVER: &str = include_str!("server.hcl");
const AGENT: &str = include_str!("agent.hcl");
const AGENT_EXEC: &str = include_str!("agent_exec.hcl");

/// The stanzas whose label is a name rather than a type.
const NAMED: [&str; 4] = ["env_template", "initialize", "request", "snapshot_auto"];

/// One way to write blocks in JSON.
#[derive(Clone, Copy)]
struct Shape {
    /// Whether each level is a list: the key's value, the first label's and the second label's.
    lists: [bool; 3],
    /// Whether the even and the odd items of a block have their type as a field.
    type_fields: [bool; 2],
}

impl Shape {
    fn all() -> impl Iterator<Item = Self> {
        (0..32).map(|bits| Self {
            lists: [1, 2, 4].map(|bit| bits & bit != 0),
            type_fields: [8, 16].map(|bit| bits & bit != 0),
        })
    }

    fn object(self, items: &[Item]) -> Value {
        let mut object = Map::new();

        for (index, item) in items.iter().enumerate() {
            let value = self.item(item, self.type_fields[index % 2]);
            let value = match object.remove(&item.key.text) {
                Some(earlier) => [elements(earlier), elements(value)].concat().into(),
                None => value,
            };
            object.insert(item.key.text.clone(), value);
        }

        object.into()
    }

    fn item(self, item: &Item, has_type_field: bool) -> Value {
        let mut value = self.value(&item.node);
        if !value.is_object() {
            return value;
        }

        let mut labels = item.labels.as_slice();
        if has_type_field && !NAMED.contains(&item.key.text.as_str()) {
            for (key, label) in ["type", "path"].into_iter().zip(labels) {
                value[key] = json!(label.text);
            }
            labels = &[];
        }

        for (index, label) in labels.iter().enumerate().rev() {
            value = json!({ &label.text: self.wrap(index + 1, value) });
        }
        self.wrap(0, value)
    }

    fn wrap(self, level: usize, value: Value) -> Value {
        if self.lists[level] {
            json!([value])
        } else {
            value
        }
    }

    fn value(self, node: &Node) -> Value {
        match &node.kind {
            NodeKind::Null => Value::Null,
            NodeKind::Bool(value) => json!(value),
            NodeKind::Number(digits) => digits.parse().unwrap(),
            NodeKind::Text(word) => json!(word.text),
            NodeKind::List(list, _) => list
                .iter()
                .map(|element| self.value(&element.node))
                .collect(),
            NodeKind::Object(items, _) => self.object(items),
        }
    }
}

fn elements(value: Value) -> Vec<Value> {
    match value {
        Value::Array(elements) => elements,
        other => vec![other],
    }
}

fn with_file<T>(text: &str, load: impl FnOnce(Vec<PathBuf>) -> T) -> T {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, text).unwrap();

    load(vec![file.path().to_owned()])
}

fn server(text: &str) -> Result<Config, String> {
    with_file(text, |paths| Config::load(&paths, &Environment::default()))
        .map_err(|error| format!("{error} in {text}"))
}

fn agent(text: &str) -> Result<AgentConfig, String> {
    with_file(text, |config| {
        AgentConfig::load(
            &Options {
                config,
                ..Options::default()
            },
            &Environment::default(),
        )
    })
    .map_err(|error| format!("{error} in {text}"))
}

fn json_forms(text: &str) -> Vec<String> {
    let items = hcl::read(text).unwrap().items;
    Shape::all()
        .map(|shape| shape.object(&items).to_string())
        .collect()
}

#[test]
fn every_shape_of_the_server_configuration_equals_its_hcl() {
    let expected = server(SERVER).unwrap();

    for json in json_forms(SERVER) {
        let found = server(&json).unwrap();

        assert_eq!(format!("{found:?}"), format!("{expected:?}"), "{json}");
        // `Debug` hides the data of requests.
        assert_eq!(found.self_init, expected.self_init, "{json}");
    }
}

#[test]
fn every_shape_of_the_agent_configuration_equals_its_hcl() {
    for text in [AGENT, AGENT_EXEC] {
        let expected = format!("{:?}", agent(text).unwrap());

        for json in json_forms(text) {
            assert_eq!(format!("{:?}", agent(&json).unwrap()), expected, "{json}");
        }
    }
}

fn assert_covers(sample: &str, tables: &[&KeyTable]) {
    for key in tables.iter().flat_map(|table| table.keys) {
        let is_used = sample.split_whitespace().any(|word| word == key.name);
        assert!(
            is_used || !matches!(key.value_type, ValueType::Stanza),
            "add {}",
            key.name
        );
    }
}

#[test]
fn the_samples_contain_every_stanza() {
    assert_covers(SERVER, tenure_server::config::keys::TABLES);
    assert_covers(
        &[AGENT, AGENT_EXEC].concat(),
        &tenure_agent::config::keys::tables(),
    );
}

fn audit_names(audit: &Value) -> Result<Vec<String>, String> {
    let text = json!({
        "listener": { "tcp": { "tls_disable": true } },
        "storage": { "raft": { "path": "/data", "node_id": "a" } },
        "audit": audit,
    });

    Ok(server(&text.to_string())?
        .audit
        .devices
        .into_iter()
        .map(|device| device.path)
        .collect())
}

#[test]
fn one_type_can_have_several_names() {
    assert_eq!(
        audit_names(&json!({ "syslog": { "a": {}, "b": [{}] } })).unwrap(),
        ["a", "b"]
    );
}

#[test]
fn a_null_stanza_is_unset() {
    assert_eq!(audit_names(&Value::Null), Ok(Vec::new()));
}

#[test]
fn an_empty_list_entry_is_skipped() {
    assert_eq!(audit_names(&json!([{}])), Ok(Vec::new()));
}

#[test]
fn a_malformed_stanza_is_rejected() {
    for audit in [
        json!({}),
        json!({ "stdout": { "a": [{}, 1] } }),
        json!({ "stdout": { "a": {}, "description": "b" } }),
        json!({ "stdout": { "optoins": { "hmac_accessor": false } } }),
    ] {
        assert!(audit_names(&audit).is_err(), "{audit}");
    }
}
