//! Presents a request's fields to the parameter constraints of policies, wherever they came from.

use serde_json::json;
use tenure_core::policy::{Canonical, Origin, Parameter, Parameters, Value};

use super::{
    backend::{Endpoint, Verb},
    comparison::Comparison,
    fields::{Field, FieldKind},
    pattern::Capture,
};
use crate::json::{self, DATA_BOUNDS, Reader};

/// Converts the fields of requests to one endpoint or route into parameters.
pub struct ParameterReader<'d> {
    declared: &'d [Field],
    captures: &'d [Capture<'d>],
    is_patch: bool,
    /// The fields of the other routes to the same handler, which a variable of the path can replace.
    replaced: Vec<Field>,
}

impl<'d> ParameterReader<'d> {
    /// Creates a reader for a route with these fields.
    pub fn new(declared: &'d [Field]) -> Self {
        Self {
            declared,
            captures: &[],
            is_patch: false,
            replaced: Vec::new(),
        }
    }

    pub(crate) fn for_endpoint(endpoint: &'d Endpoint, captures: &'d [Capture<'d>]) -> Self {
        Self {
            declared: endpoint.fields,
            captures,
            is_patch: endpoint.verb == Verb::Patch,
            replaced: Vec::new(),
        }
    }

    /// Lets a rule on the field `role` of `sign-verbatim` also apply to `sign-verbatim/{role}`.
    pub(crate) fn with_other_routes(mut self, endpoint: &Endpoint, all: &[Endpoint]) -> Self {
        let routes = all
            .iter()
            .filter(|other| std::ptr::fn_addr_eq(other.run, endpoint.run));
        let is_missing = |field: &&Field| !endpoint.fields.iter().any(|own| own.name == field.name);
        self.replaced
            .extend(routes.flat_map(|other| other.fields).filter(is_missing));
        self
    }

    /// Returns the parameters in the path and in `data`, which is a JSON object or empty. Returns
    /// `None` if it is malformed.
    pub fn read<'a>(&self, data: &'a [u8]) -> Option<Parameters<'a>> {
        let mut parameters = Parameters::default();
        if !data.is_empty() {
            self.read_object(
                std::str::from_utf8(data).ok()?,
                Origin::Sent,
                &mut parameters,
            )?;
        }

        for capture in self.captures {
            let text = capture.segments.join("/");
            let json = json!(text).to_string();
            let is_source = |field: &&Field| {
                field.name == capture.name
                    || matches!(field.compared_as, Some(Comparison::InPath(name)) if name == capture.name)
            };

            let fields = self.declared.iter().chain(&self.replaced).filter(is_source);
            for field in fields.filter(|field| field.check(&json).is_ok()) {
                let origin = if field.kind == FieldKind::Text {
                    Origin::PathName
                } else {
                    Origin::Indirect
                };
                let field = match capture.normalized {
                    Some(_) => field.compared_as(Comparison::ANY_CASE),
                    None => *field,
                };
                self.add(
                    &field,
                    (&json, Value::Text(text.clone().into())),
                    origin,
                    &mut parameters,
                );
            }
        }

        Some(parameters)
    }

    /// Adds each occurrence of a repeated name, because a secret is stored with all of them.
    fn read_object<'a>(
        &self,
        object: &'a str,
        origin: Origin,
        parameters: &mut Parameters<'a>,
    ) -> Option<()> {
        let read = Reader::read(object, DATA_BOUNDS, |reader| {
            reader.object(|reader, name| {
                let (json, sent) = reader.with_text(Reader::value)?;
                let field = self.declared.iter().find(|field| field.has_name(&name));
                match (field, origin) {
                    (Some(field), Origin::Sent) => {
                        let is_set = self.is_patch || field.is_set_by(json);
                        self.add(
                            field,
                            (json, sent),
                            if is_set { origin } else { Origin::Omitted },
                            parameters,
                        );

                        // The items of a batch have the endpoint's own fields.
                        let items = (field.kind == FieldKind::Objects).then(|| json::items(json));
                        for item in items.flatten().unwrap_or_default() {
                            self.read_object(item, Origin::Implied, parameters);
                        }
                    }
                    (None, Origin::Sent) => parameters.push(name, sent),
                    (Some(field), _) if field.is_set_by(json) => {
                        self.add(field, (json, sent), origin, parameters)
                    }
                    _ => {}
                }
                Ok(())
            })
        });
        read.ok()
    }

    /// Adds one field's value, which is given both as JSON and as it was sent.
    pub fn add<'a>(
        &self,
        field: &Field,
        (json, sent): (&str, Value<'a>),
        origin: Origin,
        parameters: &mut Parameters<'a>,
    ) {
        let names = field.names_in_rules(self.declared);
        let is_omitted = origin == Origin::Omitted;
        let parameter = |field: Field, sent, origin| Parameter {
            names: names.iter().map(|name| (*name).into()).collect(),
            foreign_names: match field.compared_as {
                Some(Comparison::AlsoNamed(names)) => names,
                _ => &[],
            },
            sent,
            canonical: field
                .canonical(json)
                .filter(|_| !is_omitted)
                .map(|entries| Canonical {
                    entries,
                    parse_rule: Box::new(move |value| parse_rule(&field, value)),
                    kind: field.entry_kind(),
                }),
            origin,
        };

        let mut field = *field;
        match field.compared_as {
            Some(Comparison::DeniedAs(convert)) if origin != Origin::PathName => {
                let converted = field.compared_as(Comparison::Converted(convert));
                parameters
                    .list
                    .push(parameter(converted, sent.clone(), Origin::Derived));
            }
            Some(Comparison::LikeNameInPath)
                if self.captures.iter().any(|name| name.normalized.is_some()) =>
            {
                field = field.compared_as(Comparison::ANY_CASE);
            }
            _ => {}
        }

        if field.is_shown_joined && !is_omitted {
            let parts = parameter(field.split_entries(), sent.clone(), Origin::Implied);
            parameters.list.push(parts);
        }
        parameters.list.push(parameter(field, sent, origin));
    }
}

/// Returns the canonical entries of a value in a rule. A list of one item also stands for a scalar.
fn parse_rule(field: &Field, value: &Value<'_>) -> Option<Vec<String>> {
    let json = to_json(value);
    match (
        field.is_set_by(&json).then(|| field.canonical(&json))?,
        value,
    ) {
        (None, Value::List(items)) if items.len() <= 1 => items
            .first()
            .map_or(Some(Vec::new()), |item| parse_rule(field, item)),
        (entries, _) => entries,
    }
}

fn to_json(value: &Value<'_>) -> String {
    match value {
        // Rules cannot contain maps.
        Value::Null | Value::Map(_) => "null".to_owned(),
        Value::Bool(flag) => flag.to_string(),
        Value::Number(number) => number.text(),
        Value::Text(text) => json!(text).to_string(),
        Value::List(items) => format!(
            "[{}]",
            items.iter().map(to_json).collect::<Vec<_>>().join(",")
        ),
    }
}

#[cfg(test)]
mod tests {
    use tenure_core::{
        policy::{self, Acl, Operation},
        types::UnixMillis,
    };

    use super::*;

    #[test]
    fn a_denied_value_is_denied_in_every_spelling() {
        use FieldKind::{Bool, Duration, StringList};
        let field = |kind| Field::new("f", kind, "");
        for (field, denied, spellings, other) in [
            (field(Bool), "true", r#"true|"T"|1|" true\n""#, "false"),
            (field(Bool), "false", r#"false|""|null"#, "true"),
            (
                field(FieldKind::Number),
                "7",
                r#"7|7.0|" 7 "|"7.00"|"7.""#,
                "8",
            ),
            (field(FieldKind::Number), "0", r#"0|""|null|"-0""#, "1"),
            (field(Duration), r#""1h""#, r#"3600|"60m"|" 1h\n""#, "60"),
            (field(Duration), "0", r#"0|"0s"|"""#, "null"),
            (
                field(StringList),
                r#""a""#,
                r#""b, a"|[" a"]"#,
                r#"["b,a"]"#,
            ),
            (field(StringList), "[]", r#"[]|""|" "|[""]|",""#, r#""a""#),
            (field(StringList), "\"\"", r#"[]|""|[" "]"#, r#""a""#),
            (
                field(StringList),
                r#"["a", "b"]"#,
                r#""b,a,"|["a"," ","b"]"#,
                r#""a,""#,
            ),
            (
                field(StringList).split_entries(),
                r#""a""#,
                r#"["b,a"]"#,
                r#""b""#,
            ),
        ] {
            let rule = format!(
                r#"path "x" {{ policy = "write" denied_parameters = {{ f = [{denied}] }} }}"#
            );
            let policy = policy::parse(&rule).unwrap();
            let acl = Acl::compile(&[&policy], None, UnixMillis::new(0));
            let is_allowed = |value: &str| {
                let body = format!(r#"{{"f":{value}}}"#);
                let sent = ParameterReader::new(&[field])
                    .read(body.as_bytes())
                    .unwrap();
                acl.decide("x", Operation::Update, Some(&sent)).allowed()
            };
            for value in spellings.split('|') {
                assert!(!is_allowed(value), "{denied}: {value}");
            }
            assert!(is_allowed(other), "{denied}: {other}");
        }
    }
}
