//! OpenBao's `initialize` stanza: API requests whose values may come from the environment, from
//! files and from earlier requests. The values may be secrets, so errors never quote them.

use std::{collections::BTreeSet, fmt, path::PathBuf};

use serde_json::{Map, Value as Json};
use tenure_core::hcl::{self, NodeKind, Scalar};
use tenure_edge::config::{ConfigError, Configured, Origin, Section, Value};

use super::{keys, self_init::required};

/// An `initialize` stanza.
#[derive(Clone, Debug, PartialEq)]
pub struct InitializeStanza {
    /// The stanza's label.
    pub name: String,
    /// `when`.
    pub when: Expression,
    /// The `request` stanzas, in order.
    pub requests: Vec<InitializeRequest>,
}

/// A `request` stanza.
#[derive(Clone, Debug, PartialEq)]
pub struct InitializeRequest {
    /// The labels of the `initialize` and `request` stanzas, joined by a dot.
    pub name: String,
    /// `operation`.
    pub operation: Expression,
    /// `path`.
    pub path: Expression,
    /// `data`.
    pub data: Expression,
    /// `headers`.
    pub headers: Expression,
    /// `token`. Null selects the root token.
    pub token: Expression,
    /// `allow_failure`.
    pub allow_failure: Expression,
    /// `when`.
    pub when: Expression,
}

/// A value that may contain sources.
#[derive(Clone, PartialEq)]
pub enum Expression {
    /// Null, a boolean, a number or a string.
    Literal(Json),
    /// A list.
    List(Vec<Expression>),
    /// A map.
    Map(Vec<(String, Expression)>),
    /// A value that is read when the request is sent, and converted to a type.
    Source(Source, EvalType),
}

impl fmt::Debug for Expression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Expression(..)")
    }
}

/// The `eval_source` of a value, with its parameters.
#[derive(Clone, Debug, PartialEq)]
pub enum Source {
    /// `env`.
    Variable {
        /// `env_var`.
        name: String,
        /// `require_present`.
        is_required: bool,
    },
    /// `file`.
    File(PathBuf),
    /// `request` or `response`.
    Earlier {
        /// The [name](InitializeRequest::name) of the request.
        request: String,
        /// `request` or `response`, followed by the `field_selector`.
        selector: Vec<Json>,
    },
}

/// The `eval_type` of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvalType {
    /// `string`.
    String,
    /// `int`.
    Integer,
    /// `float64`.
    Float,
    /// `bool`.
    Boolean,
    /// `[]string`.
    Strings,
    /// `map`.
    Map,
    /// `any`.
    Any,
}

impl InitializeRequest {
    /// Returns the sources in all of the request's values.
    pub fn sources(&self) -> Vec<(&Source, EvalType)> {
        let target = [&self.operation, &self.path];
        let content = [&self.data, &self.headers];
        let options = [&self.token, &self.allow_failure, &self.when];
        target
            .into_iter()
            .chain(content)
            .chain(options)
            .flat_map(Expression::sources)
            .collect()
    }
}

impl Expression {
    /// Returns the sources in this value.
    pub fn sources(&self) -> Vec<(&Source, EvalType)> {
        match self {
            Self::Literal(_) => Vec::new(),
            Self::List(items) => items.iter().flat_map(Self::sources).collect(),
            Self::Map(items) => items.iter().flat_map(|(_, item)| item.sources()).collect(),
            Self::Source(source, eval_type) => vec![(source, *eval_type)],
        }
    }

    fn from_json(value: Json) -> Result<Self, String> {
        Ok(match value {
            Json::Array(items) => {
                let items = items.into_iter().map(Self::from_json);
                Self::List(items.collect::<Result<_, _>>()?)
            }
            Json::Object(map)
                if map.contains_key("eval_source") || map.contains_key("eval_type") =>
            {
                read_source(SourceFields(map))?
            }
            Json::Object(map) => {
                let entry = |(key, value)| Ok((key, Self::from_json(value)?));
                Self::Map(map.into_iter().map(entry).collect::<Result<_, String>>()?)
            }
            literal => Self::Literal(literal),
        })
    }
}

/// Reads an `initialize` stanza.
pub(super) fn read(
    name: String,
    section: Section,
    warnings: &mut Vec<String>,
) -> Result<InitializeStanza, ConfigError> {
    let mut section = section.with_table(&keys::INITIALIZE);
    check_name(&name, &section)?;
    let when = optional(&mut section, "when", true.into())?;

    let mut requests = Vec::new();
    for (label, request) in section.named_stanzas("request")? {
        let mut request = request.with_table(&keys::INITIALIZE_REQUEST);
        check_name(&label, &request)?;

        let operation = request.parse("operation", expression)?;
        let path = request.parse("path", expression)?;
        requests.push(InitializeRequest {
            name: format!("{name}.{label}"),
            operation: required(&request, "operation", operation)?,
            path: required(&request, "path", path)?,
            data: optional(&mut request, "data", Json::Null)?,
            headers: optional(&mut request, "headers", Json::Null)?,
            token: optional(&mut request, "token", Json::Null)?,
            allow_failure: optional(&mut request, "allow_failure", false.into())?,
            when: optional(&mut request, "when", true.into())?,
        });
        request.finish(warnings)?;
    }

    section.finish(warnings)?;
    Ok(InitializeStanza {
        name,
        when,
        requests,
    })
}

/// Checks that names are unique across all files, and that references point to earlier requests.
pub(super) fn check(stanzas: &[Configured<InitializeStanza>]) -> Result<(), ConfigError> {
    let mut names = BTreeSet::new();
    let mut add = |origin: &Origin, name: &String, sources: Vec<(&Source, EvalType)>| {
        let missing = sources.into_iter().find_map(|(source, _)| match source {
            Source::Earlier { request, .. } if !names.contains(request) => Some(request),
            _ => None,
        });
        let problem = match missing {
            Some(request) => format!("refers to {request:?}, which is not an earlier request"),
            None if names.insert(name.clone()) => return Ok(()),
            None => "the name is used twice".to_owned(),
        };
        Err(ConfigError::Key {
            origin: origin.clone(),
            key: format!("initialize {name:?}"),
            problem,
        })
    };

    for Configured {
        value: stanza,
        origin,
    } in stanzas
    {
        add(origin, &stanza.name, stanza.when.sources())?;
        for request in &stanza.requests {
            add(origin, &request.name, request.sources())?;
        }
    }

    Ok(())
}

fn check_name(name: &str, section: &Section) -> Result<(), ConfigError> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
    let starts_well = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
    let problem = "must start with a letter or '_', and contain only letters, digits, '_' and '-'";
    if starts_well && name.chars().all(is_allowed) {
        Ok(())
    } else {
        Err(section.error("name", problem))
    }
}

fn optional(section: &mut Section, key: &str, default: Json) -> Result<Expression, ConfigError> {
    let setting = section.parse(key, expression)?;
    Ok(setting.map_or(Expression::Literal(default), |setting| setting.value))
}

fn expression(value: &Value) -> Result<Expression, String> {
    Expression::from_json(to_json(value.without_block_list())?)
}

/// Converts a value. Recursion is bounded by the parser's nesting limit.
fn to_json(value: &Value) -> Result<Json, String> {
    Ok(match &value.kind {
        NodeKind::Null => Json::Null,
        NodeKind::Bool(value) => (*value).into(),
        NodeKind::Text(word) => word.text.clone().into(),
        NodeKind::Number(digits) => {
            let number = match hcl::number(digits) {
                Some(Scalar::Integer(number)) => serde_json::Number::from_i128(number),
                Some(Scalar::Float(number)) => serde_json::Number::from_f64(number),
                None => None,
            };
            Json::Number(number.ok_or("contains a number that is out of range")?)
        }
        NodeKind::List(elements, _) => elements
            .iter()
            .map(|element| to_json(&element.node))
            .collect::<Result<_, _>>()?,
        NodeKind::Object(items, _) => {
            let mut map = Map::new();
            for item in items {
                let key = &item.key.text;
                if !item.labels.is_empty() {
                    return Err(format!(
                        "{key:?} cannot have a label; write {key} = {{ … }}"
                    ));
                }
                if map.insert(key.clone(), to_json(&item.node)?).is_some() {
                    return Err(format!("contains the key {key:?} twice"));
                }
            }
            Json::Object(map)
        }
    })
}

/// The fields of a source that have not been read yet.
struct SourceFields(Map<String, Json>);

impl SourceFields {
    fn string(&mut self, key: &str) -> Result<String, String> {
        match self.0.remove(key) {
            Some(Json::String(text)) => Ok(text),
            _ => Err(format!("a source needs {key} as a string")),
        }
    }
}

fn read_source(mut fields: SourceFields) -> Result<Expression, String> {
    let kind = fields.string("eval_source")?;
    let eval_type = match fields.string("eval_type")?.as_str() {
        "string" => EvalType::String,
        "int" => EvalType::Integer,
        "float64" => EvalType::Float,
        "bool" => EvalType::Boolean,
        "[]string" => EvalType::Strings,
        "map" | "map[string]any" | "map[string]interface{}" => EvalType::Map,
        "any" | "interface{}" => EvalType::Any,
        other => return Err(format!("eval_type {other:?} is unknown")),
    };

    let source = match kind.as_str() {
        "env" => Source::Variable {
            name: fields.string("env_var")?,
            is_required: fields
                .0
                .remove("require_present")
                .map_or(Some(false), |value| value.as_bool())
                .ok_or("require_present must be true or false")?,
        },
        "file" => Source::File(fields.string("path")?.into()),
        "request" | "response" => {
            let stanza = fields.string("initialize_name")?;
            let request = fields.string(&format!("{kind}_name"))?;

            let mut selector = vec![Json::from(kind.as_str())];
            match fields.0.remove("field_selector") {
                Some(Json::Array(steps)) => selector.extend(steps),
                step => selector.extend(step),
            }
            if selector.len() == 1 || !selector.iter().all(|s| s.is_string() || s.is_u64()) {
                return Err("field_selector must be a key, or a list of keys and indexes".into());
            }

            let request = format!("{stanza}.{request}");
            Source::Earlier { request, selector }
        }
        _ => {
            return Err(format!(
                "eval_source {kind:?} is not supported; use env, file, request or response"
            ));
        }
    };

    match fields.0.keys().next() {
        Some(key) => Err(format!("eval_source {kind:?} has no parameter {key:?}")),
        None => Ok(Expression::Source(source, eval_type)),
    }
}
