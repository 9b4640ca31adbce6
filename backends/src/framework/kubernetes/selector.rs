//! Kubernetes label selectors, written as JSON or YAML.

use serde_json::{Map, Value};
use tenure_core::{request_error::RequestError, types::text};

use crate::fields::Field;

const SELECTOR_BYTES_MAX: usize = 16 << 10;
const EXAMPLE: &str = r#"{"matchLabels": {"team": "shop"}}"#;
/// A valid selector or list of rules has four levels.
const DEPTH_MAX: usize = 8;

/// Requirements that a set of labels must all meet. There is at least one.
pub(crate) struct Selector(Vec<Requirement>);

struct Requirement {
    key: String,
    /// The values to look for. If there are none, any value counts.
    values: Vec<String>,
    /// Whether such a label must be absent.
    is_negated: bool,
}

impl Selector {
    /// Parses a selector. An unknown key is an error, because skipping it would match more.
    pub fn parse(source: &str) -> Result<Self, String> {
        let mut requirements = Vec::new();
        for (name, value) in parse_object(source, SELECTOR_BYTES_MAX, EXAMPLE)? {
            match (name.as_str(), value) {
                ("matchLabels" | "matchExpressions", Value::Null) => {}
                ("matchLabels", Value::Object(labels)) => {
                    for (key, value) in labels {
                        requirements.push(Requirement::new(&key, &[value], false)?);
                    }
                }
                ("matchExpressions", Value::Array(expressions)) => {
                    for expression in &expressions {
                        requirements.push(Requirement::from_expression(expression)?);
                    }
                }
                _ => {
                    return Err(format!(
                        "{name:?} is neither the object matchLabels nor the list matchExpressions"
                    ));
                }
            }
        }

        if requirements.is_empty() {
            return Err(
                "selects no label; to allow all namespaces, put * in the role's list of them"
                    .to_owned(),
            );
        }

        Ok(Self(requirements))
    }

    pub fn matches(&self, labels: &Map<String, Value>) -> bool {
        self.0.iter().all(|requirement| requirement.is_met(labels))
    }
}

impl Requirement {
    fn new(key: &str, values: &[Value], is_negated: bool) -> Result<Self, String> {
        if key.is_empty() || !key.splitn(2, '/').all(is_label_text) {
            return Err(format!("{key:?} is not a valid label name"));
        }

        let values = values.iter().map(|value| match value.as_str() {
            Some(text) if is_label_text(text) => Ok(text.to_owned()),
            Some(text) => Err(format!("{text:?} is not a valid label value")),
            None => Err(format!(
                "a value of {key:?} is not a string; put it in quotes"
            )),
        });

        Ok(Self {
            key: key.to_owned(),
            values: values.collect::<Result<_, _>>()?,
            is_negated,
        })
    }

    fn from_expression(expression: &Value) -> Result<Self, String> {
        let mut names = expression.as_object().into_iter().flat_map(Map::keys);
        if let Some(name) =
            names.find(|name| !["key", "operator", "values"].contains(&name.as_str()))
        {
            return Err(format!("an expression has the unknown field {name:?}"));
        }

        let key = expression["key"]
            .as_str()
            .ok_or("an expression needs a key")?;
        let values = match &expression["values"] {
            Value::Null => &[][..],
            Value::Array(values) => values,
            _ => return Err(format!("the values of {key:?} must be a list")),
        };

        match (expression["operator"].as_str(), values) {
            (Some("In"), [_, ..]) | (Some("Exists"), []) => Self::new(key, values, false),
            (Some("NotIn"), [_, ..]) | (Some("DoesNotExist"), []) => Self::new(key, values, true),
            _ => Err(format!(
                "the operator of {key:?} must be In or NotIn with values, or Exists or \
                 DoesNotExist without them"
            )),
        }
    }

    fn is_met(&self, labels: &Map<String, Value>) -> bool {
        let is_present = labels.get(&self.key).is_some_and(|label| {
            self.values.is_empty() || self.values.iter().any(|value| label == value)
        });

        is_present != self.is_negated
    }
}

/// Validates a setting that holds a selector, or is empty.
pub(crate) fn check_selector(field: &Field, source: String) -> Result<String, RequestError> {
    if !source.is_empty() {
        Selector::parse(&source).map_err(|problem| RequestError::argument(field.name, problem))?;
    }

    Ok(source)
}

/// Returns the labels in a response, or `None` if it does not describe this namespace.
pub(crate) fn labels(body: &[u8], namespace: &str) -> Option<Map<String, Value>> {
    let object: Value = serde_json::from_slice(body).ok()?;
    let metadata = &object["metadata"];
    if metadata["name"] != namespace {
        return None;
    }

    match &metadata["labels"] {
        Value::Null => Some(Map::new()),
        Value::Object(labels) if labels.values().all(Value::is_string) => Some(labels.clone()),
        _ => None,
    }
}

/// Parses YAML, which includes JSON. A repeated key is an error.
pub(crate) fn parse_object(
    source: &str,
    bytes_max: usize,
    example: &str,
) -> Result<Map<String, Value>, String> {
    if source.len() > bytes_max {
        return Err(format!("must be at most {bytes_max} bytes"));
    }

    let options = serde_saphyr::options! {
        budget: serde_saphyr::budget! { max_depth: DEPTH_MAX, max_aliases: 0 },
        with_snippet: false,
    };
    match serde_saphyr::from_str_with_options(text::without_bom(source), options) {
        Ok(Value::Object(object)) => Ok(object),
        Ok(_) => Err(format!("must be an object, such as {example}")),
        Err(error) => Err(format!("is not valid JSON or YAML: {error}")),
    }
}

/// Returns whether a label can contain these characters. `NotIn` with a value such as `prod*` would
/// exclude nothing.
fn is_label_text(text: &str) -> bool {
    text.chars()
        .all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}
